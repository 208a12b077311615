//! A user who keeps editing jobs while faults occur: schedules of all three APIs, and a graph whose
//! rounds overlap and fail. [`crate::invariants::job_runs`] judges the runs.

use meros_batch_core::calendar::iso_text;
use meros_batch_core::spec::JobSpec;
use meros_batch_core::{Batch, Millis};
use rand::RngExt;
use rand::rngs::StdRng;
use serde_json::{Value, json};

/// Parents come before their children.
pub(crate) const EDITED: [&str; 9] =
    ["start", "prepare", "quick", "slow", "end", "cleanup", "native", "chronos", "metronome"];

/// New definitions for all of [`EDITED`]. The schedules differ in their texts, and share many times.
pub(crate) fn random_edit(chance: &mut StdRng, now: Millis) -> Vec<JobSpec> {
    let mut task = |longest_ms: u32, failing: f64| {
        let (ms, code) =
            (chance.random_range(1..longest_ms), u8::from(chance.random_bool(failing)));
        json!({"cmd": format!("run {ms} {code}"), "mem": 8})
    };
    let mut jobs = vec![
        json!({"task": task(2_000, 0.1), "schedules": [{"repeat": "R//PT25S"}]}),
        json!({"task": task(9_000, 0.0), "after": {"jobs": ["start"]}, "overlap": "queue",
            "retry": {"limit": 99, "delaySeconds": 1, "factor": 1}}),
        json!({"task": task(9_000, 0.3), "after": {"jobs": ["start"]}}),
        json!({"task": task(50_000, 0.2), "after": {"jobs": ["prepare"]}}),
        json!({"task": task(2_000, 0.2), "after": {"jobs": ["quick", "slow"]}}),
        json!({"task": task(1_000, 0.0), "after": {"jobs": ["end"], "on": "always"}}),
    ];
    for api in &EDITED[jobs.len()..] {
        let schedules =
            Vec::from_iter((chance.random_bool(0.9)).then(|| schedule(chance, api, now)));
        jobs.push(
            json!({"api": api, "task": {"cmd": "run 100 0", "mem": 8}, "schedules": schedules}),
        );
    }
    let read = |(mut job, id): (Value, &str)| {
        (job["id"], job["unreachableSeconds"]) = (json!(id), json!(20));
        serde_json::from_value(job).expect("it has the fields of a job")
    };
    jobs.into_iter().zip(EDITED).map(read).collect()
}

fn schedule(chance: &mut StdRng, api: &str, now: Millis) -> Value {
    let mut pick = |all: &[&'static str]| all[chance.random_range(0..all.len())];
    let mut schedule = json!({
        "id": pick(&["a", "b"]),
        "timeZone": pick(&["UTC", "GMT"]),
        "missed": match api {
            "native" => pick(&["skip", "once", "all"]),
            "chronos" => "once",
            _ => "skip",
        },
    });
    if api == "metronome" || (api == "native" && pick(&["cron", "repeat"]) == "cron") {
        schedule["cron"] = json!(pick(&["* * * * *", "*/1 * * * *", "*/2 * * * *"]));
    } else {
        let (count, period) = (pick(&["", "1", "3"]), pick(&["PT1M", "PT60S", "PT30S"]));
        let start = iso_text((now / 60_000 - chance.random_range(0..3)) * 60_000);
        schedule["repeat"] = json!(format!("R{count}/{start}/{period}"));
    }
    schedule
}

/// The definitions that end all schedules, so that the cluster can come to rest.
pub(crate) fn last_edit(batch: &Batch) -> Vec<JobSpec> {
    let jobs =
        EDITED.iter().flat_map(|id| batch.job(id)).filter(|job| !job.spec.schedules.is_empty());
    jobs.map(|job| JobSpec { schedules: Vec::new(), ..JobSpec::clone(&job.spec) }).collect()
}
