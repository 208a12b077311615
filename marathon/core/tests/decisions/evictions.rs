//! Voluntary replacement of given instances, and disruption budgets.

use std::sync::Arc;
use std::time::Duration;

use meros_marathon_core::apps::{Budget, RunSpec, Share, UpgradeStrategy};
use meros_marathon_core::health::{self, CheckPort, HealthCheck, HealthCheckKind};
use meros_marathon_core::input::RootChange;
use meros_marathon_core::instances::{Goal, Instance};
use meros_marathon_core::reconciler::{Reason, Wait};
use meros_proto::labels;
use meros_proto::machine::Outputs;
use meros_proto::v1::TaskState;

use crate::readiness::ready_check;
use crate::revisions::{huge, paused, plain};
use crate::world::{World, id, task_of};

fn evict(world: &mut World, all: &[Arc<Instance>], reason: Reason) -> Result<(), Wait> {
    let mut out = Outputs::default();
    let mut replace =
        |it: &Arc<Instance>| world.marathon.replace_instance(world.now, &it.id, reason, &mut out);
    let result = all.iter().try_for_each(&mut replace);
    world.end_batch(out);
    result
}

fn with(instances: u32, min_health: f64, over: f64) -> RunSpec {
    let upgrade =
        UpgradeStrategy { minimum_health_capacity: min_health, maximum_over_capacity: over };
    RunSpec { upgrade, ..plain("/a", instances, 1) }
}

fn running(spec: RunSpec) -> (World, Vec<Arc<Instance>>) {
    let mut world = World::new(1, 3);
    world.deploy(&[spec]);
    let all = world.running("/a");
    (world, all)
}

/// Over two minutes, the fewest instances of `/a` that were up and the most tasks that it had.
fn extremes(world: &mut World) -> (usize, usize) {
    let (until, mut least, mut most) = (world.now.mono + Duration::from_secs(120), usize::MAX, 0);
    loop {
        let view = world.view();
        let up = view.instances_of(&id("/a")).filter(|it| it.counts() && health::is_up(it));
        least = least.min(up.count());
        most = most.max(world.master.tasks.values().filter(|it| it.is_live()).count());
        if !world.step(until) {
            return (least, most);
        }
    }
}

fn are_gone(world: &mut World, all: &[Arc<Instance>]) -> bool {
    all.iter().all(|it| !world.master.tasks.contains_key(&task_of(it)))
}

#[test]
fn evicted_instances_are_replaced_within_the_budget_and_the_over_capacity() {
    let max_unavailable = |count| Some(Budget::MaxUnavailable(Share::Count(count)));
    for (spec, least, most) in [
        (with(1, 1.0, 1.0), 1, 2),
        (with(4, 0.0, 0.5), 4, 6),
        (with(3, 1.0, 0.1), 3, 4),
        (with(1, 1.0, 0.0), 0, 1),
        (with(4, 1.0, 0.0), 3, 4),
        (with(4, 0.5, 0.0), 2, 4),
        (RunSpec { budget: max_unavailable(1), ..with(4, 0.0, 0.0) }, 3, 4),
        (RunSpec { readiness_checks: vec![ready_check()], ..with(2, 1.0, 1.0) }, 2, 4),
        (RunSpec { readiness_checks: vec![ready_check()], ..with(3, 1.0, 0.0) }, 2, 3),
    ] {
        let name = format!("{} {:?} {:?}", spec.instances, spec.upgrade, spec.budget);
        let (mut world, all) = running(spec);
        world.services.manners.sluggish = Duration::from_secs(5);
        evict(&mut world, &all, Reason::Drain).unwrap();
        assert_eq!(extremes(&mut world), (least, most), "{name}");
        assert!(are_gone(&mut world, &all), "{name}");
        assert_eq!(world.running("/a").len(), all.len(), "{name}");
        assert_eq!(world.master.launched.len(), 2 * all.len(), "{name}");
    }
}

#[test]
fn an_eviction_says_what_it_waits_for_and_goes_on_after_a_failover() {
    let spec = RunSpec { readiness_checks: vec![ready_check()], ..with(2, 1.0, 0.5) };
    let (mut world, all) = running(spec);
    let waits =
        |world: &mut World| Vec::from_iter(all.iter().map(|it| world.marathon.wait_of(&it.id)));
    assert_eq!(waits(&mut world), [None, None]);
    world.services.manners.unready = 1.0;
    evict(&mut world, &all, Reason::Drain).unwrap();
    assert_eq!(waits(&mut world), [Some(Wait::Room), Some(Wait::Turn)]);
    world.run_for(Duration::from_secs(10));
    world.restart();
    assert_eq!(waits(&mut world), [Some(Wait::Replacement), Some(Wait::Turn)]);
    world.services.manners.unready = 0.0;
    world.run_for(Duration::from_secs(120));
    assert_eq!(waits(&mut world), [None, None]);
    assert_eq!((are_gone(&mut world, &all), world.master.launched.len()), (true, 4));
}

#[test]
fn a_budget_without_room_keeps_an_instance_that_would_have_to_stop_first() {
    let budget = Some(Budget::MinAvailable(Share::Percent(100)));
    let (mut world, all) = running(RunSpec { budget, ..with(2, 0.0, 0.0) });
    evict(&mut world, &all[..1], Reason::Drain).unwrap();
    assert_eq!(extremes(&mut world), (2, 2));
    let wait = Wait::Budget { available: 1, required: 2 };
    assert_eq!(world.marathon.wait_of(&all[0].id), Some(wait));
}

#[test]
fn a_new_budget_restarts_nothing_and_applies_to_the_evictions_that_wait() {
    let with_budget = |least: u32| {
        let labels = [(labels::DISRUPTION_BUDGET.to_owned(), least.to_string())].into();
        let budget = Some(Budget::MinAvailable(Share::Count(least)));
        RunSpec { budget, labels, ..with(2, 0.0, 0.0) }
    };
    let (mut world, all) = running(with(2, 0.0, 0.0));
    world.deploy(&[with_budget(2)]);
    world.restart();
    evict(&mut world, &all[..1], Reason::Drain).unwrap();
    assert_eq!(extremes(&mut world), (2, 2));
    assert_eq!(world.master.launched.len(), 2);

    world.deploy(&[with_budget(1)]);
    world.run_for(Duration::from_secs(10));
    assert!(are_gone(&mut world, &all[..1]) && !are_gone(&mut world, &all[1..]));
    assert_eq!((world.running("/a").len(), world.master.launched.len()), (2, 3));
    assert_eq!(world.view().history_of(&id("/a")).len(), 1);
}

#[test]
fn an_app_without_over_capacity_that_is_scaled_down_and_up_does_not_run_twice() {
    let (mut world, all) = running(with(1, 0.0, 0.0));
    world.master.behaviour.sluggish = Duration::from_secs(20);
    for instances in [0, 1] {
        world.change(RootChange::ScaleApp { app: id("/a"), instances }, true).unwrap();
    }
    assert_eq!(extremes(&mut world).1, 1);
    assert!(are_gone(&mut world, &all) && world.running("/a").len() == 1);
}

#[test]
fn an_instance_stays_while_its_successors_without_checks_fail_at_once() {
    let (mut world, all) = running(with(1, 1.0, 1.0));
    evict(&mut world, &all, Reason::Drain).unwrap();
    let mut failed = 0;
    for _ in 0..30 {
        world.run_for(Duration::from_secs(1));
        for successor in world.running("/a").iter().filter(|it| it.id != all[0].id) {
            world.master.becomes(world.now, &task_of(successor), TaskState::TaskFailed, None);
            failed += 1;
        }
    }
    assert!(failed > 3 && world.take_kills().is_empty());
    world.run_for(Duration::from_secs(60));
    assert!(are_gone(&mut world, &all));
}

#[test]
fn an_instance_that_has_never_been_healthy_holds_up_no_drain_unless_it_was_taken_over() {
    for is_taken_over in [false, true] {
        let check = HealthCheck {
            kind: HealthCheckKind::Tcp { port: CheckPort::Index(0) },
            grace_period: Duration::from_secs(300),
            interval: Duration::from_secs(200),
            timeout: Duration::from_secs(1),
            max_consecutive_failures: 3,
            ipv6: false,
            delay: Duration::from_secs(200),
        };
        let mut world = World::new(1, 3);
        world.services.manners.sluggish = Duration::from_secs(1_000);
        world.run_for(Duration::from_secs(1));
        world.put(RunSpec { health_checks: vec![check], ..with(1, 1.0, 1.0) }).unwrap();
        world.run_for(Duration::from_secs(5));
        if is_taken_over {
            world.restart();
        }
        let all = world.running("/a");
        evict(&mut world, &all, Reason::Drain).unwrap();
        assert_eq!(world.take_kills().is_empty(), is_taken_over);
    }
}

#[test]
fn a_withdrawn_eviction_leaves_the_instance_and_a_failed_task_needs_none() {
    let (mut world, all) = running(with(2, 1.0, 1.0));
    world.master.behaviour.sluggish = Duration::from_secs(1_000_000);
    evict(&mut world, &all, Reason::Drain).unwrap();
    world.run_for(Duration::from_secs(5));
    let mut out = Outputs::default();
    world.marathon.keep_instance(world.now, &all[0].id, &mut out);
    world.end_batch(out);
    world.master.becomes(world.now, &task_of(&all[1]), TaskState::TaskFailed, None);
    world.run_for(Duration::from_secs(5));
    let view = world.view();
    let staying: Vec<_> = view.instances_of(&id("/a")).filter(|it| it.counts()).collect();
    assert!(staying.len() == 2 && staying.iter().all(|it| it.leaving.is_none()));
    assert_eq!(task_of(&world.only("/a")), task_of(&all[0]));
}

#[test]
fn preemption_stops_at_once_as_many_as_the_budget_allows() {
    let (mut world, all) = running(with(4, 0.5, 1.0));
    let mut out = Outputs::default();
    let answers = all.iter().map(|it| {
        world.marathon.may_stop_now(&it.id)?;
        world.marathon.replace_instance(world.now, &it.id, Reason::Preemption, &mut out)
    });
    let refused = Err(Wait::Budget { available: 1, required: 2 });
    assert_eq!(Vec::from_iter(answers), [Ok(()), Ok(()), refused.clone(), refused]);
    world.end_batch(out);
    assert_eq!(world.take_kills().len(), 2);
    assert_eq!(world.revisions("/a"), "1111");
}

#[test]
fn a_drain_during_a_pause_keeps_to_the_allowance() {
    let mut world = paused(3);
    let all = world.running("/a");
    evict(&mut world, &all, Reason::Drain).unwrap();
    assert_eq!(evict(&mut world, &all, Reason::Rebalance), Err(Wait::Update));
    let until = world.now.mono + Duration::from_secs(60);
    while world.step(until) {
        let view = world.view();
        let staying = || view.instances_of(&id("/a")).filter(|it| it.counts());
        assert!(staying().filter(|it| it.spec.env["CHANGE"] == "2").count() <= 1);
        assert!(staying().filter(|it| health::is_up(it)).count() >= 3);
    }
    assert_eq!((&*world.revisions("/a"), are_gone(&mut world, &all)), ("112", true));
}

#[test]
fn an_update_that_is_stuck_does_not_hold_up_a_drain() {
    let (mut world, all) = running(with(2, 1.0, 1.0));
    world.put(huge(plain("/a", 2, 2))).unwrap();
    evict(&mut world, &all, Reason::Drain).unwrap();
    assert_eq!(extremes(&mut world).0, 2);
    assert_eq!((&*world.revisions("/a"), are_gone(&mut world, &all)), ("11", true));
}

#[test]
fn an_instance_with_a_local_volume_stops_first_and_waits_for_its_agent() {
    let (mut world, _) = running(with(2, 1.0, 1.0));
    world.give_volumes("/a");
    let all = world.running("/a");
    assert_eq!(evict(&mut world, &all, Reason::Rebalance), Err(Wait::Bound));
    evict(&mut world, &all, Reason::Drain).unwrap();
    assert_eq!(extremes(&mut world), (1, 2));
    let view = world.view();
    let first = &view.instances[&id("/a")][&all[0].id];
    assert!(first.is_scheduled() && first.agent() == all[0].agent() && first.leaving.is_none());
    assert_eq!(world.with_data("/a").len(), 2);
}

#[test]
fn a_global_instance_leaves_its_agent_last() {
    let (mut world, all) = running(with(1, 1.0, 1.0));
    world.deploy(&[RunSpec { global: true, ..plain("/log", 1, 1) }]);
    let log = world.running("/log").into_iter().find(|it| it.agent() == all[0].agent()).unwrap();
    evict(&mut world, &[Arc::clone(&log), Arc::clone(&all[0])], Reason::Drain).unwrap();
    assert_eq!(world.marathon.wait_of(&log.id), Some(Wait::OtherTasks));
    world.run_until("it is told to stop", |view| {
        view.instances_of(&id("/log")).any(|it| it.id == log.id && it.goal != Goal::Running)
    });
    assert!(are_gone(&mut world, &all));
}
