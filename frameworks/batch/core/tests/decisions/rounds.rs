//! Dependent jobs combine the results of one round.

use meros_batch_core::run::RunId;
use serde_json::{Value, json};

use crate::world::World;

fn after(id: &str, parents: &[&str]) -> Value {
    json!({"id": id, "task": {"cmd": "x", "cpus": 0.1}, "after": {"jobs": parents}})
}

fn with(mut job: Value, key: &str, value: &str) -> Value {
    job["after"][key] = json!(value);
    job
}

/// `slow` and `quick` run after `start`, `end` after both, and `cleanup` after `end`.
fn diamond(api: &str, more: &[Value]) -> World {
    let mut end = after("end", &["slow", "quick"]);
    end["api"] = json!(api);
    let jobs = [after("start", &[]), after("slow", &["start"]), after("quick", &["start"]), end];
    World::with(&[&jobs[..], more].concat())
}

fn cleanup(parents: &[&str]) -> Value {
    with(after("cleanup", parents), "on", "always")
}

fn active(world: &World, job: &str) -> Vec<RunId> {
    world.batch.job(job).unwrap().active.iter().copied().collect()
}

/// Ends the `nth` of a job's active runs, and lets another leader take over.
fn end_nth(world: &mut World, job: &str, nth: usize, code: i32) {
    let run = world.batch.run(active(world, job)[nth]).unwrap();
    let task = run.info.task_id(run.attempts()[0]);
    world.exit(&task, code);
    world.pass(1);
    world.restart();
    world.pass(1);
}

fn end(world: &mut World, job: &str, code: i32) {
    end_nth(world, job, 0, code);
}

fn run(world: &mut World, job: &str, code: i32) {
    world.start(job);
    end(world, job, code);
}

fn count(world: &World, job: &str) -> usize {
    world.runs(job).len()
}

#[test]
fn one_failure_does_not_put_later_rounds_out_of_step_except_in_chronos() {
    for api in ["native", "metronome", "chronos"] {
        let (mut world, mut counts) = (diamond(api, &[]), Vec::new());
        for code in [1, 0, 0] {
            run(&mut world, "start", 0);
            for (job, code) in [("quick", code), ("slow", 0)] {
                end(&mut world, job, code);
                counts.push(count(&world, "end"));
            }
            active(&world, "end").into_iter().for_each(|run| world.batch.stop_run(run));
        }
        let expected = if api == "chronos" { [0, 0, 1, 1, 2, 2] } else { [0, 0, 0, 1, 1, 2] };
        assert_eq!(counts, expected, "{api}");
    }
}

#[test]
fn rounds_that_overlap_each_get_their_run() {
    let mut world = diamond("native", &[]);
    for code in [0, 1, 0] {
        run(&mut world, "start", 0);
        end(&mut world, "quick", code);
    }
    // Those of the third round, the second and the first.
    for (nth, runs) in [(2, 1), (1, 1), (0, 2)] {
        end_nth(&mut world, "slow", nth, 0);
        assert_eq!(count(&world, "end"), runs);
    }
}

#[test]
fn a_longer_branch_does_not_lend_its_last_result_to_the_next_round() {
    let jobs = [after("a", &[]), after("b", &["a"]), after("c", &["b"]), after("d", &["a"])];
    let mut world = World::with(&[&jobs[..], &[after("end", &["c", "d"])]].concat());
    for (code, runs) in [(1, 0), (0, 1)] {
        run(&mut world, "a", 0);
        end(&mut world, "d", code);
        assert_eq!(count(&world, "end"), 0);
        end(&mut world, "b", 0);
        end(&mut world, "c", 0);
        assert_eq!(count(&world, "end"), runs);
    }
}

#[test]
fn running_a_failed_job_again_completes_the_latest_round() {
    let mut world = diamond("native", &[]);
    run(&mut world, "start", 0);
    end(&mut world, "quick", 1);
    end(&mut world, "slow", 0);
    for runs in [1, 1] {
        run(&mut world, "quick", 0);
        assert_eq!(count(&world, "end"), runs);
    }
    // The second success belongs to the first round too.
    world.batch.suspend_job("quick", true).unwrap();
    run(&mut world, "start", 0);
    end(&mut world, "slow", 0);
    assert_eq!(count(&world, "end"), 1);
}

#[test]
fn of_unrelated_parents_a_success_counts_until_its_job_is_triggered_again() {
    // With a second child, the runs of `a` begin rounds.
    let jobs = [after("a", &[]), after("b", &[]), after("c", &["a", "b"]), after("d", &["a"])];
    for jobs in [&jobs[..3], &jobs] {
        let mut world = World::with(jobs);
        run(&mut world, "a", 0);
        world.start("a");
        run(&mut world, "b", 0);
        assert_eq!(count(&world, "c"), 0);
        end(&mut world, "a", 0);
        assert_eq!(count(&world, "c"), 1);
    }
}

#[test]
fn a_job_that_needs_any_parent_runs_once_in_a_round() {
    let mut world = diamond("native", &[with(after("first", &["slow", "quick"]), "need", "any")]);
    for (codes, runs) in [([0, 0], [1, 1]), ([1, 0], [1, 2]), ([1, 1], [2, 2])] {
        run(&mut world, "start", 0);
        for ((job, code), runs) in ["quick", "slow"].into_iter().zip(codes).zip(runs) {
            end(&mut world, job, code);
            assert_eq!(count(&world, "first"), runs, "{codes:?}");
        }
    }
}

#[test]
fn a_job_that_runs_always_follows_each_round_once_it_is_over() {
    let mut world = diamond("native", &[cleanup(&["end"])]);
    run(&mut world, "start", 1);
    assert_eq!((count(&world, "slow"), count(&world, "cleanup")), (0, 1));

    run(&mut world, "start", 0);
    end(&mut world, "quick", 1);
    assert_eq!(count(&world, "cleanup"), 1, "slow still runs");
    end(&mut world, "slow", 0);
    assert_eq!((count(&world, "end"), count(&world, "cleanup")), (0, 2));
    let skipped = world.batch.job("end").unwrap().state.last_skipped.clone();
    assert_eq!(skipped.unwrap().1, "'quick' failed");

    run(&mut world, "start", 0);
    end(&mut world, "quick", 0);
    world.batch.stop_run(active(&world, "slow")[0]);
    world.pass(1);
    assert_eq!(count(&world, "cleanup"), 3);

    for (is_suspended, runs) in [(false, 4), (true, 5)] {
        world.batch.suspend_job("end", is_suspended).unwrap();
        run(&mut world, "start", 0);
        ["quick", "slow"].into_iter().for_each(|job| end(&mut world, job, 0));
        if !is_suspended {
            end(&mut world, "end", 0);
        }
        assert_eq!(count(&world, "cleanup"), runs);
    }
}

#[test]
fn a_failure_reaches_the_end_of_a_long_chain() {
    let name = |n: usize| format!("j{n}");
    let mut jobs = vec![after("j0", &[])];
    jobs.extend((1..3_000).map(|n| after(&name(n), &[&name(n - 1)])));
    jobs.push(cleanup(&["j2999"]));
    let mut world = World::with(&jobs);
    world.start("j0");
    world.exit_all(1);
    assert_eq!((count(&world, "j1"), count(&world, "cleanup")), (0, 1));
}

#[test]
fn rounds_that_failed_leave_nothing_behind() {
    let (mut world, mut sizes) = (diamond("native", &[]), Vec::new());
    for _ in 0..9 {
        run(&mut world, "start", 0);
        end(&mut world, "quick", 1);
        end(&mut world, "slow", 0);
        sizes.push(world.rows["state:end"].len());
    }
    assert!(sizes[8] <= sizes[0] + 9, "{sizes:?}");
}
