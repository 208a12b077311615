//! `--ordered` and its settings.

use std::time::Duration;

use meros_cli_shared::failure::Failure;
use meros_draft::Draft;
use meros_draft::ordered::{Order, RETENTIONS, in_shell};
use meros_draft::units::duration;

const HEADING: &str = "Ordered apps";

#[derive(Debug, clap::Args)]
pub(super) struct OrderFlags {
    /// Number the instances from 0, each with a name and volumes of its own. They start one after the other, and
    /// stop and are updated in reverse
    #[arg(long, help_heading = HEADING)]
    ordered: bool,
    /// Start and stop the numbers without waiting for each other. Updates still wait
    #[arg(long, help_heading = HEADING, value_name = "BOOL", action = clap::ArgAction::Set, num_args = 0..=1, require_equals = true, default_missing_value = "true", hide_possible_values = true)]
    ordered_parallel: Option<bool>,
    /// Update only this number and the higher ones [default: 0]
    #[arg(long, help_heading = HEADING, value_name = "N")]
    partition: Option<u32>,
    /// What happens to the persistent volumes of a number that is no longer wanted [default: keep]
    #[arg(long, help_heading = HEADING, value_name = "WHAT", value_parser = RETENTIONS)]
    volumes_on_scale_down: Option<String>,
    /// Shell command to run in an instance before an update or a scale-down stops it. A scale-down waits until it
    /// succeeds. '' removes it
    #[arg(long, help_heading = HEADING, value_name = "COMMAND")]
    before_stop: Option<String>,
    /// That command has failed after this time [default: 10m]
    #[arg(long, help_heading = HEADING, value_name = "TIME", value_parser = duration)]
    before_stop_timeout: Option<Duration>,
}

impl OrderFlags {
    pub(super) fn apply(&self, draft: &mut Draft) -> Result<(), Failure> {
        let order = Order {
            is_parallel: self.ordered_parallel,
            partition: self.partition,
            volumes_on_scale_down: self.volumes_on_scale_down.as_deref(),
            before_stop: self.before_stop.as_deref().map(in_shell),
            before_stop_timeout: self.before_stop_timeout,
        };
        match (order != Order::default(), self.ordered, draft.is_ordered()) {
            (false, false, _) | (false, true, true) => Ok(()),
            (true, false, false) => Err(Failure::new("the app isn't ordered")
                .hint("these options are for an app that is created with --ordered")),
            _ => Ok(order.apply(draft, "--ordered")?),
        }
    }
}
