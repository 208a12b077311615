//! Binds the ids of agents to their certificates: see [`Holders`](crate::registry::Holders).

use meros_proto::ids::AgentId;

use crate::model::AgentSpec;
use crate::registry::ops::{AgentBound, AgentLocated, Location};
use crate::{Master, Out};

/// Linux's ids of boots have 36.
const BOOT_CHARS_MAX: usize = 64;

impl Master {
    /// Whether `id` belongs to another certificate than that of `spec`.
    pub(super) fn is_foreign_id(&self, id: &AgentId, spec: &AgentSpec) -> bool {
        let holder = self.registry.state().holders().of(id);
        holder.is_some_and(|holder| Some(holder) != spec.holder.as_deref())
    }

    /// Binds a registered agent and records where it is, unless it has no certificate.
    pub(super) fn bind_agent(&mut self, id: &AgentId, out: &mut Out) {
        let agent = self.agents.by_id.get(id).and_then(|index| self.agents.get(*index));
        let Some((spec, boot)) = agent.map(|agent| (&agent.spec, &agent.boot_id)) else { return };
        let Some(holder) = spec.holder.clone() else { return };
        let location = Location {
            hostname: spec.hostname.to_string(),
            ip: spec.ip_text(),
            boot: format!("{boot:.BOOT_CHARS_MAX$}"),
        };
        // It is rejected if the agent is bound already.
        let _ = self.registry.propose(AgentBound { agent: id.clone(), holder }, out);
        if self.registry.state().location(id) != Some(&location) {
            let _ = self.registry.propose(AgentLocated { agent: id.clone(), location }, out);
        }
    }
}
