//! Decides which persistent volumes an app goes on with when it has more than it needs.
//!
//! Instances with data are retired in the order in which scaling down would choose them, and their `since` keeps that
//! order, also within one round and until they run again. The last one is the first to be scheduled again.

use std::time::Duration;

use meros_proto::time::{Now, Timestamp};

use crate::instances::Instance;
use crate::state::Marathon;

impl Marathon {
    /// The `since` of an instance that is being retired.
    pub(crate) fn time_of_retirement(&mut self, now: Now, instance: &Instance) -> Timestamp {
        if !instance.has_data() && !instance.has_state() {
            return now.wall;
        }
        self.last_retirement = now.wall.max(self.last_retirement + Duration::from_nanos(1));
        self.last_retirement
    }
}
