//! `--update-...` and `--rollback-...`: how instances are replaced.

use std::time::Duration;

use meros_api::workload::Strategy;
use meros_draft::Draft;
use meros_draft::units::{duration, ratio};
use meros_draft::updates::{STOPS_FIRST, Update, runs_alone};
use meros_proto::labels::ROLLOUT;
use meros_proto::spans;
use serde_json::{Map, Value, json};

/// Whether a new instance starts before or after the one that it replaces has ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum Order {
    /// End the old instances first
    StopFirst,
    /// Start the new instances first
    StartFirst,
}

/// How an update replaces instances.
#[derive(Debug, clap::Args)]
pub(super) struct UpgradeFlags {
    /// Replace so many instances at a time in updates; 0: all. Marathon keeps it as a share of the instances
    #[arg(long, help_heading = "Updates", visible_alias = "update-parallelism", value_name = "N")]
    parallelism: Option<u32>,
    /// Whether updates end old instances first or start new ones first [default with --parallelism: stop-first]
    #[arg(long, help_heading = "Updates", value_name = "ORDER")]
    update_order: Option<Order>,
    /// How long new instances must stay up before more are replaced
    #[arg(long, help_heading = "Updates", value_name = "TIME", value_parser = duration)]
    update_delay: Option<Duration>,
    /// The same, and an instance that fails meanwhile fails the update. The longer of the two times counts
    #[arg(long, help_heading = "Updates", value_name = "TIME", value_parser = duration)]
    update_monitor: Option<Duration>,
    /// An update fails if no further instance comes up within this time
    #[arg(long, help_heading = "Updates", value_name = "TIME", value_parser = duration)]
    update_deadline: Option<Duration>,
    /// An update fails if more than this share of new instances fail, from 0 to 1
    #[arg(long, help_heading = "Updates", value_name = "RATIO", value_parser = ratio)]
    update_max_failure_ratio: Option<f64>,
    /// What happens when an update fails; by itself it allows no failed instance [default: pause]
    #[arg(long, help_heading = "Updates", value_name = "ACTION", value_parser = ["pause", "rollback", "continue"])]
    update_failure_action: Option<String>,
    /// So many instances stay available during drains, rebalancing and preemption, such as 2 or 50%
    #[arg(long, help_heading = "Updates", value_name = "N", conflicts_with = "max_unavailable")]
    min_available: Option<String>,
    /// The same as the most instances that may be missing
    #[arg(long, help_heading = "Updates", value_name = "N")]
    max_unavailable: Option<String>,
    /// Replace so many instances at a time in rollbacks; 0: all [default: 1]
    #[arg(long, help_heading = "Rollbacks", value_name = "N")]
    rollback_parallelism: Option<u32>,
    /// As --update-order [default: stop-first]
    #[arg(long, help_heading = "Rollbacks", value_name = "ORDER")]
    rollback_order: Option<Order>,
    /// As --update-delay
    #[arg(long, help_heading = "Rollbacks", value_name = "TIME", value_parser = duration)]
    rollback_delay: Option<Duration>,
    /// As --update-monitor [default: 5s]
    #[arg(long, help_heading = "Rollbacks", value_name = "TIME", value_parser = duration)]
    rollback_monitor: Option<Duration>,
    /// As --update-max-failure-ratio [default: 0]
    #[arg(long, help_heading = "Rollbacks", value_name = "RATIO", value_parser = ratio)]
    rollback_max_failure_ratio: Option<f64>,
    /// What happens when a rollback fails [default: pause]
    #[arg(long, help_heading = "Rollbacks", value_name = "ACTION", value_parser = ["pause", "continue"])]
    rollback_failure_action: Option<String>,
}

impl UpgradeFlags {
    /// For an app whose number of instances, ports and volumes are final.
    pub(super) fn apply(&self, draft: &mut Draft) {
        self.apply_updates(draft);
        self.apply_rollbacks(draft);
        for (field, option, given) in [
            ("minAvailable", "--min-available", &self.min_available),
            ("maxUnavailable", "--max-unavailable", &self.max_unavailable),
        ] {
            if let Some(text) = given {
                let share = text.parse::<u32>().map_or_else(|_| json!(text), Value::from);
                draft
                    .edit(option)
                    .disruption_budget
                    .set(Map::from_iter([(field.to_owned(), share)]));
            }
        }
    }

    fn apply_updates(&self, draft: &mut Draft) {
        let mut rollout = draft.extension(&draft.rollout, ROLLOUT);
        // Global and ordered apps and those from Compose files have a number in `rollout` instead of a share.
        let has_number = draft.updates_singly() || rollout.contains_key("parallelism");
        if let Some(deadline) = self.update_deadline {
            rollout.insert("progressDeadline".to_owned(), spans::text(deadline).into());
            draft.edit("--update-deadline").rollout.set(rollout);
        }
        let update = Update {
            parallelism: self.parallelism.filter(|_| has_number),
            starts_first: self.update_order.filter(|_| has_number).map(Order::starts_first),
            delay: self.update_delay,
            monitor: self.update_monitor,
            failure_action: self.update_failure_action.as_deref(),
            max_failure_ratio: self.update_max_failure_ratio,
        };
        if update != Update::default() {
            update.set_updates(draft, "--update-...");
        }
        let instances = draft.instances.given().copied().unwrap_or(1);
        let (option, at_once, order) = match (self.parallelism, self.update_order) {
            _ if has_number => return,
            (None, None) => return,
            (Some(count), order) => {
                ("--parallelism", u64::from(count), order.unwrap_or(Order::StopFirst))
            }
            (None, Some(order)) => ("--update-order", 1, order),
        };
        draft.edit(option).upgrade_strategy.set(strategy(instances, at_once, order));
    }

    /// As with Docker, the first of these options brings the defaults of the others.
    fn apply_rollbacks(&self, draft: &mut Draft) {
        let mut rollback = Update {
            parallelism: self.rollback_parallelism,
            starts_first: self.rollback_order.map(Order::starts_first),
            delay: self.rollback_delay,
            monitor: self.rollback_monitor,
            failure_action: self.rollback_failure_action.as_deref(),
            max_failure_ratio: self.rollback_max_failure_ratio,
        };
        if rollback == Update::default() {
            return;
        }
        if !draft.extension(&draft.rollout, ROLLOUT).contains_key("rollback") {
            rollback = rollback.or_swarm_defaults();
        }
        if rollback.starts_first == Some(true) && runs_alone(draft) {
            super::warn("--rollback-order", STOPS_FIRST);
            rollback.starts_first = Some(false);
        }
        rollback.set_rollbacks(draft, "--rollback-...");
    }
}

impl Order {
    fn starts_first(self) -> bool {
        self == Self::StartFirst
    }
}

/// The strategy by which Marathon replaces `at_once` of `instances` at a time.
pub(crate) fn strategy(instances: u64, at_once: u64, order: Order) -> Strategy {
    let instances = instances.max(1);
    let at_once = if at_once == 0 { instances } else { at_once.min(instances) };
    let (all, part) = (instances as f64, at_once as f64);
    // Marathon rounds up what must stay and rounds down what may be there.
    let (minimum, beyond) = match order {
        Order::StopFirst => {
            (share(1.0 - part / all, -1.0, |share| (all * share).ceil() == all - part), 0.0)
        }
        Order::StartFirst => {
            (1.0, share(part / all, 1.0, |share| (all * (1.0 + share)).floor() == all + part))
        }
    };
    Strategy::new(minimum, beyond)
}

/// A short decimal near `exact`, on the side of `direction`, that is right.
fn share(exact: f64, direction: f64, is_right: impl Fn(f64) -> bool) -> f64 {
    for digits in 4..=12 {
        let scale = 10_f64.powi(digits);
        let nearest = (exact * scale).round() / scale;
        for candidate in [nearest, nearest + direction / scale] {
            if (0.0..=1.0).contains(&candidate) && is_right(candidate) {
                return candidate;
            }
        }
    }
    exact
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn marathon_s_shares_replace_exactly_as_many_at_a_time() {
        for instances in (1..=60).chain([999, 10_000, 100_000]) {
            for at_once in [1, 2, 3, 7, instances].into_iter().filter(|count| *count <= instances) {
                let all = instances as f64;
                let value = strategy(instances, at_once, Order::StopFirst);
                let minimum = value.minimum_health_capacity.as_f64();
                let must_stay = (all * minimum).ceil() as u64;
                assert_eq!(must_stay, instances - at_once, "{at_once} of {instances}: {value:?}");
                let value = strategy(instances, at_once, Order::StartFirst);
                let beyond = value.maximum_over_capacity.as_f64();
                let may_be = (all * (1.0 + beyond)).floor() as u64;
                assert_eq!(may_be, instances + at_once, "{at_once} of {instances}: {value:?}");
            }
        }
    }

    #[test]
    fn shares_are_short_where_they_can_be() {
        for (instances, at_once, order, wanted) in [
            (5, 2, Order::StopFirst, (0.6, 0.0)),
            (3, 1, Order::StopFirst, (0.6666, 0.0)),
            (4, 0, Order::StopFirst, (0.0, 0.0)),
            (4, 9, Order::StartFirst, (1.0, 1.0)),
            (0, 1, Order::StopFirst, (0.0, 0.0)),
        ] {
            let (minimum, beyond) = wanted;
            let wanted = serde_json::json!({"minimumHealthCapacity": minimum, "maximumOverCapacity": beyond});
            assert_eq!(
                serde_json::json!(strategy(instances, at_once, order)),
                wanted,
                "{at_once} of {instances}"
            );
        }
    }
}
