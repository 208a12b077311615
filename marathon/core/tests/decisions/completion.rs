//! Apps whose instances are complete when their tasks exit with 0.

use std::time::Duration;

use meros_marathon_core::apps::RunSpec;
use meros_marathon_core::input::{Input, KillMode, KillTargets};
use meros_proto::caller::Caller;
use meros_proto::labels::RESTART;
use meros_proto::v1::TaskState;

use crate::world::{World, app, changed, id, task_of};

fn seed(instances: u32) -> RunSpec {
    let mut spec = app("/a", instances);
    spec.labels.insert(RESTART.into(), "on-failure".into());
    spec
}

fn end(world: &mut World, state: TaskState) {
    let (task, now) = (task_of(&world.only("/a")), world.now);
    world.master.becomes(now, &task, state, None);
    world.run_for(Duration::from_secs(60));
}

/// How many instances run, and how many are complete.
fn counts(world: &mut World) -> (usize, usize) {
    let complete = world.view().instances_of(&id("/a")).filter(|it| it.is_complete).count();
    (world.running("/a").len(), complete)
}

#[test]
fn only_a_task_that_succeeds_under_the_label_is_not_replaced() {
    for (spec, state, wanted) in [
        (seed(1), TaskState::TaskFinished, (0, 1)),
        (seed(1), TaskState::TaskFailed, (1, 0)),
        (seed(1), TaskState::TaskKilled, (1, 0)),
        (seed(1), TaskState::TaskGone, (1, 0)),
        (app("/a", 1), TaskState::TaskFinished, (1, 0)),
    ] {
        let mut world = World::new(1, 2);
        world.put(spec).unwrap();
        world.run_until_deployed();
        end(&mut world, state);
        assert_eq!(counts(&mut world), wanted, "{state:?}");
    }
}

/// Docker's tasks end as finished if they exit with 0 after a kill.
#[test]
fn a_task_that_succeeds_because_it_is_killed_is_replaced() {
    for is_ours in [true, false] {
        let mut world = World::new(1, 2);
        world.put(seed(1)).unwrap();
        world.run_until_deployed();
        let (task, now) = (task_of(&world.only("/a")), world.now);
        world.master.behaviour.lost_kills = 1.0;
        if is_ours {
            let (caller, mode) = (Caller::default(), KillMode::Relaunch);
            let targets = KillTargets::App { app: id("/a"), host: None };
            world.ask(|reply| Input::Kill { caller, reply, targets, mode });
        } else {
            world.master.becomes(now, &task, TaskState::TaskKilling, None);
        }
        world.run_for(Duration::from_secs(1));
        let now = world.now;
        world.master.becomes(now, &task, TaskState::TaskFinished, None);
        world.run_for(Duration::from_secs(60));
        assert_eq!(counts(&mut world), (1, 0), "{is_ours}");
    }
}

#[test]
fn a_complete_instance_outlasts_a_failover_and_scaling_and_runs_again_after_a_change() {
    let mut world = World::new(1, 2);
    world.put(seed(1)).unwrap();
    world.run_until_deployed();
    end(&mut world, TaskState::TaskFinished);
    world.restart();
    world.run_for(Duration::from_secs(60));
    assert_eq!(counts(&mut world), (0, 1));

    for (spec, wanted) in
        [(seed(1), (0, 1)), (seed(2), (1, 1)), (changed(seed(1), 1), (1, 0)), (seed(0), (0, 0))]
    {
        world.put(spec).unwrap();
        world.run_until_deployed();
        assert_eq!(counts(&mut world), wanted);
    }
}

#[test]
fn a_deployment_ends_when_its_task_succeeds_before_it_was_seen_running() {
    let mut world = World::new(1, 1);
    world.put(seed(1)).unwrap();
    world.run_until("a launch", |view| view.instances_of(&id("/a")).any(|it| it.task.is_some()));
    let (task, now) = (task_of(world.view().instances_of(&id("/a")).next().unwrap()), world.now);
    world.master.becomes(now, &task, TaskState::TaskFinished, None);
    world.run_until_deployed();
    assert_eq!(counts(&mut world), (0, 1));
}
