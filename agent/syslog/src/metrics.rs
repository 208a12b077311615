//! What forwarding has achieved since the agent started.

use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU64};

#[derive(Debug, Default)]
pub(crate) struct Metrics {
    /// Those that the receiver has read. So are `bytes`.
    pub(crate) messages: AtomicU64,
    pub(crate) bytes: AtomicU64,
    pub(crate) gaps: AtomicU64,
    pub(crate) failures: AtomicU64,
    /// The last connection has failed.
    pub(crate) is_failing: AtomicBool,
}

impl Metrics {
    /// The values under their names in the agent's metrics.
    pub(crate) fn numbers(&self, waiting: usize) -> [(&'static str, u64); 6] {
        [
            ("slave/syslog_messages", self.messages.load(Relaxed)),
            ("slave/syslog_bytes", self.bytes.load(Relaxed)),
            ("slave/syslog_gaps", self.gaps.load(Relaxed)),
            ("slave/syslog_failures", self.failures.load(Relaxed)),
            ("slave/syslog_failing", self.is_failing.load(Relaxed).into()),
            ("slave/syslog_tasks_waiting", waiting as u64),
        ]
    }
}
