//! Admitting, updating and removing agents.

use bytes::Bytes;
use meros_proto::ids::AgentId;

use crate::registry::field::field_struct;
use crate::registry::op::Operation;
use crate::registry::{AdmittedAgent, Rejected, State};

/// An agent was admitted, or changed its AgentInfo.
///
/// The first release also wrote this for unreachable agents that registered again, which is
/// [`AgentReachable`](super::AgentReachable) now.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AgentAdmitted {
    pub agent: AgentId,
    pub info: Bytes,
}

field_struct!(AgentAdmitted { agent, info });

impl Operation for AgentAdmitted {
    fn check(&self, state: &State) -> Result<(), Rejected> {
        match state.is_gone(&self.agent) {
            true => Err(Rejected::AgentGone(self.agent.clone())),
            false => Ok(()),
        }
    }

    fn apply(&self, state: &mut State) {
        let activity = state.activity(&self.agent).unwrap_or_default();
        state.unreachable.remove(&self.agent);
        let admitted = AdmittedAgent { info: self.info.clone(), activity };
        state.admitted.insert(self.agent.clone(), admitted);
    }
}

/// An agent unregistered. If it registers again with the same id, it is admitted like a new one.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AgentRemoved {
    pub agent: AgentId,
}

field_struct!(AgentRemoved { agent });

impl Operation for AgentRemoved {
    fn check(&self, state: &State) -> Result<(), Rejected> {
        match state.admitted.contains_key(&self.agent) {
            true => Ok(()),
            false => Err(Rejected::NotAdmitted(self.agent.clone())),
        }
    }

    fn apply(&self, state: &mut State) {
        state.admitted.remove(&self.agent);
        state.labels.remove(&self.agent);
        state.locations.remove(&self.agent);
        state.holders.unbind(&self.agent);
    }
}
