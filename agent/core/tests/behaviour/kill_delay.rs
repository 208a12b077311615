//! The time between TASK_KILLING and SIGTERM, and containers that outlive SIGKILL.

use std::time::Duration;

use meros_agent_core::exit::Exit;
use meros_agent_core::input::{ContainerEvent, Found, FromMaster};
use meros_agent_core::task::TaskKey;
use meros_agent_core::{Effect, Input};
use meros_proto::ids::{ContainerId, TaskId};
use meros_proto::resources::ReservationFormat;
use meros_proto::v1;
use meros_proto::v1::TaskState::{TaskError, TaskKilling};
use meros_proto::v1::framework_info::capability::Type::TaskKillingState;

use crate::bench::{BOOT, Bench, SECOND, framework, resources, task};
use crate::executor::default;

fn server() -> v1::TaskInfo {
    v1::TaskInfo {
        resources: resources("ports:[80-80]").to_protos(ReservationFormat::Refined),
        ..task("t")
    }
}

fn with_delay(task: v1::TaskInfo, delay: &str) -> v1::TaskInfo {
    with_label(task, "MEROS_KILL_DELAY", delay)
}

fn with_label(task: v1::TaskInfo, key: &str, value: &str) -> v1::TaskInfo {
    let label = v1::Label { key: Some(key.into()), value: Some(value.into()) };
    v1::TaskInfo { labels: Some(v1::Labels { labels: vec![label] }), ..task }
}

/// The second and the grace of each SIGTERM in the next ten seconds.
fn signals(bench: &mut Bench) -> Vec<(u32, u64)> {
    let mut signals = Vec::new();
    for second in 0..10 {
        signals.extend(bench.kills().iter().map(|grace| (second, grace.as_secs())));
        bench.pass(SECOND);
    }
    signals
}

#[test]
fn sigterm_follows_task_killing_after_the_delay_and_keeps_the_whole_grace() {
    for (task, delay) in [
        (task("t"), 0),
        (server(), 1),
        (with_delay(server(), "0s"), 0),
        (with_delay(task("t"), "5s"), 5),
    ] {
        let mut bench = Bench::registered();
        let key = bench.run_for(framework(&[TaskKillingState]), task);
        let container = bench.launched();
        bench.start(&container);
        bench.acknowledge_all();
        bench.kill(&key, None);
        bench.kill(&key, None);
        assert_eq!(bench.states(), [TaskKilling]);
        assert_eq!(signals(&mut bench), [(delay, 3)]);
    }
}

#[test]
fn a_kill_without_grace_ends_the_delay() {
    let mut bench = Bench::registered();
    let (key, _) = bench.started(server());
    bench.kill(&key, None);
    bench.kill(&key, Some(Duration::ZERO));
    assert_eq!(signals(&mut bench), [(0, 0)]);
}

#[test]
fn draining_shortens_the_delay_before_the_grace() {
    for (most, expected) in [(None, (5, 3)), (Some(4), (1, 3)), (Some(2), (0, 2))] {
        let mut bench = Bench::registered();
        bench.started(with_delay(server(), "5s"));
        bench.hear(FromMaster::Drain { max_grace: most.map(Duration::from_secs), for_good: false });
        assert_eq!(signals(&mut bench), [expected]);
    }
}

#[test]
fn an_agent_that_restarts_during_the_delay_sends_sigterm_at_once() {
    let mut bench = Bench::registered();
    let (key, container) = bench.started(server());
    bench.kill(&key, None);
    let mut bench = Bench::recovered(bench.log, vec![(container, Found::Running { pid: 42 })]);
    assert_eq!(signals(&mut bench), [(0, 4)]);
}

#[test]
fn a_task_with_an_unreadable_delay_is_refused() {
    for label in ["MEROS_KILL_DELAY", "MEROS_KILL_DELAY_MAX"] {
        let mut bench = Bench::registered();
        bench.run(with_label(server(), label, "soon"));
        assert_eq!(bench.states(), [TaskError]);
    }
}

#[test]
fn a_member_of_a_network_is_withdrawn_and_gets_the_delay_without_ports_unless_it_is_a_job() {
    for (app, delay) in [("/shop/db", 1), ("shop.report", 0)] {
        let mut bench = Bench::registered();
        let key = bench.run(with_label(task("t"), "MEROS_APP", app));
        let container = bench.launched();
        let joined = ContainerEvent::Joined { address: [10, 0, 0, 2].into() };
        bench.tell(Input::Container(container.clone(), joined));
        bench.start(&container);
        bench.effects();
        bench.kill(&key, None);
        assert_eq!(signals(&mut bench), [(delay, 3)]);
        let is_withdrawal =
            |effect: &Effect| matches!(effect, Effect::Readiness { is_ready: false, .. });
        assert!(bench.effects().iter().any(is_withdrawal));
    }
}

/// A running task for whose answers gateways wait 8 s.
fn routed(task: v1::TaskInfo) -> (Bench, TaskKey, ContainerId) {
    let mut bench = Bench::registered();
    let key = bench.run_for(framework(&[TaskKillingState]), task);
    let container = bench.launched();
    bench.start(&container);
    bench.hear(FromMaster::RoutedTasks {
        tasks: vec![(key.clone(), 8 * SECOND)],
        is_complete: true,
    });
    (bench, key, container)
}

fn empty_list(is_complete: bool) -> FromMaster {
    FromMaster::RoutedTasks { tasks: Vec::new(), is_complete }
}

#[test]
fn sigterm_follows_the_last_request_but_not_before_the_delay() {
    for (requests_last, expected) in [(0, 1), (4, 0)] {
        let (mut bench, key, _) = routed(server());
        bench.kill(&key, Some(5 * SECOND));
        bench.pass(requests_last * SECOND);
        bench.kill(&key, Some(5 * SECOND));
        assert!(bench.kills().is_empty());
        bench.hear(empty_list(true));
        assert_eq!(signals(&mut bench), [(expected, 5)]);
    }
}

#[test]
fn open_requests_delay_sigterm_up_to_the_limit() {
    let limited = |limit| with_label(server(), "MEROS_KILL_DELAY_MAX", limit);
    for (task, grace, expected) in [
        (server(), None, (8, 3)),
        (limited("9s"), None, (9, 3)),
        (limited("0s"), None, (1, 3)),
        (server(), Some(Duration::ZERO), (0, 0)),
    ] {
        let (mut bench, key, _) = routed(task);
        bench.kill(&key, grace);
        assert_eq!(signals(&mut bench), [expected]);
        bench.hear(empty_list(true));
        assert!(bench.kills().is_empty(), "it has its signal");
    }
}

#[test]
fn a_drain_waits_for_requests_within_its_maximum_grace() {
    for (most, expected) in [(None, (8, 3)), (Some(7), (4, 3))] {
        let (mut bench, ..) = routed(server());
        bench.hear(FromMaster::Drain { max_grace: most.map(Duration::from_secs), for_good: false });
        assert_eq!(signals(&mut bench), [expected]);
    }
}

#[test]
fn the_wait_outlasts_a_failover_until_the_new_leader_knows_the_requests() {
    let (mut bench, key, _) = routed(server());
    bench.kill(&key, None);
    bench.tell(Input::LinkDown { session: 1 });
    bench.register(1);
    bench.kill(&key, None);
    bench.hear(empty_list(false));
    bench.pass(4 * SECOND);
    assert!(bench.kills().is_empty());
    bench.hear(empty_list(true));
    assert_eq!(signals(&mut bench), [(0, 3)]);
}

#[test]
fn a_restart_during_the_wait_leaves_the_task_its_grace() {
    let (mut bench, key, container) = routed(server());
    bench.kill(&key, None);
    let mut bench = Bench::replayed(bench.log);
    bench.pass(5 * SECOND);
    bench.begin(BOOT, vec![(container, Found::Running { pid: 42 })]);
    bench.register(1);
    bench.kill(&key, None);
    assert_eq!(bench.kills().last(), Some(&(3 * SECOND)));
}

#[test]
fn nothing_waits_for_a_task_that_gateways_cannot_withdraw() {
    let mut bench = Bench::registered();
    let (key, _) = bench.started(server());
    bench.hear(FromMaster::RoutedTasks {
        tasks: vec![(key.clone(), 8 * SECOND)],
        is_complete: true,
    });
    bench.kill(&key, None);
    assert_eq!(signals(&mut bench), [(1, 3)]);
}

#[test]
fn only_a_container_that_outlives_sigkill_is_a_destroy_error() {
    let mut bench = Bench::registered();
    let ((stuck, _), (other, container)) =
        (bench.started(task("stuck")), bench.started(task("other")));
    bench.kill(&stuck, None);
    bench.kill(&stuck, Some(SECOND));
    bench.kill(&other, None);
    bench.exit(&container, Exit::Signal(15));
    for errors in [0, 1, 1] {
        bench.pass_in_touch(60 * SECOND);
        assert_eq!(bench.view().counters.destroy_errors, errors);
    }
}

#[test]
fn all_tasks_of_a_group_wait_for_the_requests_of_one() {
    let mut bench = Bench::registered();
    let server = bench.run_in(default(), &["server", "sidecar"], true, false);
    let sidecar = TaskKey { task: TaskId::parse("sidecar").unwrap(), ..server.clone() };
    bench.hear(FromMaster::UpdateFramework(framework(&[TaskKillingState])));
    let outer = bench.launched_executor();
    bench.start(&outer);
    for container in bench.all_launched() {
        bench.start(&container);
    }
    let tasks = vec![(server.clone(), 60 * SECOND)];
    bench.hear(FromMaster::RoutedTasks { tasks, is_complete: true });
    bench.kill(&sidecar, None);
    bench.kill(&server, None);
    assert_eq!(signals(&mut bench), []);
    bench.hear(empty_list(true));
    assert_eq!(signals(&mut bench), [(0, 3), (0, 3)]);
}

#[test]
fn a_volume_that_moves_waits_for_requests_and_one_without_a_claim_does_not() {
    for (is_move, delay) in [(true, 8), (false, 1)] {
        let (mut bench, _, container) = routed(server());
        let containers = vec![container];
        bench.tell(if is_move {
            Input::EvictForMove(containers)
        } else {
            Input::Evict(containers)
        });
        assert_eq!(signals(&mut bench), [(delay, 3)]);
    }
}
