//! Whether an instance is restarted, by its app's policy and its own past. Stored with the instance.

use meros_proto::time::Timestamp;

use crate::apps::{RestartCondition, RestartPolicy};

/// So many starts in a row may fail before that counts as one end: another agent may have what the task needs.
const STARTS_MAX: u32 = 5;

/// How a task has ended by itself.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Exit {
    Success,
    Failure,
    /// Its agent couldn't start it.
    Unstartable,
}

/// Why an instance gets no further task. It counts towards its app's number until it is replaced.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum End {
    /// Its last task has exited with 0. It counts as up.
    Complete,
    /// Its last task has failed. It counts as unhealthy.
    GivenUp,
}

/// The restarts of an instance that count towards its app's limit. None are kept without one.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Attempts {
    pub(crate) count: u32,
    /// When each was decided, if there is a window.
    pub(crate) times: Vec<Timestamp>,
    /// The latest tasks that couldn't be started, and haven't counted.
    pub(crate) failed_starts: u32,
}

impl Attempts {
    /// A task has ended by itself. Counts its restart, or says why there is none.
    pub(crate) fn note_end(
        &mut self,
        policy: RestartPolicy,
        exit: Exit,
        now: Timestamp,
    ) -> Option<End> {
        let failed_starts = std::mem::take(&mut self.failed_starts) + 1;
        if exit == Exit::Unstartable && failed_starts < STARTS_MAX && policy.can_give_up() {
            self.failed_starts = failed_starts;
            return None;
        }
        let has_succeeded = exit == Exit::Success;
        let end = Some(if has_succeeded { End::Complete } else { End::GivenUp });
        match policy.condition {
            RestartCondition::Never => return end,
            RestartCondition::OnFailure if has_succeeded => return end,
            RestartCondition::Always | RestartCondition::OnFailure => {}
        }
        let most = policy.max_attempts?;
        if let Some(window) = policy.window {
            self.times.retain(|it| now < *it + window);
            self.count = u32::try_from(self.times.len()).unwrap_or(u32::MAX);
        }
        if self.count >= most {
            return end;
        }
        self.count += 1;
        self.times.extend(policy.window.map(|_| now));
        None
    }
}
