//! The time between TASK_KILLING and SIGTERM, and containers that outlive SIGKILL.

use std::time::Duration;

use meros_agent_core::exit::Exit;
use meros_agent_core::input::{Found, FromMaster};
use meros_proto::resources::ReservationFormat;
use meros_proto::v1;
use meros_proto::v1::TaskState::{TaskError, TaskKilling};
use meros_proto::v1::framework_info::capability::Type::TaskKillingState;

use crate::bench::{Bench, SECOND, framework, resources, task};

fn server() -> v1::TaskInfo {
    v1::TaskInfo {
        resources: resources("ports:[80-80]").to_protos(ReservationFormat::Refined),
        ..task("t")
    }
}

fn with_delay(task: v1::TaskInfo, delay: &str) -> v1::TaskInfo {
    let label = v1::Label { key: Some("MEROS_KILL_DELAY".into()), value: Some(delay.into()) };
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
    let mut bench = Bench::registered();
    bench.run(with_delay(server(), "soon"));
    assert_eq!(bench.states(), [TaskError]);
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
