//! Swarm's settings for updates and rollbacks as an app's `rollout` and `upgradeStrategy`.

use std::time::Duration;

use meros_api::workload::Strategy;
use meros_proto::labels::ROLLOUT;
use meros_proto::spans;
use serde_json::{Map, Value, json};

use crate::Draft;
use crate::json::text;

/// How long Swarm watches a new task.
const MONITOR: Duration = Duration::from_secs(5);
/// Names of orders, indexed by [`Update::starts_first`].
pub const ORDERS: [&str; 2] = ["stop-first", "start-first"];
/// What to say if an app that [`runs_alone`] is to start first.
pub const STOPS_FIRST: &str = "stops first: a new instance needs the old one's host port or volume";

/// The settings of an update or of a rollback. Those that are `None` stay as the app has them.
#[derive(Debug, Clone, Copy, Default, PartialEq)]
pub struct Update<'a> {
    /// 0: all.
    pub parallelism: Option<u32>,
    pub starts_first: Option<bool>,
    pub delay: Option<Duration>,
    pub monitor: Option<Duration>,
    /// `pause`, `continue` or `rollback`.
    pub failure_action: Option<&'a str>,
    pub max_failure_ratio: Option<f64>,
}

/// Whether a new instance can't start beside the one that it replaces.
pub fn runs_alone(draft: &Draft) -> bool {
    draft.has_persistent_volume()
        || draft.container.port_mappings.iter().any(|port| *port.host_port > 0)
}

impl Update<'_> {
    /// With Swarm's defaults for what isn't set.
    pub fn or_swarm_defaults(self) -> Self {
        Self {
            parallelism: self.parallelism.or(Some(1)),
            starts_first: self.starts_first.or(Some(false)),
            delay: self.delay.or(Some(Duration::ZERO)),
            monitor: self.monitor.filter(|it| !it.is_zero()).or(Some(MONITOR)),
            failure_action: self.failure_action.or(Some("pause")),
            max_failure_ratio: self.max_failure_ratio.or(Some(0.0)),
        }
    }

    /// Applies the settings to the app's updates.
    ///
    /// The pace is `rollout.parallelism`, not a share in `upgradeStrategy`. A share would change with the
    /// number of replicas, and so scaling would restart all instances.
    pub fn set_updates(&self, draft: &mut Draft, option: &str) {
        if let Some(share) = self.starts_first.map(u64::from) {
            draft.edit(option).upgrade_strategy.set(Strategy::new(share, share));
        }
        let mut rollout = draft.extension(&draft.rollout, ROLLOUT);
        self.set_pace(&mut rollout, draft.updates_singly());
        match self.failure_action {
            Some("continue") => drop(rollout.remove("onFailure")),
            Some(action) => drop(rollout.insert("onFailure".to_owned(), action.into())),
            None => {}
        }
        draft.edit(option).rollout.set(rollout);
    }

    /// Applies the settings to the rollbacks to this version of the app.
    pub fn set_rollbacks(&self, draft: &mut Draft, option: &str) {
        let mut rollout = draft.extension(&draft.rollout, ROLLOUT);
        let before = rollout.get("rollback").and_then(Value::as_object);
        let mut rollback = before.cloned().unwrap_or_default();
        self.set_pace(&mut rollback, draft.updates_singly());
        if let Some(starts_first) = self.starts_first {
            rollback.insert("order".to_owned(), ORDERS[usize::from(starts_first)].into());
        }
        rollout.insert("rollback".to_owned(), rollback.into());
        draft.edit(option).rollout.set(rollout);
    }

    fn set_pace(&self, pace: &mut Map<String, Value>, defaults_to_one: bool) {
        let goes_on = self.failure_action == Some("continue");
        let monitor = self.monitor.filter(|_| !goes_on);
        // One time serves for both: how long new instances must stay up before the next ones are replaced.
        let before = pace.get("delay").and_then(|delay| match delay.as_f64() {
            Some(seconds) => Duration::try_from_secs_f64(seconds).ok(),
            None => spans::parse(text(delay)).ok(),
        });
        if self.delay.or(monitor).is_some() {
            let delay = self.delay.or(before).max(monitor).unwrap_or_default();
            pace.insert("delay".to_owned(), spans::text(delay).into());
        }
        match self.parallelism {
            Some(0) if defaults_to_one => {
                drop(pace.insert("parallelism".to_owned(), i32::MAX.into()));
            }
            Some(0) => drop(pace.remove("parallelism")),
            Some(count) => drop(pace.insert("parallelism".to_owned(), count.into())),
            None => {}
        }
        let is_watched = self.failure_action.is_some() || monitor.is_some();
        if goes_on {
            pace.retain(|key, _| key != "maxFailureRatio" && key != "progressDeadline");
        } else if let Some(ratio) = self.max_failure_ratio {
            pace.insert("maxFailureRatio".to_owned(), ratio.into());
        } else if is_watched && !pace.contains_key("progressDeadline") {
            pace.entry("maxFailureRatio").or_insert(json!(0));
        }
    }
}
