//! The jobs of the simulation, and what must have become of them whatever the faults were.

use meros_batch_core::calendar::iso_text;
use meros_batch_core::run::{AttemptState, Run, RunResult};
use meros_batch_core::spec::JobSpec;
use meros_batch_core::{Batch, Millis};
use serde_json::json;

use super::tasks::TaskWatch;
use crate::job_users::EDITED;

const SLOTS: i64 = 6;
const PERIOD: Millis = 40_000;

/// An array on a schedule with a child, and a job after two parents, one of which uses up its retries.
pub(crate) fn definitions(now: Millis) -> Vec<JobSpec> {
    let schedule = |count, delay| json!([{"repeat": format!("R{count}/{}/PT{}S", iso_text(now + delay), PERIOD / 1_000), "missed": "all"}]);
    let (work, retry) = (
        json!({"cmd": "run 9000 0", "mem": 8}),
        json!({"limit": 99, "delaySeconds": 1, "factor": 1}),
    );
    serde_json::from_value(json!([
        {"id": "array", "task": work, "retry": retry, "schedules": schedule(SLOTS, 10_000),
            "completions": 3, "parallelism": 2, "overlap": "queue", "unreachableSeconds": 20},
        {"id": "child", "task": work, "retry": retry, "after": {"jobs": ["array"]}},
        {"id": "early", "task": work, "retry": retry, "schedules": schedule(1, 5_000)},
        {"id": "failing", "task": {"cmd": "run 2000 3", "mem": 8}, "schedules": schedule(1, 20_000),
            "retry": {"limit": 2, "delaySeconds": 5}},
        {"id": "join", "task": work, "retry": retry, "after": {"jobs": ["early", "failing"], "on": "either"}},
])).expect("they have the fields of jobs")
}

/// The first difference from the expected end.
pub(crate) fn find_difference(batch: &Batch, truth: &TaskWatch) -> Option<String> {
    let Some(framework) = batch.framework() else {
        return Some("the jobs have no framework".into());
    };
    let mut real = truth.results_of(framework);
    for job in EDITED.iter().chain(&crate::volumes::JOBS).flat_map(|id| batch.job(id)) {
        let id = &job.spec.id;
        if !job.active.is_empty() || !job.spec.schedules.is_empty() {
            return Some(format!("{id} has a schedule, or the runs {:?}", job.active));
        }
        real.retain(|task, _| !task.as_str().split(['.', ':', '_']).any(|part| part == id));
    }
    for (id, count) in
        [("array", SLOTS), ("child", SLOTS), ("early", 1), ("failing", 1), ("join", 1)]
    {
        let Ok(job) = batch.job(id) else { return Some(format!("{id} is lost")) };
        let mut runs: Vec<&Run> = job.history.iter().flat_map(|run| batch.run(*run)).collect();
        // In the order of their creation. The history is in that of their ends, by a clock that jumps.
        runs.sort_by_key(|run| run.info.id);
        if runs.len() as i64 != count || !job.active.is_empty() {
            let active: Vec<_> = job
                .active
                .iter()
                .flat_map(|run| batch.run(*run))
                .map(|run| (batch.why_waiting(run), run.attempts()))
                .collect();
            return Some(format!("{id} has {} finished runs, and {active:?}", runs.len()));
        }
        for (run, slot) in runs.iter().zip(0..) {
            let attempts = run.attempts();
            let count = |state| attempts.iter().filter(|it| it.state == state).count() as u32;
            let is_right = match id {
                "failing" => {
                    run.info.result == Some(RunResult::Failed) && count(AttemptState::Failed) == 3
                }
                "array"
                    if run.info.scheduled_at
                        != job.state.timetable.cursor(&job.spec.schedules[0])?.added
                            + 10_000
                            + slot * PERIOD =>
                {
                    false
                }
                _ => {
                    run.info.result == Some(RunResult::Succeeded)
                        && count(AttemptState::Succeeded) == run.info.completions()
                }
            };
            if !is_right {
                return Some(format!("unexpected run of {id}: {run:?}"));
            }
            for attempt in attempts {
                let task = run.info.task_id(attempt);
                let (has_finished, was_given_up) = real.remove(&task).unwrap_or_default();
                // Work is repeated only if the master had lost its agent.
                let is_excused = attempt.state == AttemptState::Lost && was_given_up;
                if has_finished != (attempt.state == AttemptState::Succeeded) && !is_excused {
                    return Some(format!("{task} finished: {has_finished}, but {attempt:?}"));
                }
            }
        }
    }
    real.keys().next().map(|task| format!("{task} ran without a record"))
}
