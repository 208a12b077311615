//! Removing old entries, so that the registry doesn't grow with the cluster's history.
//!
//! The operations contain limits instead of names: that is shorter, and has the same result on
//! every master.

use meros_proto::time::Timestamp;

use crate::registry::field::field_struct;
use crate::registry::op::Operation;
use crate::registry::{Rejected, State};

/// Old unreachable agents were removed. If one registers again, it is admitted like a new one.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct UnreachableTrimmed {
    /// Removes those that became unreachable before this time,
    pub before: Timestamp,
    /// and the oldest ones if more than this remain.
    pub keep: u32,
}

/// Old gone agents were removed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GoneTrimmed {
    /// Removes those that were marked gone before this time,
    pub before: Timestamp,
    /// and the oldest ones if more than this remain.
    pub keep: u32,
}

/// Old removed frameworks were removed: their ids would be accepted again.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RemovedFrameworksTrimmed {
    /// Removes those that were removed before this time,
    pub before: Timestamp,
    /// and the oldest ones if more than this remain.
    pub keep: u32,
}

field_struct!(UnreachableTrimmed { before, keep });
field_struct!(GoneTrimmed { before, keep });
field_struct!(RemovedFrameworksTrimmed { before, keep });

impl Operation for UnreachableTrimmed {
    fn check(&self, state: &State) -> Result<(), Rejected> {
        if_any(state.unreachable.has_excess(self.before, self.keep))
    }

    fn apply(&self, state: &mut State) {
        state.unreachable.trim(self.before, self.keep);
        let is_known = |agent: &_| {
            state.admitted.contains_key(agent) || state.unreachable.get(agent).is_some()
        };
        state.labels.retain(|agent, _| is_known(agent));
        state.locations.retain(|agent, _| is_known(agent));
        state.holders.retain(is_known);
    }
}

impl Operation for GoneTrimmed {
    fn check(&self, state: &State) -> Result<(), Rejected> {
        if_any(state.gone.has_excess(self.before, self.keep))
    }

    fn apply(&self, state: &mut State) {
        state.gone.trim(self.before, self.keep);
    }
}

impl Operation for RemovedFrameworksTrimmed {
    fn check(&self, state: &State) -> Result<(), Rejected> {
        if_any(state.removed_frameworks.has_excess(self.before, self.keep))
    }

    fn apply(&self, state: &mut State) {
        state.removed_frameworks.trim(self.before, self.keep);
    }
}

fn if_any(excess: bool) -> Result<(), Rejected> {
    if excess { Ok(()) } else { Err(Rejected::NothingToForget) }
}
