//! What users of jobs were promised, judged only by which runs were stored and how they ended.
//!
//! The model doesn't read the framework's rounds. The graph of [`crate::job_users`] gives each job
//! between `start` and `end` one run for each success of `start`, in order, so the n-th runs of
//! these jobs belong together.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;

use super::Breach;
use crate::disk::Rows;

#[derive(Debug, Default)]
pub(crate) struct RunWatch {
    /// By job and run: whether it succeeded, once it has ended.
    runs: BTreeMap<String, BTreeMap<u64, Option<bool>>>,
    /// The jobs and times of scheduled runs.
    times: BTreeSet<(String, i64)>,
}

impl RunWatch {
    /// A transaction has written `keys` of `rows`.
    pub(crate) fn committed(&mut self, keys: &[String], rows: &Rows) -> Option<Breach> {
        let body =
            |key: &str| Some(serde_json::from_slice::<Value>(rows.0.get(key)?).ok()?[1].take());
        for run in keys.iter().filter(|key| key.starts_with("run:")).filter_map(|key| body(key)) {
            let definition = body(&format!("definition:{}", run["definition"]));
            let job = definition.expect("it is stored")["id"].as_str().expect("an id").to_owned();
            let (id, time) = run["id"].as_u64().zip(run["scheduled_at"].as_i64()).expect("numbers");
            let result = (run["state"] == "ended").then(|| run["result"] == "succeeded");
            let is_new = self.runs.entry(job.clone()).or_default().insert(id, result).is_none();
            let is_scheduled = run["trigger"] == "schedule" || run["trigger"] == "catch-up";
            if is_new && is_scheduled && !self.times.insert((job.clone(), time)) {
                return Some(("a scheduled time runs at most once", format!("{job} at {time}")));
            }
        }
        self.check_rounds()
    }

    fn check_rounds(&self) -> Option<Breach> {
        let results = |job| -> Vec<Option<bool>> {
            self.runs.get(job).into_iter().flat_map(BTreeMap::values).copied().collect()
        };
        let [start, quick, slow, end, cleanup] =
            ["start", "quick", "slow", "end", "cleanup"].map(results);
        let joined: Vec<bool> =
            quick.iter().zip(&slow).filter_map(|(a, b)| Some((*a)? & (*b)?)).collect();
        let complete = joined.iter().filter(|it| **it).count();
        let how = || format!("start {start:?}, quick {quick:?}, slow {slow:?}, end {end:?}");
        if end.len() != complete {
            return Some((
                "a dependent job runs once for each round in which its parents succeed",
                how(),
            ));
        }
        let failed_starts = start.iter().filter(|it| **it == Some(false)).count();
        let over = failed_starts + (joined.len() - complete) + end.iter().flatten().count();
        (cleanup.len() != over).then(|| {
            let how = format!("{} runs of cleanup after {}", cleanup.len(), how());
            ("a job that runs always follows each round once", how)
        })
    }
}
