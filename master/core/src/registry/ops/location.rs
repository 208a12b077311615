//! Where agents are, which the registry keeps while they are absent too.

use meros_proto::ids::AgentId;

use super::activity::expect;
use crate::registry::field::field_struct;
use crate::registry::op::Operation;
use crate::registry::{Rejected, State};

/// The host of an agent.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Location {
    pub hostname: String,
    pub ip: String,
    /// The id of the host's boot. A disk that hasn't seen it is an outdated copy.
    pub boot: String,
}

/// An agent has registered from a new location, or after a reboot. That is kept while the agent is admitted or unreachable.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AgentLocated {
    pub agent: AgentId,
    pub location: Location,
}

field_struct!(Location { hostname, ip, boot });
field_struct!(AgentLocated { agent, location });

impl Operation for AgentLocated {
    fn check(&self, state: &State) -> Result<(), Rejected> {
        expect(state, &self.agent, |_| true)
    }

    fn apply(&self, state: &mut State) {
        state.locations.insert(self.agent.clone(), self.location.clone());
    }
}
