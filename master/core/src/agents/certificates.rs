//! Binds the ids of agents to their certificates: see [`Holders`](crate::registry::Holders).

use meros_proto::ids::AgentId;

use crate::model::AgentSpec;
use crate::registry::ops::AgentBound;
use crate::{Master, Out};

impl Master {
    /// Whether `id` belongs to another certificate than that of `spec`.
    pub(super) fn is_foreign_id(&self, id: &AgentId, spec: &AgentSpec) -> bool {
        let holder = self.registry.state().holders().of(id);
        holder.is_some_and(|holder| Some(holder) != spec.holder.as_deref())
    }

    /// Binds a registered agent, unless it is bound or has no certificate.
    pub(super) fn bind_agent(&mut self, id: &AgentId, out: &mut Out) {
        let agent = self.agents.by_id.get(id).and_then(|index| self.agents.get(*index));
        let Some(holder) = agent.and_then(|agent| agent.spec.holder.clone()) else { return };
        // Also rejected while there are masters of earlier releases: `bind_agents` follows then.
        let _ = self.registry.propose(AgentBound { agent: id.clone(), holder }, out);
    }

    /// Binds the agents that registered before the cluster's version allowed it.
    pub(crate) fn bind_agents(&mut self, out: &mut Out) {
        for id in Vec::from_iter(self.agents.by_id.keys().cloned()) {
            self.bind_agent(&id, out);
        }
    }
}
