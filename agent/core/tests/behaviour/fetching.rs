//! What commands and executors bring along is there before they start, however often the agent dies of it.

use meros_agent_core::exit::Exit;
use meros_agent_core::input::{ContainerEvent, Found, FromMaster, Input};
use meros_agent_core::record::Record;
use meros_proto::containers::{Capabilities, Feature, RuntimeKind};
use meros_proto::v1;
use meros_proto::v1::TaskState::{self, *};
use meros_proto::v1::task_status::Reason;

use crate::bench::{Bench, SECOND, bringing, task};
use crate::executor::{custom, order};

fn states_and_reasons(bench: &mut Bench) -> Vec<(TaskState, Option<Reason>)> {
    let heard = bench.acknowledge_all();
    heard.iter().map(|told| (told.update.status.state, told.update.status.reason)).collect()
}

#[test]
fn a_command_is_started_once_all_is_there() {
    let mut bench = Bench::registered();
    bench.run(bringing(task("t")));
    let container = bench.fetches().remove(0);
    assert_eq!((bench.states(), bench.launches()), (vec![], 0));
    bench.fetched(&container);
    assert_eq!(bench.launched(), container);
    bench.start(&container);
    bench.exit(&container, Exit::Code(0));
    let states: Vec<_> = states_and_reasons(&mut bench).iter().map(|(state, _)| *state).collect();
    assert_eq!(states, [TaskStarting, TaskRunning, TaskFinished]);
}

#[test]
fn what_can_not_be_fetched_fails_the_task() {
    let mut bench = Bench::registered();
    bench.run(bringing(task("t")));
    let container = bench.fetches().remove(0);
    let event = ContainerEvent::LaunchFailed { message: "not found".to_owned() };
    bench.tell(Input::Container(container, event));
    assert_eq!(states_and_reasons(&mut bench), [(TaskFailed, Some(Reason::ContainerLaunchFailed))]);
}

#[test]
fn a_kill_ends_the_fetching_also_when_that_is_done_at_the_same_moment() {
    let interrupted = ContainerEvent::LaunchFailed { message: "stopped".to_owned() };
    for event in [interrupted, ContainerEvent::Prepared] {
        let mut bench = Bench::registered();
        let key = bench.run(bringing(task("t")));
        let container = bench.fetches().remove(0);
        bench.kill(&key, None);
        assert_eq!(bench.kills().len(), 1);
        bench.tell(Input::Container(container, event));
        assert_eq!(
            states_and_reasons(&mut bench),
            [(TaskKilled, Some(Reason::TaskKilledDuringLaunch))]
        );
        assert_eq!(bench.launches(), 0);
    }
}

#[test]
fn an_agent_that_died_fetches_again_what_was_not_started() {
    let mut bench = Bench::registered();
    bench.run(bringing(task("t")));
    let container = bench.fetches().remove(0);
    let short = Bench::replayed(bench.log.clone()).agent.records();
    for log in [bench.log.clone(), short] {
        let mut next = Bench::restarted(log);
        assert_eq!(next.fetches(), std::slice::from_ref(&container));
        next.fetched(&container);
        assert_eq!(next.launched(), container);
        // From here on it may have run.
        let mut later = Bench::restarted(Bench::replayed(next.log).agent.records());
        assert!(later.fetches().is_empty());
        later.register(1);
        assert_eq!(states_and_reasons(&mut later).last().map(|end| end.0), Some(TaskGone));
    }
    let mut rebooted = Bench::replayed(bench.log);
    rebooted.begin("boot-2", Vec::new());
    assert!(rebooted.fetches().is_empty());
}

#[test]
fn a_task_with_a_host_path_is_checked_first_and_one_of_the_previous_release_never_starts_twice() {
    let volume = v1::Volume {
        mode: Some(v1::volume::Mode::Rw.into()),
        container_path: Some("data".to_owned()),
        host_path: Some("/srv/data".to_owned()),
        ..v1::Volume::default()
    };
    let r#type = Some(v1::container_info::Type::Mesos.into());
    let container = v1::ContainerInfo { r#type, volumes: vec![volume], ..Default::default() };
    let mut bench = Bench::registered();
    let capabilities = Capabilities([Feature::HostVolumes].into_iter().collect());
    bench.tell(Input::Capabilities { runtime: RuntimeKind::Mesos, capabilities });
    bench.run(v1::TaskInfo { container: Some(Box::new(container)), ..task("t") });
    let container = bench.fetches().remove(0);
    bench.fetched(&container);
    bench.start(&container);
    bench.log.retain(|record| !matches!(record, Record::Prepared(_)));
    let mut next = Bench::restarted(bench.log);
    assert!(next.fetches().is_empty());
    next.register(1);
    assert_eq!(states_and_reasons(&mut next).last().map(|end| end.0), Some(TaskFailed));
}

#[test]
fn an_executor_is_started_once_all_is_there() {
    let info = || v1::ExecutorInfo { command: bringing(task("t")).command, ..custom() };
    let mut bench = Bench::registered();
    bench.hear(order(info(), &["a"], false, false));
    let container = bench.fetches().remove(0);
    let mut next = Bench::restarted(bench.log.clone());
    assert_eq!(next.fetches(), std::slice::from_ref(&container));
    next.fetched(&container);
    assert_eq!(next.launched_executor(), container);
    let found = vec![(container.clone(), Found::Running { pid: 1 })];
    for log in [Bench::replayed(next.log.clone()).agent.records(), next.log] {
        let mut later = Bench::recovered(log, found.clone());
        assert!(later.fetches().is_empty());
        later.subscribe(1, &[], &[]).expect("it runs");
        assert_eq!(later.events(1).len(), 2);
    }
    // A framework that changes its mind.
    let task = bench.view().tasks[0].spec.key.clone();
    bench.hear(FromMaster::Kill { task, grace: None });
    assert_eq!(bench.kills(), [5 * SECOND]);
    bench.fetched(&container);
    assert!(bench.view().executors.is_empty());
}
