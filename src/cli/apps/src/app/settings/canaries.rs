//! `--canary`: the steps of updates, and the requests that new instances get.

use meros_draft::Draft;
use meros_draft::units::ratio;
use meros_proto::labels::ROLLOUT;
use serde_json::{Value, json};

const HEADING: &str = "Canaries";

/// Null stands for `off`.
#[derive(Debug, clap::Args)]
pub(super) struct CanaryFlags {
    /// Updates wait for `meros deployment resume` at these numbers of new instances, such as 1,50%
    #[arg(long, help_heading = HEADING, value_name = "STEPS|off", value_parser = steps)]
    canary: Option<Value>,
    /// The new instances' share of the requests at each step, such as 5,25. It can be changed while an update waits
    #[arg(long, help_heading = HEADING, value_name = "PERCENTS|off", value_parser = percents)]
    canary_traffic: Option<Value>,
    /// An update fails if the new instances fail more than this share of their requests, from 0 to 1
    #[arg(long, help_heading = HEADING, value_name = "RATIO|off", value_parser = error_ratio)]
    canary_max_error_ratio: Option<Value>,
    /// That share counts after so many requests [default: 100]
    #[arg(long, help_heading = HEADING, value_name = "N")]
    canary_min_requests: Option<u32>,
}

impl CanaryFlags {
    pub(super) fn apply(&self, draft: &mut Draft) {
        // Shares belong to steps, and end with them.
        let traffic = self.canary_traffic.clone().or(self.canary.clone().filter(Value::is_null));
        for (key, option, given) in [
            ("steps", "--canary", self.canary.clone()),
            ("trafficPercent", "--canary-traffic", traffic),
            ("maxErrorRatio", "--canary-max-error-ratio", self.canary_max_error_ratio.clone()),
            ("minRequests", "--canary-min-requests", self.canary_min_requests.map(Value::from)),
        ] {
            let Some(value) = given else { continue };
            let mut rollout = draft.extension(&draft.rollout, ROLLOUT);
            rollout.insert(key.to_owned(), value);
            rollout.retain(|_, it| !it.is_null());
            draft.edit(option).rollout.set(rollout);
            draft.name(format!("/rollout/{key}"), option);
        }
    }
}

fn steps(text: &str) -> Result<Value, &'static str> {
    let step = |it: &str| match it.strip_suffix('%') {
        Some(_) => percent(it).map(|percent| json!(format!("{percent}%"))),
        None => it.parse::<u32>().ok().map(Value::from),
    };
    list(text, step).ok_or("expecting numbers or shares of instances, such as 1,50%")
}

fn percents(text: &str) -> Result<Value, &'static str> {
    list(text, percent).ok_or("expecting whole percentages from 0 to 100, such as 5,25")
}

fn error_ratio(text: &str) -> Result<Value, String> {
    if text == "off" { Ok(Value::Null) } else { ratio(text).map(Value::from) }
}

fn percent(text: &str) -> Option<Value> {
    text.trim_end_matches(['%', ' ']).parse::<u8>().ok().filter(|it| *it <= 100).map(Value::from)
}

fn list(text: &str, item: impl Fn(&str) -> Option<Value>) -> Option<Value> {
    if text == "off" {
        Some(Value::Null)
    } else {
        text.split(',').map(str::trim).map(item).collect()
    }
}
