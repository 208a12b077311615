//! `--restart-...`: when an instance that has ended is replaced.

use std::time::Duration;

use meros_draft::units::duration;
use meros_draft::{Draft, restarts};
use meros_proto::labels::RESTART;

use super::unsupported::unsupported;
use crate::failure::Failure;

#[derive(Debug, clap::Args)]
pub(super) struct RestartFlags {
    /// With on-failure, an instance that exits with 0 isn't replaced [default: any]
    #[arg(long, help_heading = "Restarts", value_name = "CONDITION", value_parser = ["any", "on-failure", "none"])]
    restart_condition: Option<String>,
    /// Pause before each restart [default: 1s, growing with each failure]
    #[arg(long, help_heading = "Restarts", value_name = "TIME", value_parser = duration)]
    restart_delay: Option<Duration>,
    #[arg(long, hide = true)]
    restart_max_attempts: Option<u64>,
    #[arg(long, hide = true, value_parser = duration)]
    restart_window: Option<Duration>,
}

impl RestartFlags {
    pub(super) fn apply(&self, draft: &mut Draft) -> Result<(), Failure> {
        let condition = self.restart_condition.as_deref();
        // For Docker, 0 means no limit.
        let limits = [
            ("--restart-condition none", condition == Some("none")),
            ("--restart-max-attempts", self.restart_max_attempts > Some(0)),
            ("--restart-window", self.restart_window > Some(Duration::ZERO)),
        ];
        if let Some((option, _)) = limits.into_iter().find(|(_, is_given)| *is_given) {
            let hint = "`meros job run --retries N --image IMAGE` limits the attempts";
            return Err(unsupported(option, "an app's failed instances are always replaced", hint));
        }
        if let Some(condition) = condition {
            let label = Some(condition).filter(|it| *it != "any");
            draft.set_label(RESTART, label, "--restart-condition");
            draft.name(format!("/labels/{RESTART}"), "--restart-condition");
        }
        if let Some(delay) = self.restart_delay {
            restarts::set_delay(draft, delay, "--restart-delay");
        }
        Ok(())
    }
}
