//! Labels: attributes that operators give to agents at run time.

use std::collections::BTreeMap;

use meros_proto::ids::AgentId;

use super::activity::expect;
use crate::registry::field::field_struct;
use crate::registry::op::Operation;
use crate::registry::{Rejected, State};

/// Replaces all labels of an agent. They are kept while it is admitted or unreachable.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AgentLabelled {
    pub agent: AgentId,
    pub labels: BTreeMap<String, String>,
}

field_struct!(AgentLabelled { agent, labels });

impl Operation for AgentLabelled {
    fn check(&self, state: &State) -> Result<(), Rejected> {
        expect(state, &self.agent, |_| true)
    }

    fn apply(&self, state: &mut State) {
        match self.labels.is_empty() {
            true => state.labels.remove(&self.agent),
            false => state.labels.insert(self.agent.clone(), self.labels.clone()),
        };
    }
}
