//! The cluster's agents, and which of them suit a task.

use std::collections::BTreeMap;

use meros_placement::{RuntimeNeeds, Runtimes};
use meros_proto::ids::AgentId;
use meros_proto::wire::{self, Encoding};
use meros_proto::{extension, v1};

use super::group::Group;
use super::homes::Homes;
use crate::matching::Site;
use crate::task::{BRIDGE, DEFAULT_NETWORK, HOST, Task};

#[derive(Debug)]
pub(super) struct Agents {
    all: BTreeMap<AgentId, Agent>,
    /// For images on agents without the cluster's networks.
    other_network: &'static str,
    pub(super) homes: Homes,
}

#[derive(Debug)]
struct Agent {
    site: Site,
    runtimes: Option<Runtimes>,
    has_networks: bool,
}

impl Agents {
    /// A namespace's tasks may not use the host's network.
    pub(super) fn new(is_in_namespace: bool, homes: Homes) -> Self {
        Self {
            all: BTreeMap::new(),
            other_network: if is_in_namespace { BRIDGE } else { HOST },
            homes,
        }
    }

    pub(super) fn apply(&mut self, event: extension::Agents) {
        if event.begins_snapshot {
            self.all.clear();
        }
        for agent in event.agents {
            let Ok(id) = AgentId::parse(&agent.id) else { continue };
            self.all.remove(&id);
            let info = wire::decode::<v1::AgentInfo>(Encoding::Protobuf, &agent.agent_info);
            let Some(info) = info.ok().filter(|_| !agent.agent_info.is_empty()) else { continue };
            let site = Site::of(info.hostname(), info.domain.as_ref(), &info.attributes);
            let Ok(site) = site else { continue };
            let has_networks = agent.runtimes.iter().any(|it| it == "cluster-network");
            let runtimes = Runtimes::parse(&agent.runtimes);
            self.all.insert(id, Agent { site, runtimes, has_networks });
        }
    }

    pub(super) fn ids(&self) -> impl Iterator<Item = &AgentId> {
        self.all.keys()
    }

    /// For an image that names none.
    pub(super) fn default_network(&self, id: &AgentId) -> &'static str {
        let has_networks = self.all.get(id).is_some_and(|it| it.has_networks);
        if has_networks { DEFAULT_NETWORK } else { self.other_network }
    }

    /// Tells whether an agent suits the task beside the group's others.
    pub(super) fn test_for<'a>(
        &'a self,
        group: &Group,
        task: &'a Task,
    ) -> impl Fn(&AgentId) -> bool + use<'a> {
        let mut placed = Vec::new();
        if !task.constraints.is_empty() {
            let others = group.members.values().filter(|it| it.counts());
            placed.extend(others.filter_map(|it| Some(self.all.get(&it.agent)?.site.clone())));
        }
        // Until a new volume has an agent, its first task's is that.
        let first = || group.members.values().find(|it| it.counts()).map(|it| &it.agent);
        let homes = task.volume_names().filter_map(|name| self.homes.of(name).or_else(first));
        let homes = Vec::from_iter(homes.cloned());
        move |id| {
            let Some(agent) = self.all.get(id) else { return false };
            let needs = RuntimeNeeds::of(task.container(self.default_network(id)).as_ref(), []);
            let can_run = |it: &Runtimes| needs.refusal(it).is_none() && needs.outage(it).is_none();
            homes.iter().all(|home| home == id)
                && agent.runtimes.as_ref().is_none_or(can_run)
                && task.constraints.iter().all(|it| it.allows(&agent.site, &placed))
        }
    }
}
