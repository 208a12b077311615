//! Where instances could run if their named volumes left an agent.

use std::collections::BTreeSet;
use std::sync::Arc;

use meros_objects::kinds::volume::Status;
use meros_placement::Agent;
use meros_proto::ids::AgentId;
use meros_proto::time::Now;
use meros_service_core::AgentState;

use super::candidate::Round;
use crate::apps::RunSpec;
use crate::connection::Change;
use crate::instances::Instance;
use crate::state::Marathon;

/// The instances of an app that have the same volumes.
#[derive(Debug, Clone)]
pub struct Relocation {
    /// Their app.
    pub spec: Arc<RunSpec>,
    /// How many are to run. A number that was scaled away has volumes, but doesn't count.
    pub instances: usize,
    /// That of the volumes.
    pub namespace: String,
    /// Their names.
    pub volumes: Vec<String>,
    /// The other active agents that meet their constraints, with or without room.
    pub agents: Vec<AgentId>,
}

impl Marathon {
    pub(crate) fn relocations(&mut self, now: Now, from: &AgentId) -> Vec<Relocation> {
        let specs =
            Vec::from_iter(self.root.apps.values().filter(|it| it.has_named_volumes()).cloned());
        let mut all = Vec::new();
        for spec in specs {
            let is_there = |it: &&Arc<Instance>| {
                self.volume_status(it)
                    .and_then(|it| it.agent)
                    .is_some_and(|it| it.id == from.as_str())
            };
            let there = Vec::from_iter(self.instances.of(&spec.id).filter(is_there).cloned());
            for volumes in BTreeSet::from_iter(there.iter().map(|it| it.volume_names())) {
                let users =
                    there.iter().filter(|it| !it.is_parked() && it.volume_names() == volumes);
                let (instances, agents) =
                    (users.count(), self.agents_for(now, &spec, &volumes, from));
                let (spec, namespace) = (Arc::clone(&spec), self.namespace_of(&spec).to_owned());
                all.push(Relocation { spec, instances, namespace, volumes, agents });
            }
        }
        all
    }

    fn agents_for(
        &mut self,
        now: Now,
        spec: &Arc<RunSpec>,
        volumes: &[String],
        from: &AgentId,
    ) -> Vec<AgentId> {
        let mut round = Round::default();
        let mut candidate = self.candidate(&mut round, Arc::clone(spec), Change::default());
        let others = self
            .instances
            .of(&spec.id)
            .filter(|it| !it.is_parked() && it.volume_names() != volumes);
        candidate.neighbours =
            candidate.rules.neighbours(others.filter_map(|it| self.next_agent(it)));
        let active =
            self.agents.iter().filter(|it| it.1.state == AgentState::Active && it.0 != from);
        let suitable = active.filter(|&(id, known)| {
            known.agent.iter().all(|it| candidate.rules.broken(it, &candidate.neighbours).is_none())
                && self.rank_if_eligible(now, &mut round, &candidate, (id, known)).is_some()
        });
        suitable.map(|it| it.0.clone()).collect()
    }

    /// Where an instance runs once its volumes have arrived.
    fn next_agent<'a>(&'a self, instance: &'a Instance) -> Option<&'a Agent> {
        let home =
            self.volume_status(instance).and_then(|it| it.moving.map(|it| it.to).or(it.agent));
        let known = home.and_then(|it| self.agents.get(&AgentId::parse(&it.id).ok()?));
        known.and_then(|it| it.agent.as_ref()).or(instance.agent())
    }

    /// That of an instance's first volume whose data is on an agent.
    fn volume_status(&self, instance: &Instance) -> Option<Status> {
        let (table, namespace) = (self.objects.table(), self.namespace_of(&instance.spec));
        let mut all =
            instance.volume_names().into_iter().filter_map(|it| table.volume(namespace, &it));
        all.find(|it| it.agent.is_some() && !it.movable)
    }
}
