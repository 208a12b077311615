//! `--parallelism` and `--update-order`: how many instances an update replaces at a time.

use std::time::Duration;

use meros_draft::Draft;
use meros_proto::labels::ROLLOUT;
use meros_proto::spans;
use serde_json::{Value, json};

/// Whether a new instance starts before or after the one that it replaces has ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub(super) enum Order {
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
    #[arg(long, help_heading = "Updates", value_name = "TIME", value_parser = spans::parse)]
    update_delay: Option<Duration>,
    /// An update fails if no further instance comes up within this time
    #[arg(long, help_heading = "Updates", value_name = "TIME", value_parser = spans::parse)]
    update_deadline: Option<Duration>,
    /// An update fails if more than this share of new instances fail, from 0 to 1
    #[arg(long, help_heading = "Updates", value_name = "RATIO")]
    update_max_failure_ratio: Option<f64>,
    /// What happens when an update fails; by itself it allows no failed instance [default: pause]
    #[arg(long, help_heading = "Updates", value_name = "ACTION", value_parser = ["pause", "rollback"])]
    update_failure_action: Option<String>,
    /// So many instances stay available during drains, rebalancing and preemption, such as 2 or 50%
    #[arg(long, help_heading = "Updates", value_name = "N", conflicts_with = "max_unavailable")]
    min_available: Option<String>,
    /// The same as the most instances that may be missing
    #[arg(long, help_heading = "Updates", value_name = "N")]
    max_unavailable: Option<String>,
    /// With global, one instance runs on each agent that meets the constraints
    #[arg(long, value_name = "MODE", value_parser = ["replicated", "global"])]
    mode: Option<String>,
}

impl UpgradeFlags {
    fn apply_rollout(&self, draft: &mut Draft) {
        let before =
            draft.get("labels")[ROLLOUT].as_str().and_then(|text| serde_json::from_str(text).ok());
        let mut rollout: serde_json::Map<_, _> = before.unwrap_or_default();
        let given = [
            ("delay", json!(self.update_delay.map(spans::text))),
            ("progressDeadline", json!(self.update_deadline.map(spans::text))),
            ("maxFailureRatio", json!(self.update_max_failure_ratio)),
            ("onFailure", json!(self.update_failure_action)),
        ];
        if given.iter().all(|(_, value)| value.is_null()) {
            return;
        }
        rollout.extend(
            given
                .into_iter()
                .filter(|(_, value)| !value.is_null())
                .map(|(key, value)| (key.to_owned(), value)),
        );
        if self.update_failure_action.is_some() && !rollout.contains_key("progressDeadline") {
            rollout.entry("maxFailureRatio").or_insert(json!(0));
        }
        draft.set("rollout", rollout, "--update-max-failure-ratio");
    }
    /// Sets the upgrade strategy of an app whose number of instances is final.
    pub(super) fn apply(&self, draft: &mut Draft) {
        self.apply_rollout(draft);
        for (field, option, given) in [
            ("minAvailable", "--min-available", &self.min_available),
            ("maxUnavailable", "--max-unavailable", &self.max_unavailable),
        ] {
            if let Some(text) = given {
                let share = text.parse::<u32>().map_or_else(|_| json!(text), Value::from);
                draft.set("disruptionBudget", json!({field: share}), option);
            }
        }
        if let Some(mode) = &self.mode {
            draft.set("global", json!(mode == "global"), "--mode");
        }
        let instances = draft.get("instances").as_u64().unwrap_or(1);
        let (option, at_once, order) = match (self.parallelism, self.update_order) {
            (None, None) => return,
            (Some(count), order) => {
                ("--parallelism", u64::from(count), order.unwrap_or(Order::StopFirst))
            }
            (None, Some(order)) => ("--update-order", 1, order),
        };
        draft.set("upgradeStrategy", strategy(instances, at_once, order), option);
    }
}

/// The strategy by which Marathon replaces `at_once` of `instances` at a time.
pub(super) fn strategy(instances: u64, at_once: u64, order: Order) -> Value {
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
    json!({ "minimumHealthCapacity": minimum, "maximumOverCapacity": beyond })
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
                let minimum = value["minimumHealthCapacity"].as_f64().expect("a number");
                let must_stay = (all * minimum).ceil() as u64;
                assert_eq!(must_stay, instances - at_once, "{at_once} of {instances}: {value}");
                let value = strategy(instances, at_once, Order::StartFirst);
                let beyond = value["maximumOverCapacity"].as_f64().expect("a number");
                let may_be = (all * (1.0 + beyond)).floor() as u64;
                assert_eq!(may_be, instances + at_once, "{at_once} of {instances}: {value}");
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
            let wanted = json!({"minimumHealthCapacity": minimum, "maximumOverCapacity": beyond});
            assert_eq!(strategy(instances, at_once, order), wanted, "{at_once} of {instances}");
        }
    }
}
