//! Runs that wait for other runs, orders for single indexes, and the sums of use.

use meros_batch_core::run::{RunId, RunResult};
use meros_proto::v1::TaskState;
use serde_json::{Value, json};

use crate::world::World;

fn start_after(world: &mut World, run: RunId, on: &str) -> RunId {
    let parameters = serde_json::from_value(json!({"after": [{"run": run, "on": on}]})).unwrap();
    let (run, _) = world.batch.start_run("a", parameters).unwrap();
    world.pass(1);
    run
}

fn result(world: &World, run: RunId) -> Option<RunResult> {
    world.batch.run(run).unwrap().info.result
}

#[test]
fn a_run_waits_for_another_through_a_failover_and_is_stopped_if_that_ends_otherwise() {
    let mut world = World::with(&[json!({})]);
    let first = world.start("a");
    let [on_success, on_failure] =
        ["success", "failure"].map(|on| start_after(&mut world, first, on));
    let last = start_after(&mut world, on_success, "end");
    world.restart();
    world.pass(5);
    assert_eq!(world.running().len(), 1);
    world.exit_all(1);
    world.pass(2);
    assert_eq!(result(&world, on_success), Some(RunResult::Stopped));
    world.exit_all(0);
    assert_eq!([on_failure, last].map(|it| result(&world, it)), [Some(RunResult::Succeeded); 2]);
    assert_eq!(world.launched.len(), 3);
}

#[test]
fn one_index_is_stopped_or_repeated_alone() {
    let mut world = World::with(&[json!({"completions": 6})]);
    let run = world.start("a");
    world.batch.stop_index(run, 5).unwrap();
    world.batch.requeue(run, Some(0)).unwrap();
    world.pass(2);
    world.restart();
    (0..4).for_each(|_| world.exit_all(0));
    let info = &world.batch.run(run).unwrap().info;
    assert!(info.ended_at.is_some());
    assert_eq!((info.succeeded, world.launched.len()), (5, 6));
}

#[test]
fn use_is_summed_once_whatever_fails_over() {
    let mut world = World::with(&[json!({"task": {"cmd": "work", "cpus": 2, "mem": 512}})]);
    world.start("a");
    world.pass(50);
    world.restart();
    world.pass(49);
    world.exit_all(0);
    world.restart();
    world.pass(5);
    let [line] = &Vec::from_iter(world.batch.usage().lines())[..] else { panic!("not one line") };
    assert_eq!((&*line.account.month, &*line.account.namespace), ("2030-01", "default"));
    assert!((line.amounts.cpu_seconds - 200.0).abs() < 2.0, "{line:?}");
    assert!((line.amounts.memory_gib_seconds - 50.0).abs() < 1.0, "{line:?}");
}

/// A single server loses the framework together with the task.
#[test]
fn an_attempt_that_is_lost_with_its_host_stays_in_the_sums() {
    for state in [TaskState::TaskGone, TaskState::TaskUnknown, TaskState::TaskDropped] {
        let mut world = World::with(&[json!({"task": {"cmd": "work", "cpus": 2}})]);
        world.start("a");
        world.pass(50);
        let task = world.running()[0].clone();
        world.restart();
        world.report(&task, state, "the host has restarted");
        world.pass(1);
        world.restart();
        let seconds: f64 = world.batch.usage().lines().map(|line| line.amounts.cpu_seconds).sum();
        assert!((100.0..106.0).contains(&seconds), "{state:?}: {seconds}");
    }
}

/// The sample has a gang that waits, a run that waits for that, and the use of an ended one.
#[test]
fn runs_and_sums_of_format_4_are_read() {
    let sample = include_str!("../../../../../tests/formats/0.4.0/batch-rows-4.json");
    let rows: serde_json::Map<String, Value> = serde_json::from_str(sample).unwrap();
    let mut world = World::with(&[]);
    world.rows = rows.into_iter().map(|(key, row)| (key, row.to_string().into())).collect();
    world.restart();
    world.pass(5);
    assert_eq!(world.runs("wide")[0].spec.gang.as_ref().unwrap().same.as_deref(), Some("rack"));
    assert_eq!(world.runs("a")[1].parameters.after[0].run, world.runs("wide")[0].id);
    assert_eq!((world.batch.usage().lines().count(), world.launched.len()), (1, 0));
}
