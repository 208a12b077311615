//! The pace of rollouts, their state after a restart, and global apps.

use std::time::Duration;

use meros_marathon_core::apps::{Rollback, Rollout, RunSpec, Share, UpgradeStrategy};
use meros_marathon_core::input::{Expect, Input, PutApp, RootChange};
use meros_proto::caller::Caller;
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
fn a_rollback_has_its_own_pace_and_order() {
    let rollback = Rollback {
        rollout: Rollout {
            parallelism: Some(2),
            delay: Duration::from_secs(60),
            ..Rollout::default()
        },
        upgrade: Some(UpgradeStrategy { minimum_health_capacity: 0.0, maximum_over_capacity: 0.0 }),
    };
    let mut world = updating(Rollout { rollback: Some(rollback.into()), ..Rollout::default() });
    assert_eq!(after(&mut world, 30), (0, 4), "an update doesn't follow them");
    let spec = world.running("/a")[0].spec.clone();
    world.put(app("/a", 4)).unwrap();
    world.run_until_deployed();
    world.change(RootChange::RestoreApp(PutApp { spec, expect: Expect::Any }), false).unwrap();
    assert_eq!([30, 60].map(|seconds| after(&mut world, seconds)), [(2, 2), (0, 4)]);
    world.run_until_deployed();

    let canaries = Rollout { steps: vec![Share::Count(3)], ..Rollout::default() };
    world.put(RunSpec { rollout: Some(canaries), ..app("/a", 4) }).unwrap();
    world.run_for(Duration::from_secs(30));
    let id = world.view().deployments[0].plan.id.clone();
    world.ask(|reply| Input::CancelDeployment {
        caller: Caller::default(),
        reply,
        id,
        force: false,
    });
    let restored = [30, 60].map(|seconds| {
        world.run_for(Duration::from_secs(seconds));
        let all = world.running("/a").into_iter();
        all.filter(|it| it.spec.rollout.as_ref().is_some_and(|it| it.rollback.is_some())).count()
    });
    assert_eq!(restored, [3, 4]);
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
