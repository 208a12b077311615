//! Docker's restart policy.

use std::time::Duration;

use meros_proto::labels::{RESTART, RESTART_MAX_ATTEMPTS, RESTART_WINDOW};
use meros_proto::spans;

use crate::Draft;
use crate::units::seconds;

/// When an instance whose task has ended gets another.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Condition {
    Always,
    OnFailure,
    Never,
}

pub fn set_condition(draft: &mut Draft, condition: Condition, option: &str) {
    let value = match condition {
        Condition::Always => None,
        Condition::OnFailure => Some("on-failure"),
        Condition::Never => Some("never"),
    };
    set(draft, RESTART, value, option);
}

/// For Docker, 0 means no limit.
pub fn set_max_attempts(draft: &mut Draft, most: u32, option: &str) {
    set(draft, RESTART_MAX_ATTEMPTS, (most > 0).then(|| most.to_string()).as_deref(), option);
}

/// With 0, all restarts count.
pub fn set_window(draft: &mut Draft, window: Duration, option: &str) {
    set(draft, RESTART_WINDOW, (!window.is_zero()).then(|| spans::text(window)).as_deref(), option);
}

/// Makes the pause before each restart `delay`. Marathon's default grows with each failure.
pub fn set_delay(draft: &mut Draft, delay: Duration, option: &str) {
    draft.edit(option).backoff_seconds.set(seconds(delay));
    draft.edit(option).backoff_factor.set(1);
}

fn set(draft: &mut Draft, label: &str, value: Option<&str>, option: &str) {
    draft.set_label(label, value, option);
    draft.name(format!("/labels({label})"), option);
}
