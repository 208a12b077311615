//! The only place that reads the clocks.

use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use meros_proto::time::{Mono, Now, Timestamp};

/// Where a process's monotonic time starts: far enough from zero that times in the past can be
/// represented.
const ORIGIN: Duration = Duration::from_hours(24);

/// Provides the current time to a role, which passes it to its core.
#[derive(Debug, Clone, Copy)]
pub struct Clock {
    started: Instant,
}

impl Clock {
    /// Starts a clock. Monotonic times of different clocks can't be compared.
    pub fn start() -> Self {
        Self { started: Instant::now() }
    }

    pub fn now(&self) -> Now {
        let wall = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        Now {
            mono: Mono::default() + ORIGIN + self.started.elapsed(),
            wall: Timestamp::from_nanos(u64::try_from(wall.as_nanos()).unwrap_or(u64::MAX)),
        }
    }
}

/// When the running binary was built: the time of its file, which keeps builds reproducible.
pub fn build_time() -> Timestamp {
    let modified = std::fs::metadata("/proc/self/exe").and_then(|file| file.modified());
    let age = modified.ok().and_then(|time| time.duration_since(std::time::UNIX_EPOCH).ok());
    Timestamp::from_millis(age.unwrap_or_default().as_secs() * 1_000)
}
