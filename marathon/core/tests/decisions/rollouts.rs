//! The pace of rollouts, their state after a restart, and global apps.

use std::time::Duration;

use meros_marathon_core::apps::{Rollout, RunSpec, Share};
use meros_marathon_core::input::Input;
use meros_proto::v1::TaskState;

use crate::world::{World, app, task_of};

/// Four instances, and the start of their update.
fn updating(rollout: Rollout) -> World {
    let mut world = World::new(1, 3);
    world.put(app("/a", 4)).unwrap();
    world.run_until_deployed();
    world.put(RunSpec { rollout: Some(rollout), ..app("/a", 4) }).unwrap();
    world
}

/// The running instances after `seconds`: old and new.
fn after(world: &mut World, seconds: u64) -> (usize, usize) {
    world.run_for(Duration::from_secs(seconds));
    let all = world.running("/a");
    let new = all.iter().filter(|it| it.spec.rollout.is_some()).count();
    (all.len() - new, new)
}

#[test]
fn no_more_than_the_parallelism_are_replaced_within_one_delay() {
    let mut world = updating(Rollout {
        parallelism: Some(1),
        delay: Duration::from_secs(60),
        ..Rollout::default()
    });
    assert_eq!(
        [30, 60, 60, 60, 60].map(|seconds| after(&mut world, seconds)),
        [(4, 1), (3, 2), (2, 3), (1, 4), (0, 4)]
    );
}

#[test]
fn pauses_and_approvals_survive_a_restart_and_failures_do_not_advance_a_canary() {
    let mut world = updating(Rollout {
        steps: vec![Share::Count(1), Share::Percent(50)],
        ..Rollout::default()
    });
    for expected in [(3, 1), (2, 2)] {
        assert_eq!(after(&mut world, 60), expected);
        world.restart();
        let old = world.running("/a").into_iter().find(|it| it.spec.rollout.is_none()).unwrap();
        world.master.becomes(world.now, &task_of(&old), TaskState::TaskFailed, None);
        assert_eq!(after(&mut world, 60), expected);
        let id = world.view().deployments[0].plan.id.clone();
        world.ask(|reply| Input::ResumeDeployment { reply, id });
        world.restart();
    }
    assert_eq!(after(&mut world, 60), (0, 4));
}

#[test]
fn a_global_app_follows_new_agents_and_its_joint_failure_counts_once() {
    let mut world = World::new(1, 20);
    world.master.set_reachable(0, false);
    let mut spec = RunSpec { global: true, ..app("/a", 1) };
    spec.backoff.factor = 2.0;
    world.put(spec).unwrap();
    assert_eq!(after(&mut world, 30).0, 19);
    world.master.set_reachable(0, true);
    assert_eq!(after(&mut world, 5).0, 20);
    for instance in world.running("/a") {
        world.master.becomes(world.now, &task_of(&instance), TaskState::TaskFailed, None);
    }
    assert_eq!((after(&mut world, 4).0, world.master.launched.len()), (20, 40));
}
