//! The options of `meros backup create` and `update`.

use std::time::Duration;

use meros_draft::units;
use meros_objects::kinds::backup::{Backup, Keep};

#[derive(Debug, clap::Args)]
pub(crate) struct Settings {
    /// The name of its destination
    #[arg(long, value_name = "DESTINATION")]
    to: Option<String>,
    /// A volume, with all its numbers if it is an ordered app's. May be repeated
    #[arg(long = "volume", short = 'v', value_name = "NAME")]
    volumes: Vec<String>,
    /// When it runs, such as '30 2 * * *' [default: @daily]
    #[arg(long)]
    cron: Option<String>,
    /// That of --cron, such as Europe/Berlin [default: UTC]
    #[arg(long, value_name = "ZONE")]
    time_zone: Option<String>,
    /// A shell command that quiesces each task that can write to the volume; '' for none
    #[arg(long, value_name = "COMMAND")]
    before: Option<String>,
    /// A shell command that lets them go on. It also runs after a failure
    #[arg(long, value_name = "COMMAND")]
    after: Option<String>,
    /// Each of these commands has failed after this time [default: 10m]
    #[arg(long, value_name = "TIME", value_parser = units::duration)]
    command_timeout: Option<Duration>,
    /// The backup of a volume has failed after this time [default: 6h]
    #[arg(long, value_name = "TIME", value_parser = units::duration)]
    time_limit: Option<Duration>,
    /// Keep the last N snapshots of each volume. 0 removes a rule, and without rules all are kept. Those of the last 48 hours always are
    #[arg(long, value_name = "N")]
    keep_last: Option<u16>,
    /// Keep the last snapshot of each of N days
    #[arg(long, value_name = "N")]
    keep_daily: Option<u16>,
    /// Keep the last snapshot of each of N weeks
    #[arg(long, value_name = "N")]
    keep_weekly: Option<u16>,
    /// Keep the last snapshot of each of N months
    #[arg(long, value_name = "N")]
    keep_monthly: Option<u16>,
    /// It is normal for its volumes to be empty, or to lose more than half of their size
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    may_shrink: Option<bool>,
    /// When `meros backup verify` runs by itself, such as @weekly; '' for never [default: never]
    #[arg(long, value_name = "CRON")]
    verify_cron: Option<String>,
}

impl Settings {
    /// Changes what was given.
    pub(super) fn apply(self, mut old: Backup) -> Backup {
        let seconds = |it| u32::try_from(units::seconds(it)).unwrap_or(u32::MAX);
        let in_shell = |it: String| match it.is_empty() {
            true => Vec::new(),
            false => vec!["/bin/sh".to_owned(), "-c".to_owned(), it],
        };
        let rules = [
            (Keep::Last, self.keep_last),
            (Keep::Daily, self.keep_daily),
            (Keep::Weekly, self.keep_weekly),
            (Keep::Monthly, self.keep_monthly),
        ];
        old.keep.extend(rules.into_iter().filter_map(|(keep, count)| Some((keep, count?))));
        old.keep.retain(|_, count| *count > 0);
        Backup {
            destination: self.to.unwrap_or(old.destination),
            cron: self.cron.unwrap_or(old.cron),
            time_zone: self.time_zone.unwrap_or(old.time_zone),
            volumes: if self.volumes.is_empty() { old.volumes } else { self.volumes },
            before: self.before.map_or(old.before, in_shell),
            after: self.after.map_or(old.after, in_shell),
            command_timeout_seconds: self
                .command_timeout
                .map_or(old.command_timeout_seconds, seconds),
            timeout_seconds: self.time_limit.map_or(old.timeout_seconds, seconds),
            keep: old.keep,
            may_shrink: self.may_shrink.unwrap_or(old.may_shrink),
            verify_cron: self.verify_cron.unwrap_or(old.verify_cron),
        }
    }
}
