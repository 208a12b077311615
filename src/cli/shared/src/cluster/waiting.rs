//! Why an app's instances aren't started yet, from Marathon's launch queue.

use meros_draft::json::{items, text};
use serde_json::Value;

const BLOCKERS_SHOWN: usize = 10;
/// Marathon keeps the last offers of so many agents for an app.
const AGENTS_KEPT: u64 = 100;

/// Why the instances of an item of `/v2/queue` wait.
pub fn reason(item: &Value) -> Option<String> {
    let count = item["count"].as_u64().filter(|count| *count > 0)?;
    let instances = if count == 1 { "instance" } else { "instances" };
    let is_delayed =
        item["delay"]["timeLeftSeconds"].as_u64() > Some(0) || item["delay"]["overdue"] == false;
    let rejections = item["processedOffersSummary"]["rejectSummaryLastOffers"].as_array();
    if items(&item["blockers"]).any(|it| it["reason"] == "secret" || it["reason"] == "space") {
        return Some(format!("{count} {instances} to start"));
    }
    let is_sample = rejections.into_iter().flatten().any(|it| it["processed"] == AGENTS_KEPT);
    let rejections: Vec<String> =
        rejections.into_iter().flatten().filter_map(|it| rejection(item, it)).collect();
    let why = match rejections.is_empty() {
        // Without the time that is left, which would be a new line each time.
        _ if is_delayed => "after failures, the next try is delayed".to_owned(),
        true => "waiting for offers of agents".to_owned(),
        false if is_sample => {
            format!("no agent fits: {}, of the last {AGENTS_KEPT} offered", rejections.join(", "))
        }
        false => format!("no agent fits: {}", rejections.join(", ")),
    };
    Some(format!("{count} {instances} to start: {why}"))
}

/// What else keeps the instances of an item from starting, if `embed=blockers` was given.
pub fn blockers(item: &Value) -> Vec<String> {
    let all = || items(&item["blockers"]);
    let lines = all().take(BLOCKERS_SHOWN).map(|blocker| text(&blocker["message"]).to_owned());
    let more = all().nth(BLOCKERS_SHOWN).map(|_| "and more on other agents".to_owned());
    lines.chain(more).collect()
}

/// How many agents were turned down for one reason.
fn rejection(item: &Value, line: &Value) -> Option<String> {
    let count = line["declined"].as_u64().filter(|count| *count > 0)?;
    Some(format!("{count} {}", in_words(item, line["reason"].as_str()?)))
}

/// Describes an agent that was turned down for `reason` when it was offered to `item`.
pub fn in_words<'a>(item: &Value, reason: &'a str) -> &'a str {
    let is_unsupported = items(&item["blockers"]).any(|it| it["reason"] == "unsupported");
    let has_volume = items(&item["blockers"]).any(|it| it["reason"] == "namedVolume");
    match reason {
        // Marathon counts both under one reason.
        "UnfulfilledConstraint" if is_unsupported => "unable to run it or against the constraints",
        "NoCorrespondingReservationFound" if has_volume => "without its volume",
        "UnfulfilledRole" => "offered to another role",
        "UnfulfilledConstraint" => "against the constraints",
        "NoCorrespondingReservationFound" => "without the reservation",
        "AgentMaintenance" => "in maintenance",
        "InsufficientCpus" => "with too few CPUs",
        "InsufficientMemory" => "with too little memory",
        "InsufficientDisk" => "with too little disk",
        "InsufficientGpus" => "with too few GPUs",
        "InsufficientPorts" => {
            "without the ports that it needs (`meros agent list --wide` shows theirs)"
        }
        "DeclinedScarceResources" => "kept for apps that need GPUs",
        other => other,
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn what_an_app_waits_for_is_said_in_a_line() {
        let item = |count: u32, delay: u32, rejections: Value| {
            json!({
                "app": {"id": "/web"}, "count": count, "delay": {"timeLeftSeconds": delay},
                "processedOffersSummary": {"rejectSummaryLastOffers": rejections},
            })
        };
        let rejections = json!([
            {"reason": "UnfulfilledConstraint", "declined": 2, "processed": 3},
            {"reason": "InsufficientCpus", "declined": 0, "processed": 1},
            {"reason": "InsufficientPorts", "declined": 1, "processed": 1},
        ]);
        let sample = json!([{"reason": "InsufficientCpus", "declined": 100, "processed": 100}]);
        for (item, line) in [
            (
                item(1, 0, sample),
                Some(
                    "1 instance to start: no agent fits: 100 with too few CPUs, of the last 100 offered",
                ),
            ),
            (item(0, 0, json!([])), None),
            (item(1, 0, json!([])), Some("1 instance to start: waiting for offers of agents")),
            (
                item(2, 9, json!([])),
                Some("2 instances to start: after failures, the next try is delayed"),
            ),
            (
                item(3, 0, rejections),
                Some(
                    "3 instances to start: no agent fits: 2 against the constraints, \
                     1 without the ports that it needs (`meros agent list --wide` shows theirs)",
                ),
            ),
        ] {
            assert_eq!(reason(&item).as_deref(), line, "{item}");
        }
    }
}
