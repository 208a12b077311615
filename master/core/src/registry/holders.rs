//! Which certificates agents have, and which are revoked.
//!
//! A *holder* is the owner of a certificate and of all its renewals. An agent's id belongs to the holder that
//! registered it first, for as long as the agent is admitted or unreachable.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use meros_proto::ids::AgentId;
use meros_proto::time::Timestamp;

use crate::registry::field::field_struct;

/// How long a revocation is kept: longer than any certificate lasts.
pub const REVOKED_FOR: Duration = Duration::from_secs(100 * 24 * 3_600);

/// Holders, with the time of their revocation.
pub type Revoked = Arc<BTreeMap<String, Timestamp>>;

#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Holders {
    /// With the number of the binding.
    by_agent: BTreeMap<AgentId, (String, u64)>,
    bindings: u64,
    revoked: Revoked,
}

field_struct!(Holders { by_agent, bindings, revoked });

impl Holders {
    pub fn of(&self, agent: &AgentId) -> Option<&str> {
        self.by_agent.get(agent).map(|(holder, _)| holder.as_str())
    }

    /// Whether an agent has this holder. Looks at all of them.
    pub fn has(&self, holder: &str) -> bool {
        self.by_agent.values().any(|(bound, _)| bound == holder)
    }

    pub fn revoked(&self) -> &Revoked {
        &self.revoked
    }

    pub(super) fn bind(&mut self, agent: AgentId, holder: String) {
        self.bindings = self.bindings.saturating_add(1);
        self.by_agent.insert(agent, (holder, self.bindings));
    }

    pub(super) fn unbind(&mut self, agent: &AgentId) {
        self.by_agent.remove(agent);
    }

    pub(super) fn retain(&mut self, keep: impl Fn(&AgentId) -> bool) {
        self.by_agent.retain(|agent, _| keep(agent));
    }

    /// Revokes the certificate of a gone agent, unless its host goes on as another agent: one that
    /// `is_admitted`, or has registered later.
    pub(super) fn revoke(
        &mut self,
        agent: &AgentId,
        at: Timestamp,
        is_admitted: impl Fn(&AgentId) -> bool,
    ) {
        let Some((holder, number)) = self.by_agent.remove(agent) else { return };
        let mut others = self.by_agent.iter().filter(|(_, other)| other.0 == holder);
        if !others.any(|(other, (_, later))| *later > number || is_admitted(other)) {
            let revoked = Arc::make_mut(&mut self.revoked);
            revoked.retain(|_, since| *since + REVOKED_FOR > at);
            revoked.insert(holder, at);
        }
    }
}
