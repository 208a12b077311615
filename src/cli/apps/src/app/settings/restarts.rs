//! `--restart-...`: when an instance that has ended is replaced.

use std::time::Duration;

use clap::builder::PossibleValue;
use meros_draft::Draft;
use meros_draft::restarts::{self, Condition};
use meros_draft::units::duration;

#[derive(Debug, clap::Args)]
pub(super) struct RestartFlags {
    /// Which ends of a task lead to a restart [default: any]
    #[arg(long, help_heading = "Restarts", visible_alias = "restart", value_name = "CONDITION", value_parser = conditions())]
    restart_condition: Option<String>,
    /// Pause before each restart [default: 1s, growing with each failure]
    #[arg(long, help_heading = "Restarts", value_name = "TIME", value_parser = duration)]
    restart_delay: Option<Duration>,
    /// Restart each instance at most so many times; 0: without a limit
    #[arg(long, help_heading = "Restarts", value_name = "N")]
    restart_max_attempts: Option<u32>,
    /// Count only the restarts within this time towards that limit; 0: all
    #[arg(long, help_heading = "Restarts", value_name = "TIME", value_parser = duration)]
    restart_window: Option<Duration>,
}

/// The aliases are the words of `docker run`.
fn conditions() -> [PossibleValue; 3] {
    [
        PossibleValue::new("any").aliases(["always", "unless-stopped"]),
        PossibleValue::new("on-failure"),
        PossibleValue::new("none").alias("no"),
    ]
}

impl RestartFlags {
    pub(super) fn apply(&self, draft: &mut Draft) {
        if let Some(word) = self.restart_condition.as_deref() {
            let condition = match word {
                "none" | "no" => Condition::Never,
                "on-failure" => Condition::OnFailure,
                _ => Condition::Always,
            };
            restarts::set_condition(draft, condition, "--restart-condition");
        }
        if let Some(delay) = self.restart_delay {
            restarts::set_delay(draft, delay, "--restart-delay");
        }
        if let Some(most) = self.restart_max_attempts {
            restarts::set_max_attempts(draft, most, "--restart-max-attempts");
        }
        if let Some(window) = self.restart_window {
            restarts::set_window(draft, window, "--restart-window");
        }
    }
}
