//! Marking agents gone, and revoking their certificates.

use meros_proto::ids::AgentId;
use meros_proto::time::Timestamp;

use crate::registry::field::field_struct;
use crate::registry::op::Operation;
use crate::registry::{Rejected, State};

/// An operator marked the agent gone: its id and its certificate are no longer valid, and its tasks have ended.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AgentGone {
    /// Must be admitted or unreachable.
    pub agent: AgentId,
    pub at: Timestamp,
}

field_struct!(AgentGone { agent, at });

impl Operation for AgentGone {
    fn check(&self, state: &State) -> Result<(), Rejected> {
        if state.is_gone(&self.agent) {
            return Err(Rejected::AgentGone(self.agent.clone()));
        }
        match state.activity(&self.agent) {
            Some(_) => Ok(()),
            None => Err(Rejected::UnknownAgent(self.agent.clone())),
        }
    }

    fn apply(&self, state: &mut State) {
        state.admitted.remove(&self.agent);
        state.labels.remove(&self.agent);
        state.locations.remove(&self.agent);
        state.unreachable.remove(&self.agent);
        state.holders.revoke(&self.agent, self.at, |other| state.admitted.contains_key(other));
        state.gone.insert(self.agent.clone(), self.at, ());
    }
}

/// An agent leaves the cluster, so its certificate is no longer valid. [`AgentRemoved`](super::AgentRemoved) follows.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CertificateRevoked {
    pub agent: AgentId,
    pub at: Timestamp,
}

field_struct!(CertificateRevoked { agent, at });

impl Operation for CertificateRevoked {
    const SINCE: u32 = 7;

    fn check(&self, state: &State) -> Result<(), Rejected> {
        match state.admitted.contains_key(&self.agent) {
            true => Ok(()),
            false => Err(Rejected::NotAdmitted(self.agent.clone())),
        }
    }

    fn apply(&self, state: &mut State) {
        state.holders.revoke(&self.agent, self.at, |other| state.admitted.contains_key(other));
    }
}
