//! When an instance whose task has ended gets another one: Swarm's restart policy, in labels.

use std::time::Duration;

use meros_proto::labels::{RESTART, RESTART_MAX_ATTEMPTS, RESTART_WINDOW};
use meros_proto::spans;

use super::RunSpec;

/// With a window, an instance's record has the time of each restart.
const ATTEMPTS_IN_WINDOW_MAX: u32 = 1_000;

/// The default restarts always, and without a limit.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct RestartPolicy {
    pub(crate) condition: RestartCondition,
    /// For each instance. `None`: no limit.
    pub(crate) max_attempts: Option<u32>,
    /// Earlier restarts don't count. `None`: all do.
    pub(crate) window: Option<Duration>,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum RestartCondition {
    #[default]
    Always,
    OnFailure,
    Never,
}

impl RestartPolicy {
    /// Reads the labels of `app`.
    ///
    /// # Errors
    /// A label, and what is wrong with it.
    pub fn of(app: &RunSpec) -> Result<Self, (&'static str, String)> {
        let label = |name: &str| app.labels.get(name).map(String::as_str);
        let condition = match label(RESTART) {
            None | Some("always") => RestartCondition::Always,
            Some("on-failure") => RestartCondition::OnFailure,
            Some("never") => RestartCondition::Never,
            Some(_) => return Err((RESTART, "must be always, on-failure or never".to_owned())),
        };
        let max_attempts = label(RESTART_MAX_ATTEMPTS).map(str::parse::<u32>).transpose();
        let max_attempts = max_attempts
            .map_err(|_| (RESTART_MAX_ATTEMPTS, "must be a whole number".to_owned()))?
            .filter(|it| *it > 0);
        let window = label(RESTART_WINDOW).map(spans::parse).transpose();
        let window = window
            .map_err(|_| (RESTART_WINDOW, "must be a span, such as 2mins".to_owned()))?
            .filter(|it| !it.is_zero() && max_attempts.is_some());
        if window.is_some() && max_attempts > Some(ATTEMPTS_IN_WINDOW_MAX) {
            let why = format!("must be at most {ATTEMPTS_IN_WINDOW_MAX} with a window");
            return Err((RESTART_MAX_ATTEMPTS, why));
        }
        let policy = Self { condition, max_attempts, window };
        if policy != Self::default() && app.pod.is_some() {
            let label =
                if condition == RestartCondition::Always { RESTART_MAX_ATTEMPTS } else { RESTART };
            return Err((label, "pods always restart".to_owned()));
        }
        Ok(policy)
    }

    /// Whether a failed task may be the last of its instance.
    pub(crate) fn can_give_up(self) -> bool {
        self.condition == RestartCondition::Never || self.max_attempts.is_some()
    }
}

impl RunSpec {
    /// Earlier releases have stored any labels, so invalid ones mean the default.
    pub(crate) fn restart_policy(&self) -> RestartPolicy {
        RestartPolicy::of(self).unwrap_or_default()
    }

    /// Whether a failed task may be the last of its instance.
    pub fn can_give_up(&self) -> bool {
        self.restart_policy().can_give_up()
    }

    /// Why a failed task gets no successor, in words.
    pub fn restart_limit(&self) -> String {
        let RestartPolicy { condition, max_attempts, window } = self.restart_policy();
        let window = window.map(|span| format!(" in {}", spans::text(span))).unwrap_or_default();
        match max_attempts {
            _ if condition == RestartCondition::Never => "its restart condition is none".to_owned(),
            Some(most) => format!("its limit of restarts is {most}{window}"),
            None => "its limit of restarts is reached".to_owned(),
        }
    }

    /// Whether an instance may stay without a task once that has ended.
    pub fn may_end(&self) -> bool {
        self.restart_policy() != RestartPolicy::default()
    }
}
