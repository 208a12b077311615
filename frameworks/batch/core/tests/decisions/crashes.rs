//! Leaders that crash at any point lose and repeat nothing.

use std::collections::BTreeSet;

use meros_batch_core::run::{Parameters, RunResult};
use meros_proto::v1::TaskState;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};
use serde_json::json;

use crate::world::{Crash, START, World};

const CRASHES: [Crash; 3] = [Crash::BeforeCommit, Crash::BeforeEffects, Crash::AfterEffects];

/// Covers the crash points of Chronos and Metronome: due, launched, running, waiting for a retry,
/// ended, between two parents, with a queued child.
#[test]
fn a_crash_in_any_round_of_a_pipeline_changes_no_result() {
    for (at, crash) in (0..40).flat_map(|at| CRASHES.map(|crash| (at, crash))) {
        let once = json!([{"repeat": "R1/2030-01-01T00:00:01Z/P1D"}]);
        let mut world = World::with(&[
            json!({"id": "a", "schedules": once, "successExitCodes": [3]}),
            json!({"id": "b", "schedules": once, "retry": {"limit": 1, "delaySeconds": 1}}),
            json!({"id": "c", "after": {"jobs": ["a", "b"]}}),
        ]);
        let mut seen = BTreeSet::from(*b"c");
        for round in 0..100 {
            for task in world.running().into_iter().filter(|_| round % 4 == 0) {
                world.exit(&task, if seen.insert(task.as_str().as_bytes()[0]) { 3 } else { 0 });
            }
            world.now += 200;
            world.round((round == at).then_some(crash));
        }
        let names: String = world.launched.iter().map(|task| task.name()).collect();
        assert_eq!(names, "abbc", "{crash:?} in round {at}");
        for job in ["a", "b", "c"] {
            let results: Vec<_> = world.runs(job).iter().map(|run| run.result).collect();
            assert_eq!(results, [Some(RunResult::Succeeded)], "{job}: {crash:?} in round {at}");
        }
    }
}

#[test]
fn with_random_crashes_each_index_of_each_slot_succeeds_once() {
    for seed in 0..30 {
        let mut rng = StdRng::seed_from_u64(seed);
        let retry = json!({"limit": 99, "delaySeconds": 1, "factor": 1});
        let schedules = json!([{"repeat": "R/2030-01-01T00:00:10Z/PT20S", "missed": "all"}]);
        let mut world = World::with(&[
            json!({"schedules": schedules, "overlap": "queue", "completions": 3, "parallelism": 2, "retry": retry}),
            json!({"id": "b", "after": {"jobs": ["a"]}, "retry": retry}),
        ]);
        let mut successes = 0;
        while world.now < START + 200_000 {
            let running = world.running();
            assert!(
                running.iter().filter(|task| task.as_str().starts_with("a.")).count() <= 2,
                "seed {seed}"
            );
            if let Some(task) = running.choose(&mut rng) {
                match rng.random_range(0..8) {
                    0 => world.exit(task, 1),
                    1 => world.report(task, TaskState::TaskGone, ""),
                    2..5 => {}
                    _ => {
                        world.exit(task, 0);
                        successes += 1;
                    }
                }
            }
            let crash = CRASHES.get(rng.random_range(0..40)).copied();
            world.round(crash);
            world.now += if crash.is_some() && rng.random_ratio(1, 20) { 70_000 } else { 300 };
        }
        world.round(None);
        let slots: Vec<_> = (START + 10_000..=world.now).step_by(20_000).collect();
        world.put(json!({})).unwrap();
        for _ in 0..60 {
            successes += world.running().len();
            world.exit_all(0);
        }
        assert_eq!(
            world.runs("a").iter().map(|run| run.scheduled_at).collect::<Vec<_>>(),
            slots,
            "seed {seed}"
        );
        assert_eq!(
            world.batch.job("b").unwrap().state.successes,
            slots.len() as u64,
            "seed {seed}"
        );
        assert_eq!(successes, slots.len() * 4, "seed {seed}");
    }
}

#[test]
fn after_any_requests_the_rows_hold_the_whole_state_and_deletion_leaves_nothing() {
    for seed in 0..40 {
        let (mut rng, mut world) = (StdRng::seed_from_u64(seed), World::with(&[]));
        for step in 0..300 {
            random_change(&mut world, &mut rng);
            world.now += rng.random_range(0..1_500);
            world.round(CRASHES.get(rng.random_range(0..60)).copied());
            if step % 10 == 0 {
                assert_all_is_stored(&world, seed);
            }
        }
        for job in ["b", "a", "b"] {
            let _ = world.batch.delete_job(job, true);
        }
        world.pass(60);
        // The sums of use outlast their jobs.
        world.rows.remove("usage:2030-01:default:");
        assert_eq!(world.rows.keys().collect::<Vec<_>>(), ["framework", "last-run"], "seed {seed}");
        assert_eq!(world.running(), [], "seed {seed}");
    }
}

/// Many of them are refused.
fn random_change(world: &mut World, rng: &mut StdRng) {
    let job = *["a", "b"].choose(rng).unwrap();
    let schedule = json!({"repeat": "R3//PT7S", "startWithinSeconds": 3});
    match (rng.random_range(0..20), world.running().choose(rng)) {
        (0..2, _) => drop(world.put(json!({
            "id": job,
            "overlap": (["allow", "forbid", "replace", "queue"].choose(rng)),
            "after": {"jobs": ([&[][..], &[], &["a"], &["b"]].choose(rng)), "on": "either"},
            "schedules": vec![schedule; rng.random_range(0..2)],
            "completions": ([1, 1, 2, 3].choose(rng)),
            "everyAgent": rng.random_ratio(1, 3),
            "task": {"cmd": "work", "cpus": 1, "reportWithinSeconds": ([None, None, Some(3)].choose(rng))},
            "suspendAfterFailures": 3,
            "maxFailedIndexes": rng.random_range(0..2),
            "historyLimit": rng.random_range(1..3),
            "retry": {"limit": rng.random_range(0..2), "delaySeconds": 2},
            "unreachableSeconds": 5,
            "deleteAfterSeconds": 5,
        }))),
        (2, _) => drop(world.batch.delete_job(job, rng.random_ratio(1, 3))),
        (3, _) => drop(world.batch.suspend_job(job, rng.random_ratio(1, 3))),
        (4, _) => {
            let first = world.batch.job(job).ok().and_then(|job| job.active.first().copied());
            world.batch.stop_run(first.unwrap_or_default());
        }
        (5..8, _) => drop(world.batch.start_run(job, Parameters::default())),
        (8, Some(task)) => world.report(task, TaskState::TaskUnreachable, ""),
        (9, _) => world.listed = ["agent", "b", "c"][..rng.random_range(0..4)].to_vec(), (_, Some(task)) => world.exit(task, rng.random_range(0..2)),
        _ => {}
    }
}

fn assert_all_is_stored(world: &World, seed: u64) {
    let recovered = world.recovered();
    assert_eq!(recovered.jobs_after("").count(), world.batch.jobs_after("").count(), "seed {seed}");
    for (job, stored) in world.batch.jobs_after("").zip(recovered.jobs_after("")) {
        assert_eq!(
            (&job.spec, &job.state, &job.active),
            (&stored.spec, &stored.state, &stored.active),
            "seed {seed}"
        );
        for id in job.active.iter().chain(&job.history) {
            let (run, stored) = (world.batch.run(*id).unwrap(), recovered.run(*id).unwrap());
            assert_eq!(
                (&run.info, run.attempts()),
                (&stored.info, stored.attempts()),
                "seed {seed}"
            );
        }
    }
}
