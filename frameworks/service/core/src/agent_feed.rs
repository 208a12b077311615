//! A framework's copy of the master's list of agents.
//!
//! It outlasts a lost connection, and the next snapshot replaces it in one step. With a master that
//! sends no list it is empty and incomplete, and the framework knows agents only by their offers.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use meros_placement::{Agent, RuntimeNeeds, Runtimes};
use meros_proto::extension::{self, agent};
use meros_proto::ids::{AgentId, IdError};
use meros_proto::resources::Resources;
use meros_proto::v1;
use meros_proto::versions::HOST_DEAD;
use meros_proto::wire::{self, Encoding};

/// What can be expected of an agent.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AgentState {
    /// Its free resources are offered.
    Active,
    /// Expected back: it lost its connection.
    Disconnected,
    /// Expected back: it hasn't registered since the master's start.
    Recovered,
    /// Not offered, because an operator deactivated it or its disk is full. Its tasks stay.
    Deactivated,
    /// Draining or drained.
    Draining,
    /// Silent for too long. It may come back.
    Unreachable,
    /// Marked gone: it will never come back.
    Gone,
}

impl AgentState {
    fn is_absent(self) -> bool {
        matches!(self, Self::Disconnected | Self::Recovered | Self::Unreachable)
    }

    /// Follows an agent's name in a sentence that says why a task waits for it.
    pub fn aside(self) -> &'static str {
        match self {
            Self::Active => "",
            Self::Disconnected | Self::Recovered => ", which is disconnected",
            Self::Deactivated => {
                ", which has a full disk or is deactivated: see `meros agent list`"
            }
            Self::Draining => ", which is drained until `meros agent reactivate`",
            Self::Unreachable => ", which is unreachable",
            Self::Gone => ", which is gone",
        }
    }
}

/// An agent that the master knows.
#[derive(Debug, Clone, PartialEq)]
pub struct KnownAgent {
    /// What can be expected of it.
    pub state: AgentState,
    /// As constraints see it. `None` while it is unreachable or gone.
    pub agent: Option<Agent>,
    /// The resources that it was started with. Empty without `agent`.
    pub total: Resources,
    /// Its host answers nothing, so what keeps no data there may be replaced before it is unreachable.
    pub is_host_dead: bool,
}

/// One event of the feed.
#[derive(Debug, Clone, Default)]
pub struct AgentChanges {
    /// `None`: the master doesn't know the agent any more.
    pub agents: Vec<(AgentId, Option<KnownAgent>)>,
    /// The first part of a snapshot.
    pub begins_snapshot: bool,
    /// The last part of a snapshot.
    pub ends_snapshot: bool,
}

/// The agents of the cluster.
#[derive(Debug, Default)]
pub struct AgentFeed {
    agents: BTreeMap<AgentId, KnownAgent>,
    /// The parts of a snapshot whose end is still to come.
    snapshot: Option<BTreeMap<AgentId, KnownAgent>>,
    is_complete: bool,
    /// How many agents have the same runtimes. Unreachable and gone ones aren't counted.
    runtimes: BTreeMap<Option<Arc<Runtimes>>, usize>,
    has_new_runtimes: bool,
    absent: Arc<BTreeSet<AgentId>>,
    with_gpus: BTreeSet<AgentId>,
    with_low_disks: BTreeSet<AgentId>,
    /// Of all agents. The runtimes of each have it.
    cni_networks: Arc<BTreeSet<String>>,
}

impl AgentFeed {
    /// Takes an event in. Returns the agents that were added, changed or removed.
    pub fn apply(&mut self, changes: AgentChanges) -> Vec<AgentId> {
        let mut changed = self.take_in(changes);
        let names = self.runtimes.keys().flatten().flat_map(|it| it.cni_networks());
        let names = BTreeSet::from_iter(names.cloned());
        // Only when the first agent with a network comes, or the last one goes.
        if names != *self.cni_networks {
            (self.cni_networks, self.has_new_runtimes) = (Arc::new(names), true);
            for (id, known) in self.agents.clone() {
                changed.extend(self.set(id, Some(known)));
            }
            changed.sort();
            changed.dedup();
        }
        changed
    }

    fn take_in(&mut self, changes: AgentChanges) -> Vec<AgentId> {
        if changes.begins_snapshot {
            self.snapshot = Some(BTreeMap::new());
        }
        let Some(mut snapshot) = self.snapshot.take() else {
            let changes = changes.agents.into_iter();
            return changes.filter_map(|(id, known)| self.set(id, known)).collect();
        };
        snapshot.extend(changes.agents.into_iter().filter_map(|(id, known)| Some((id, known?))));
        if !changes.ends_snapshot {
            self.snapshot = Some(snapshot);
            return Vec::new();
        }
        self.is_complete = true;
        let all: BTreeSet<_> = snapshot.keys().chain(self.agents.keys()).cloned().collect();
        let with_entries = all.into_iter().map(|id| (snapshot.remove(&id), id));
        with_entries.filter_map(|(known, id)| self.set(id, known)).collect()
    }

    /// The master sends no list. Returns the agents that were known.
    pub fn clear(&mut self) -> Vec<AgentId> {
        std::mem::take(self).agents.into_keys().collect()
    }

    /// Whether a whole snapshot has arrived, so that an agent which is missing is unknown to the
    /// master too.
    pub fn is_complete(&self) -> bool {
        self.is_complete
    }

    /// One agent.
    pub fn get(&self, id: &AgentId) -> Option<&KnownAgent> {
        self.agents.get(id)
    }

    /// All agents, by id.
    pub fn iter(&self) -> impl Iterator<Item = (&AgentId, &KnownAgent)> {
        self.agents.iter()
    }

    /// The agents that don't answer, and may come back.
    pub fn absent(&self) -> &Arc<BTreeSet<AgentId>> {
        &self.absent
    }

    /// The agents that have GPUs.
    pub fn with_gpus(&self) -> &BTreeSet<AgentId> {
        &self.with_gpus
    }

    /// The agents that tasks should use last, because a disk is nearly full. There are none if all have such a disk.
    pub fn with_low_disks(&self) -> Option<&BTreeSet<AgentId>> {
        Some(&self.with_low_disks).filter(|low| !low.is_empty() && low.len() < self.present())
    }

    /// Adds what only the feed says to an agent from an offer or a list.
    pub fn complete(&self, agent: &mut Agent) {
        let known = self.get(&agent.id).and_then(|known| known.agent.as_ref());
        agent.runtimes = known.and_then(|known| known.runtimes.clone());
    }

    /// Why agents can't run tasks with these needs, each reason with the number of agents.
    pub fn refusals(&self, needs: &RuntimeNeeds) -> BTreeMap<String, usize> {
        let mut refusals = BTreeMap::new();
        for (runtimes, count) in &self.runtimes {
            if let Some(why) = runtimes.as_ref().and_then(|it| needs.refusal(it)) {
                *refusals.entry(why).or_default() += count;
            }
        }
        refusals
    }

    /// The same for the agents that can, but not at the moment.
    pub fn outages(&self, needs: &RuntimeNeeds) -> BTreeMap<&str, usize> {
        let mut outages = BTreeMap::new();
        for (runtimes, count) in &self.runtimes {
            let able = runtimes.as_ref().filter(|it| needs.refusal(it).is_none());
            if let Some(why) = able.and_then(|it| needs.outage(it)) {
                *outages.entry(why).or_default() += count;
            }
        }
        outages
    }

    /// The number of agents that are neither unreachable nor gone.
    pub fn present(&self) -> usize {
        self.runtimes.values().sum()
    }

    /// Whether an agent has come back with other runtimes since the last call, so that its declined offers may fit.
    pub fn take_new_runtimes(&mut self) -> bool {
        std::mem::take(&mut self.has_new_runtimes)
    }

    fn set(&mut self, id: AgentId, mut known: Option<KnownAgent>) -> Option<AgentId> {
        if let Some(runtimes) = known.as_mut().and_then(|it| it.agent.as_mut()?.runtimes.as_mut()) {
            Arc::make_mut(runtimes).set_all_cni_networks(&self.cni_networks);
        }
        if self.agents.get(&id) == known.as_ref() {
            return None;
        }
        match known.as_ref().is_some_and(|it| !it.total.gpus().is_zero()) {
            true => self.with_gpus.insert(id.clone()),
            false => self.with_gpus.remove(&id),
        };
        let runtimes = known.as_ref().and_then(|known| known.agent.as_ref()?.runtimes.as_deref());
        match runtimes.is_some_and(Runtimes::is_disk_low) {
            true => self.with_low_disks.insert(id.clone()),
            false => self.with_low_disks.remove(&id),
        };
        let is_absent = known.as_ref().is_some_and(|it| it.state.is_absent());
        if is_absent != self.absent.contains(&id) {
            let absent = Arc::make_mut(&mut self.absent);
            match is_absent {
                true => absent.insert(id.clone()),
                false => absent.remove(&id),
            };
        }
        let runtimes_of = |known: &KnownAgent| Some(known.agent.as_ref()?.runtimes.clone());
        let after = known.as_ref().and_then(runtimes_of);
        let before = match known {
            Some(known) => self.agents.insert(id.clone(), known),
            None => self.agents.remove(&id),
        };
        let before = before.as_ref().and_then(runtimes_of);
        self.has_new_runtimes |=
            matches!((&before, &after), (Some(Some(old)), Some(new)) if Some(old) != new.as_ref());
        let [before, after] = [before, after].map(|it| Some(it?.map(Runtimes::without_csi)));
        after.into_iter().for_each(|it| *self.runtimes.entry(it).or_default() += 1);
        before.into_iter().for_each(|it| *self.runtimes.entry(it).or_insert(1) -= 1);
        self.runtimes.retain(|_, count| *count > 0);
        Some(id)
    }
}

impl AgentChanges {
    /// Names the framework's user, on whose rights it depends what an agent can run.
    pub fn set_default_user(&mut self, user: &str) {
        let agents = self.agents.iter_mut().filter_map(|(_, known)| known.as_mut()?.agent.as_mut());
        for runtimes in agents.filter_map(|it| it.runtimes.as_mut()) {
            Arc::make_mut(runtimes).set_default_user(user);
        }
    }

    pub(crate) fn parse(wire: &extension::Agents) -> Result<Self, IdError> {
        let one = |entry: &extension::Agent| {
            let id = AgentId::parse(&entry.id)?;
            let known = known(&id, entry);
            Ok((id, known))
        };
        Ok(Self {
            agents: wire.agents.iter().map(one).collect::<Result<_, IdError>>()?,
            begins_snapshot: wire.begins_snapshot,
            ends_snapshot: wire.ends_snapshot,
        })
    }
}

fn known(id: &AgentId, entry: &extension::Agent) -> Option<KnownAgent> {
    let state = match entry.state() {
        agent::State::Active => AgentState::Active,
        agent::State::Disconnected => AgentState::Disconnected,
        agent::State::Recovered => AgentState::Recovered,
        // A state of a later release promises no offers.
        agent::State::Deactivated | agent::State::Unspecified => AgentState::Deactivated,
        agent::State::Draining => AgentState::Draining,
        agent::State::Unreachable => AgentState::Unreachable,
        agent::State::Gone => AgentState::Gone,
        agent::State::Removed => return None,
    };
    // An empty one lacks its host name.
    let info = wire::decode::<v1::AgentInfo>(Encoding::Protobuf, &entry.agent_info).ok();
    let total = info.as_ref().and_then(|info| Resources::from_protos(&info.resources).ok());
    let (marks, runtimes): (Vec<_>, Vec<_>) =
        entry.runtimes.iter().cloned().partition(|it| it == HOST_DEAD);
    let agent = info.map(|info| Agent {
        runtimes: Runtimes::parse(&runtimes).map(Arc::new),
        ..Agent::new(id.clone(), info.hostname(), &info.attributes, info.domain.as_ref())
    });
    Some(KnownAgent {
        state,
        agent,
        total: total.unwrap_or_default(),
        is_host_dead: !marks.is_empty(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use AgentState::{Active, Draining};

    fn apply(
        feed: &mut AgentFeed,
        agents: &[(&str, Option<AgentState>)],
        (begins_snapshot, ends_snapshot): (bool, bool),
    ) -> Vec<String> {
        let known =
            |state| KnownAgent { state, agent: None, total: Resources::new(), is_host_dead: false };
        let agents = agents.iter().map(|(id, it)| (AgentId::parse(id).unwrap(), it.map(known)));
        let changes = AgentChanges { agents: agents.collect(), begins_snapshot, ends_snapshot };
        feed.apply(changes).iter().map(ToString::to_string).collect()
    }

    #[test]
    fn all_agents_know_a_cni_network_for_as_long_as_one_has_it() {
        let change = |id: &str, entries: Option<&str>| {
            let id = AgentId::parse(id).unwrap();
            let known = entries.map(|it| {
                let entries = Vec::from_iter(it.split(' ').map(str::to_owned));
                let runtimes = Runtimes::parse(&entries).map(Arc::new);
                let agent = Some(Agent { runtimes, ..Agent::new(id.clone(), "host", &[], None) });
                KnownAgent { state: Active, agent, total: Resources::new(), is_host_dead: false }
            });
            AgentChanges { agents: vec![(id, known)], ..AgentChanges::default() }
        };
        let network = v1::NetworkInfo { name: Some("blue".into()), ..Default::default() };
        let info = v1::ContainerInfo { network_infos: vec![network], ..Default::default() };
        let needs = RuntimeNeeds::of(Some(&info), &BTreeMap::new());
        let plain = Some("commands images networks= cluster-network");
        let mut feed = AgentFeed::default();
        feed.apply(change("a", plain));
        assert!(feed.refusals(&needs).is_empty());
        let with_cni = change("b", Some("commands images networks=blue cni-networks=blue"));
        assert_eq!(feed.apply(with_cni).len(), 2);
        let refusal = "the agent has no CNI network 'blue'".to_owned();
        assert_eq!(feed.refusals(&needs), BTreeMap::from([(refusal, 1)]));
        assert!(feed.apply(change("a", plain)).is_empty());
        assert_eq!(feed.apply(change("b", None)).len(), 2);
        assert!(feed.refusals(&needs).is_empty());
    }

    #[test]
    fn only_real_changes_are_reported_and_a_snapshot_counts_once_it_is_whole() {
        let feed = &mut AgentFeed::default();
        let (first, last, change) = ((true, false), (false, true), (false, false));
        assert!(apply(feed, &[("a", Some(Active)), ("b", Some(Active))], first).is_empty());
        assert!(!feed.is_complete());
        assert_eq!(apply(feed, &[("c", Some(Active))], last), ["a", "b", "c"]);
        assert!(feed.is_complete());
        assert_eq!(apply(feed, &[("a", Some(Active)), ("c", None), ("x", None)], change), ["c"]);

        // The first of these snapshots was cut off with its connection.
        assert!(apply(feed, &[("y", Some(Active))], first).is_empty());
        assert_eq!(feed.iter().count(), 2);
        let next = [("a", Some(Active)), ("d", Some(Draining))];
        assert_eq!(apply(feed, &next, (true, true)), ["b", "d"]);
        assert_eq!(feed.clear().len(), 2);
        assert!(!feed.is_complete());
    }
}
