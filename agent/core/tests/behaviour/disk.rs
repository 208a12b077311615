//! What a full disk allows, and what becomes of who fills it.

use std::time::Duration;

use meros_agent_core::Record;
use meros_agent_core::effect::{Effect, Level, ToMaster};
use meros_agent_core::exit::Exit;
use meros_agent_core::input::{Found, FromMaster, Input, Room};
use meros_agent_core::task::TaskKey;
use meros_proto::ids::TaskId;
use meros_proto::resources::{ReservationFormat, Resources, Role, Scalar};
use meros_proto::v1;
use meros_proto::v1::TaskState::*;
use meros_proto::v1::framework_info::capability::Type as Capability;
use meros_proto::v1::task_status::{Reason, Source};

use crate::bench::{Bench, framework, task};

fn full() -> Bench {
    let mut bench = Bench::registered();
    bench.tell(Input::Disk(Room::Reserve));
    bench
}

#[test]
fn no_task_is_started_and_the_log_does_not_grow() {
    for (capabilities, state) in
        [(vec![Capability::PartitionAware], TaskDropped), (vec![], TaskLost)]
    {
        let mut bench = full();
        let before = bench.log.clone();
        bench.run_for(framework(&capabilities), task("t"));
        assert_eq!(bench.launches(), 0);
        let said = bench.acknowledge_all();
        let status = &said[0].update.status;
        assert_eq!((said.len(), status.state, status.source), (1, state, Source::Agent));
        assert_eq!(status.reason, Some(Reason::ContainerLaunchFailed));
        let message = status.message.as_deref().expect("a message");
        assert!(message.contains("disk") && message.contains("full"), "{message}");
        assert_eq!(bench.log, before);
    }
}

#[test]
fn ends_kills_and_acknowledgements_are_still_recorded() {
    let mut bench = Bench::registered();
    let (key, container) = bench.started(task("t"));
    bench.acknowledge_all();
    bench.tell(Input::Disk(Room::Reserve));
    let before = bench.log.len();
    bench.kill(&key, None);
    bench.exit(&container, Exit::Signal(15));
    bench.acknowledge_all();
    let grown = &bench.log[before..];
    let kinds = matches!(
        grown,
        [Record::Stopping { .. }, Record::Update { .. }, Record::Acknowledged { .. }]
    );
    assert!(kinds, "{grown:?}");
}

#[test]
fn a_framework_that_changes_is_believed_and_not_written_down() {
    let mut bench = Bench::registered();
    bench.started(task("t"));
    bench.tell(Input::Disk(Room::Reserve));
    let before = bench.log.clone();
    let changed = framework(&[Capability::TaskKillingState]);
    bench.hear(FromMaster::UpdateFramework(changed.clone()));
    assert_eq!(bench.log, before);
    assert_eq!(*bench.view().frameworks[0], changed);
}

#[test]
fn it_is_said_once_and_tasks_start_again_when_there_is_room() {
    let mut bench = Bench::registered();
    let mut warnings = 0;
    for room in [Room::Plenty, Room::Reserve, Room::Reserve] {
        bench.tell(Input::Disk(room));
        let said = bench.effects().into_iter();
        warnings += said.filter(|e| matches!(e, Effect::Log(Level::Warn, _))).count();
    }
    assert_eq!((warnings, bench.view().room), (1, Room::Reserve));
    bench.run(task("dropped"));
    bench.acknowledge_all();
    bench.tell(Input::Disk(Room::Plenty));
    assert_eq!(bench.view().room, Room::Plenty);
    bench.started(task("runs"));
    // Of the framework nothing was written when its first task was dropped.
    let next = Bench::restarted(bench.log);
    assert!(next.agent.broken_invariant().is_none());
}

#[test]
fn an_answer_that_was_not_heard_is_repeated_from_memory_and_gone_after_a_crash() {
    let mut bench = full();
    bench.run(task("t"));
    bench.tell(Input::LinkDown { session: 1 });
    bench.register(1);
    let report = bench.registrations().pop().expect("a registration");
    assert_eq!(report.tasks.len(), 1, "its end is reported");
    bench.sent();
    let mut next = Bench::restarted(bench.log);
    next.register(1);
    assert!(next.states().is_empty());
    assert_eq!(next.registrations()[0].tasks.len(), 0, "the master drops it by reconciliation");
}

#[test]
fn a_kill_of_an_unknown_task_is_answered_from_memory() {
    let mut bench = Bench::registered();
    let (key, _) = bench.started(task("t"));
    bench.acknowledge_all();
    bench.tell(Input::Disk(Room::Reserve));
    let before = bench.log.clone();
    let unknown =
        TaskKey { framework: key.framework, task: TaskId::parse("never").expect("an id") };
    bench.kill(&unknown, None);
    let heard = bench.acknowledge_all();
    assert_eq!(heard[0].update.status.reason, Some(Reason::ExecutorTerminated));
    assert_eq!(bench.log, before);
}

#[test]
fn a_framework_is_on_record_with_each_of_its_tasks_also_after_the_log_was_shortened() {
    let mut bench = Bench::registered();
    let (_, container) = bench.started(task("first"));
    bench.exit(&container, Exit::Code(0));
    bench.acknowledge_all();
    // Nothing of the framework is needed now, so a shortened log has nothing of it.
    let mut log = Bench::replayed(bench.log.clone()).agent.records();
    let before = bench.log.len();
    bench.started(task("second"));
    log.extend(bench.log.split_off(before));
    let next = Bench::restarted(log);
    assert!(next.agent.broken_invariant().is_none());
}

#[test]
fn who_takes_up_too_much_is_ended_and_told_why_whatever_happens_to_the_agent() {
    let mut bench = Bench::registered();
    let disk = Resources::parse("cpus:1;disk:10", &Role::star()).expect("resources");
    let resources = disk.to_protos(ReservationFormat::Legacy);
    let (_, container) = bench.started(v1::TaskInfo { resources, ..task("t") });
    bench.acknowledge_all();
    let over = || Input::OverDisk { container: container.clone(), used_bytes: 11 << 20 };
    bench.tell(over());
    bench.tell(over());
    assert_eq!(bench.kills(), [Duration::ZERO], "once, and at once");
    let found = vec![(container.clone(), Found::Exited { exit: Exit::Signal(9), overrun: None })];
    let mut later = Bench::recovered(bench.log.clone(), found);
    later.register(1);
    bench.exit(&container, Exit::Signal(9));
    for mut bench in [bench, later] {
        let heard = bench.acknowledge_all();
        let status = &heard.last().expect("its end").update.status;
        let reason = Some(Reason::ContainerLimitationDisk);
        assert_eq!((status.state, status.reason), (TaskFailed, reason));
        assert_eq!(status.message.as_deref(), Some("Disk usage exceeds quota (10MB)"));
        assert_eq!(status.limitation.as_ref().map(Resources::disk), Some(Scalar::from(10)));
    }
}

#[test]
fn an_evicted_task_fails_with_its_name_and_the_reason() {
    use meros_agent_core::limits::{Eviction, Exhausted};

    for (resource, reason) in [
        (Exhausted::Disk, Reason::ContainerLimitationDisk),
        (Exhausted::Memory, Reason::ContainerLimitationMemory),
        (Exhausted::Processes, Reason::ContainerLimitation),
        (Exhausted::Database, Reason::ContainerLimitation),
    ] {
        let mut bench = Bench::registered();
        let (_, container) = bench.started(task("t"));
        bench.acknowledge_all();
        for detail in ["it took too much", "a later reason"] {
            let eviction = Eviction { resource, detail: detail.to_owned() };
            bench.tell(Input::OverLimit(container.clone(), eviction));
        }
        assert_eq!(bench.kills(), [Duration::ZERO], "once, and at once");
        bench.exit(&container, Exit::Signal(9));
        let heard = bench.acknowledge_all();
        let status = &heard.last().expect("its end").update.status;
        assert_eq!((status.state, status.reason), (TaskFailed, Some(reason)));
        assert_eq!(status.message.as_deref(), Some("Task t was evicted: it took too much"));
    }
}

#[test]
fn the_master_is_told_when_nothing_is_started_and_when_there_is_room_again() {
    let mut bench = Bench::fresh();
    bench.begin("boot", Vec::new());
    bench.tell(Input::Disk(Room::Reserve));
    bench.register(1);
    assert!(bench.registrations()[0].disk_full);
    for (room, told) in
        [(Room::Reserve, None), (Room::Plenty, Some(false)), (Room::Reserve, Some(true))]
    {
        bench.tell(Input::Disk(room));
        let said = bench.pick(|effect| match effect {
            Effect::ToMaster { message: ToMaster::Lending { disk_full, .. }, .. } => Ok(disk_full),
            other => Err(Box::new(other)),
        });
        assert_eq!(said, Vec::from_iter(told), "{room:?}");
    }
}
