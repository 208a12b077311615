//! The settings of an ordered app, whose instances have numbers from 0.
//!
//! An instance's host name, DNS name, variables and volumes follow its number. None of these settings is part
//! of a revision, so changing them replaces no instance.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::RunSpec;

/// How the instances of an ordered app start and stop.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Ordered {
    /// Scaling starts and stops instances without waiting for others.
    pub is_parallel: bool,
    /// An update leaves the numbers below it as they are.
    pub partition: u32,
    /// Scaling down deletes the volumes of the numbers that it removes, unless none is left.
    pub deletes_volumes: bool,
    /// Runs in a task before an update or a scale-down stops it.
    pub before_stop: Option<StopHook>,
}

impl Ordered {
    /// Members of a quorum, which have a hook, leave it one at a time.
    pub(crate) fn stops_in_parallel(&self) -> bool {
        self.is_parallel && self.before_stop.is_none()
    }
}

/// A command that prepares an instance for its end.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct StopHook {
    /// The program and its arguments.
    pub argv: Vec<String>,
    /// It has failed if it takes longer.
    pub timeout: Duration,
}

impl RunSpec {
    /// The name of an ordered app's instance: `db-2` for the app `/shop/db`.
    pub fn instance_name(&self, number: u32) -> String {
        meros_services::names::numbered(self.id.segments().next_back().unwrap_or_default(), number)
    }
}
