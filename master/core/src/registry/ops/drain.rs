//! Draining agents. The registry keeps this while masters restart and the agent is disconnected.

use meros_proto::ids::AgentId;
use meros_proto::time::Timestamp;

use crate::registry::field::field_struct;
use crate::registry::op::Operation;
use crate::registry::ops::activity::{expect, set};
use crate::registry::{Activity, DrainConfig, Rejected, State};

/// An operator started to drain the agent at once, or changed the options.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DrainStarted {
    /// Must be admitted or unreachable.
    pub agent: AgentId,
    pub config: DrainConfig,
}

field_struct!(DrainStarted { agent, config });

impl Operation for DrainStarted {
    fn check(&self, state: &State) -> Result<(), Rejected> {
        expect(state, &self.agent, |_| true)
    }

    fn apply(&self, state: &mut State) {
        set(state, &self.agent, Activity::Draining(DrainConfig { deadline: None, ..self.config }));
    }
}

/// The same for a drain that gives tasks time to move.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DrainStartedUntil {
    /// Must be admitted or unreachable.
    pub agent: AgentId,
    pub config: DrainConfig,
    pub deadline: Timestamp,
}

field_struct!(DrainStartedUntil { agent, config, deadline });

impl Operation for DrainStartedUntil {
    fn check(&self, state: &State) -> Result<(), Rejected> {
        expect(state, &self.agent, |_| true)
    }

    fn apply(&self, state: &mut State) {
        let config = DrainConfig { deadline: Some(self.deadline), ..self.config };
        set(state, &self.agent, Activity::Draining(config));
    }
}

/// All tasks of a draining agent have ended.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DrainFinished {
    /// Must be draining.
    pub agent: AgentId,
}

field_struct!(DrainFinished { agent });

impl Operation for DrainFinished {
    fn check(&self, state: &State) -> Result<(), Rejected> {
        expect(state, &self.agent, |activity| matches!(activity, Activity::Draining(_)))
    }

    fn apply(&self, state: &mut State) {
        if let Some(Activity::Draining(config)) = state.activity(&self.agent) {
            set(state, &self.agent, Activity::Drained(DrainConfig { deadline: None, ..config }));
        }
    }
}

/// Draining was cancelled. The agent stays deactivated until an operator reactivates it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DrainStopped {
    /// Must be draining.
    pub agent: AgentId,
}

field_struct!(DrainStopped { agent });

impl Operation for DrainStopped {
    fn check(&self, state: &State) -> Result<(), Rejected> {
        expect(state, &self.agent, |activity| matches!(activity, Activity::Draining(_)))
    }

    fn apply(&self, state: &mut State) {
        set(state, &self.agent, Activity::Deactivated);
    }
}
