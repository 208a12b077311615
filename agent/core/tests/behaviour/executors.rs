//! Tasks of custom executors: handed over, spoken of, and ended with them.

use meros_agent_core::Config;
use meros_agent_core::effect::{Effect, ToMaster};
use meros_agent_core::executors::talk::Refusal;
use meros_agent_core::executors::talk::ToExecutor as Event;
use meros_agent_core::exit::Exit;
use meros_agent_core::input::{ContainerEvent, Found, FromMaster, Input, Room};
use meros_agent_core::task::TaskKey;
use meros_proto::containers::{Capabilities, Feature, RuntimeKind};
use meros_proto::v1;
use meros_proto::v1::TaskState::*;
use meros_proto::v1::task_status::Reason;
use meros_proto::wire::{self, Encoding};

use crate::bench::{Bench, SECOND};
use crate::executor::{custom, executor_key, executor_tasks, order_with, said, uuid};

/// An executor that runs and has subscribed over stream 1, with one task.
fn subscribed() -> (Bench, TaskKey) {
    let mut bench = Bench::registered();
    let task = bench.run_in(custom(), &["a"], false, false);
    let container = bench.launched_executor();
    bench.start(&container);
    assert_eq!(bench.subscribe(1, &[], &[]), Ok(()));
    assert!(matches!(&bench.events(1)[..], [Event::Subscribed { .. }, Event::Launch(_)]));
    (bench, task)
}

#[test]
fn a_task_waits_for_its_executor_and_is_what_that_says_it_is() {
    let (mut bench, _) = subscribed();
    assert!(bench.states().is_empty(), "the agent says nothing by itself");
    assert_eq!(bench.say(said("a", TaskRunning, 1)), Ok(()));
    assert_eq!(bench.say(said("a", TaskFinished, 2)), Ok(()));
    let acknowledged = bench.events(1).into_iter().map(|event| match event {
        Event::Acknowledged { uuid, .. } => uuid,
        other => panic!("{other:?}"),
    });
    assert_eq!(acknowledged.collect::<Vec<_>>(), [uuid(1), uuid(2)]);
    let heard = bench.acknowledge_all();
    let heard: Vec<_> = heard.iter().map(|u| (u.update.status.state, u.update.uuid)).collect();
    assert_eq!(heard, [(TaskRunning, uuid(1)), (TaskFinished, uuid(2))]);
}

#[test]
fn an_executor_in_the_clusters_networks_gives_its_tasks_its_address_and_is_ready_with_them() {
    let mut bench = Bench::registered();
    let named = |name: &str| v1::NetworkInfo { name: Some(name.to_owned()), ..Default::default() };
    let info = v1::ContainerInfo {
        r#type: Some(v1::container_info::Type::Mesos.into()),
        network_infos: vec![named("a"), named("b")],
        ..Default::default()
    };
    let capabilities = Capabilities([Feature::Networks].into());
    bench.tell(Input::Capabilities { runtime: RuntimeKind::Mesos, capabilities });
    let executor = v1::ExecutorInfo { container: Some(Box::new(info)), ..custom() };
    bench.run_in(executor, &["a"], false, false);
    let container = bench.launched_executor();
    let joined = ContainerEvent::Joined { address: [10, 0, 0, 2].into() };
    bench.tell(Input::Container(container.clone(), joined));
    bench.start(&container);
    assert_eq!(bench.subscribe(1, &[], &[]), Ok(()));
    for (number, state) in [(1, TaskStarting), (2, TaskRunning), (3, TaskFinished)] {
        bench.say(said("a", state, number)).expect("it is subscribed");
        let more = bench.acknowledge_all().remove(0).update.status.more.clone().expect("a network");
        let status: v1::TaskStatus = wire::decode(Encoding::Protobuf, &more).expect("a status");
        let networks = status.container_status.expect("a container").network_infos;
        let shown = networks.iter().map(|it| (it.name(), it.ip_addresses[0].ip_address()));
        assert_eq!(Vec::from_iter(shown), [("a", "10.0.0.2"), ("b", "10.0.0.2")]);
        let ready = bench.effects().into_iter().rev().find_map(|it| match it {
            Effect::Readiness { container: own, is_ready } if own == container => Some(is_ready),
            _ => None,
        });
        assert_eq!(ready, Some(state == TaskRunning), "{state:?}");
    }
}

#[test]
fn what_a_drained_agent_has_its_executors_end_is_told_as_drained() {
    let (mut bench, _) = subscribed();
    bench.say(said("a", TaskRunning, 1)).expect("it is subscribed");
    bench.acknowledge_all();
    bench.events(1);
    bench.hear(FromMaster::Drain { max_grace: None, for_good: false });
    assert!(matches!(&bench.events(1)[..], [Event::Kill { .. }]));
    bench.say(said("a", TaskKilled, 2)).expect("it is subscribed");
    let heard = bench.acknowledge_all();
    let heard = heard.iter().map(|told| (told.update.status.state, told.update.status.reason));
    assert_eq!(heard.collect::<Vec<_>>(), [(TaskKilled, Some(Reason::AgentDraining))]);
}

#[test]
fn an_update_is_on_record_before_the_executor_hears_of_it() {
    let (mut bench, _) = subscribed();
    let before = bench.log.len();
    bench.say(said("a", TaskRunning, 1)).expect("it is subscribed");
    assert_eq!(bench.log.len(), before + 1);
    bench.events(1);
    // Said again, it is known already.
    bench.say(said("a", TaskRunning, 1)).expect("it is subscribed");
    assert_eq!((bench.log.len(), bench.events(1).len()), (before + 1, 1));
}

#[test]
fn who_is_not_an_executor_here_is_refused() {
    let mut bench = Bench::registered();
    assert_eq!(bench.subscribe(1, &[], &[]), Err(Refusal::FrameworkNotFound));
    bench.run_in(custom(), &["a"], false, false);
    assert_eq!(bench.say(said("a", TaskRunning, 1)), Err(Refusal::NotSubscribed));
    assert_eq!(bench.subscribe(1, &[], &[]), Ok(()));
    bench.tell(Input::ExecutorStreamClosed { stream: 1 });
    assert_eq!(bench.say(said("a", TaskRunning, 1)), Err(Refusal::NotSubscribed));
}

#[test]
fn an_executor_that_ends_takes_its_tasks_with_it() {
    let mut bench = Bench::registered();
    bench.run_in(custom(), &["a"], false, false);
    let container = bench.launched_executor();
    bench.start(&container);
    bench.subscribe(1, &[], &[]).expect("it runs");
    bench.run_in(custom(), &["b"], false, true);
    bench.say(said("b", TaskFinished, 1)).expect("it is subscribed");
    bench.exit(&container, Exit::Code(3));
    let ends = bench.acknowledge_all();
    let ends: Vec<_> = ends
        .iter()
        .map(|u| (u.task.task.as_str(), u.update.status.state, u.update.status.reason))
        .collect();
    assert_eq!(
        ends,
        [("b", TaskFinished, None), ("a", TaskFailed, Some(Reason::ExecutorTerminated))]
    );
    assert_eq!(bench.exits(), [Exit::Code(3)]);
    assert_eq!(bench.forgotten(), [container]);
    // Nobody has counted what another one would occupy.
    bench.run_in(custom(), &["c"], false, true);
    let dropped = bench.acknowledge_all();
    assert_eq!(dropped[0].update.status.state, TaskDropped);
    assert_eq!(dropped[0].update.status.reason, Some(Reason::ExecutorTerminated));
    bench.run_in(custom(), &["d"], false, false);
    bench.launched_executor();
}

#[test]
fn an_executor_that_does_not_subscribe_is_given_up() {
    let mut bench = Bench::registered();
    bench.run_in(custom(), &["a"], false, false);
    let container = bench.launched_executor();
    let patience = Config::default().executor_registration;
    bench.pass_in_touch(2 * patience);
    assert!(bench.kills().is_empty(), "it has not started yet");
    bench.start(&container);
    bench.pass_in_touch(patience - SECOND);
    assert!(bench.kills().is_empty());
    bench.pass_in_touch(SECOND);
    assert_eq!(bench.kills().len(), 1);
    bench.exit(&container, Exit::Signal(9));
    let end = &bench.acknowledge_all()[0].update.status;
    assert_eq!((end.state, end.reason), (TaskFailed, Some(Reason::ExecutorRegistrationTimeout)));
    assert_eq!(end.message.as_deref(), Some("Executor did not register within 1mins"));
}

#[test]
fn a_kill_is_the_executors_to_carry_out_once_it_has_the_task() {
    let (mut bench, task) = subscribed();
    bench.kill(&task, Some(SECOND));
    let asked = [Event::Kill { task: task.task.clone(), grace: Some(SECOND) }];
    assert_eq!(bench.events(1), asked);
    assert!(bench.states().is_empty() && bench.kills().is_empty());
    // One that is away hears of it when it is back.
    bench.tell(Input::ExecutorStreamClosed { stream: 1 });
    bench.kill(&task, None);
    bench.subscribe(2, &["a"], &[]).expect("it runs");
    assert_eq!(bench.events(2)[1], Event::Kill { task: task.task, grace: None });
}

#[test]
fn a_kill_that_an_executor_was_told_it_is_told_by_the_next_agent_too() {
    let (mut bench, task) = subscribed();
    bench.kill(&task, Some(SECOND));
    let container = bench.executor_container();
    let short = Bench::replayed(bench.log.clone()).agent.records();
    for log in [bench.log, short] {
        let found = vec![(container.clone(), Found::Running { pid: 42 })];
        let mut next = Bench::recovered(log, found);
        next.subscribe(1, &["a"], &[]).expect("it is known");
        let asked = Event::Kill { task: task.task.clone(), grace: Some(SECOND) };
        assert_eq!(next.events(1)[1..], [asked]);
    }
}

#[test]
fn an_executor_gets_the_volumes_of_a_task_before_the_task() {
    let (mut bench, _) = subscribed();
    bench.run_in(custom(), &["b"], false, true);
    let is_update = |effect: &Effect| matches!(effect, Effect::UpdateExecutor(_));
    assert!(!bench.effects().iter().any(is_update), "it needs nothing more");
    bench.hear(order_with("c", "cpus:1"));
    let after = bench.effects();
    let updated = after.iter().position(is_update).expect("it needs more");
    let given = after.iter().position(|effect| matches!(effect, Effect::ToExecutor { .. }));
    assert!(given.expect("it is given") > updated);
    let container = bench.executor_container();
    let event = ContainerEvent::UpdateFailed { message: "no".to_owned() };
    bench.tell(Input::Container(container.clone(), event));
    assert_eq!(bench.kills(), [std::time::Duration::ZERO]);
    bench.exit(&container, Exit::Signal(9));
    let ends = bench.acknowledge_all();
    let ends: Vec<_> =
        ends.iter().map(|u| (u.update.status.state, u.update.status.reason)).collect();
    assert_eq!(ends, [(TaskGone, Some(Reason::ContainerUpdateFailed)); 3]);
}

#[test]
fn a_task_that_is_killed_before_its_executor_has_it_never_was() {
    let mut bench = Bench::registered();
    let task = bench.run_in(custom(), &["a", "b"], true, false);
    bench.kill(&task, None);
    let ends = bench.acknowledge_all();
    let ends: Vec<_> =
        ends.iter().map(|u| (u.update.status.state, u.update.status.reason)).collect();
    assert_eq!(ends, [(TaskKilled, Some(Reason::TaskKilledDuringLaunch)); 2], "all of the group");
    assert_eq!(bench.kills(), [5 * SECOND], "their executor has nothing to wait for");
    bench.subscribe(1, &[], &[]).expect("it is on its way");
    assert_eq!(bench.events(1), [Event::Shutdown]);
}

#[test]
fn a_group_arrives_as_one() {
    let (mut bench, _) = subscribed();
    bench.run_in(custom(), &["x", "y"], true, true);
    match &bench.events(1)[..] {
        [Event::LaunchGroup(tasks)] => assert_eq!(tasks.len(), 2),
        other => panic!("{other:?}"),
    }
}

#[test]
fn an_executor_that_is_shut_down_has_its_time_and_no_more() {
    let (mut bench, _) = subscribed();
    bench.hear(FromMaster::ShutdownExecutor(executor_key()));
    assert_eq!(bench.events(1), [Event::Shutdown]);
    bench.say(said("a", TaskKilled, 1)).expect("it may still speak");
    bench.pass_in_touch(4 * SECOND);
    assert!(bench.kills().is_empty());
    bench.pass_in_touch(SECOND);
    assert_eq!(bench.kills(), [std::time::Duration::ZERO]);
    bench.run_in(custom(), &["late"], false, true);
    let states: Vec<_> =
        bench.acknowledge_all().iter().map(|update| update.update.status.state).collect();
    assert_eq!(states, [TaskKilled, TaskDropped]);
}

#[test]
fn the_master_hears_of_each_executor_that_it_counts_and_that_is_not_there() {
    let full = || {
        let mut bench = Bench::registered();
        bench.tell(Input::Disk(Room::Reserve));
        bench
    };
    for (executor_lives, exits) in [(false, vec![Exit::Unknown]), (true, vec![])] {
        let mut bench = full();
        bench.run_in(custom(), &["a"], false, executor_lives);
        assert_eq!(bench.exits(), exits, "its tasks were turned away; lives: {executor_lives}");
    }
    // One that ends after the agent has said that it has it, and before the master has answered.
    let (mut bench, _) = subscribed();
    let container = bench.executor_container();
    bench.tell(Input::LinkDown { session: 1 });
    bench.tell(Input::LinkUp { session: 2 });
    bench.exit(&container, Exit::Code(0));
    assert_eq!(bench.exits(), [Exit::Code(0)]);
}

#[test]
fn an_executor_that_is_faster_than_the_word_of_its_start_has_its_time_too() {
    let mut bench = Bench::registered();
    bench.run_in(custom(), &["a"], false, false);
    let container = bench.launched_executor();
    bench.subscribe(1, &[], &[]).expect("it is on its way");
    bench.hear(FromMaster::ShutdownExecutor(executor_key()));
    bench.start(&container);
    assert!(bench.kills().is_empty(), "it was told to end");
    bench.pass_in_touch(5 * SECOND);
    assert_eq!(bench.kills(), [std::time::Duration::ZERO]);
}

#[test]
fn messages_pass_both_ways() {
    let (mut bench, _) = subscribed();
    let data = bytes::Bytes::from_static(b"hello");
    bench.hear(FromMaster::ExecutorMessage { executor: executor_key(), data: data.clone() });
    assert_eq!(bench.events(1), [Event::Message(data.clone())]);
    bench.send_message(data.clone()).expect("it is subscribed");
    let passed = bench.effects().into_iter().any(|effect| {
        matches!(effect, Effect::ToMaster { message: ToMaster::ExecutorMessage { data: d, .. }, .. }
            if d == data)
    });
    assert!(passed);
}

#[test]
fn a_removed_framework_takes_its_executors_along() {
    let (mut bench, _) = subscribed();
    bench.hear(FromMaster::ShutdownFramework(executor_key().framework));
    assert_eq!(bench.events(1), [Event::Shutdown]);
    let container = bench.executor_container();
    bench.exit(&container, Exit::Code(0));
    assert!(bench.states().is_empty(), "nobody is there to hear it");
    assert!(bench.view().executors.is_empty() && bench.view().tasks.is_empty());
}

#[test]
fn after_a_restart_an_executor_is_back_and_nothing_is_lost_or_doubled() {
    let (mut bench, _) = subscribed();
    bench.run_in(custom(), &["b", "c"], false, true);
    bench.say(said("a", TaskRunning, 1)).expect("it is subscribed");
    let container = bench.executor_container();
    let mut bench =
        Bench::recovered(bench.log.clone(), vec![(container, Found::Running { pid: 42 })]);
    bench.register(1);
    assert_eq!(bench.acknowledge_all().len(), 1);
    // It has `a`, of which an acknowledgement was lost, and `b`; `c` never reached it.
    let updates = [said("a", TaskRunning, 1), said("a", TaskFinished, 2)];
    bench.subscribe(1, &["b"], &updates).expect("it is known");
    assert!(matches!(
        &bench.events(1)[1..],
        [Event::Acknowledged { .. }, Event::Acknowledged { .. }]
    ));
    let mut heard = bench.acknowledge_all();
    heard.sort_by(|a, b| a.task.cmp(&b.task));
    let heard: Vec<_> = heard
        .iter()
        .map(|u| (u.task.task.as_str(), u.update.status.state, u.update.status.reason))
        .collect();
    let dropped = ("c", TaskDropped, Some(Reason::AgentRestarted));
    assert_eq!(heard, [("a", TaskFinished, None), dropped]);
    assert_eq!(executor_tasks(&bench.view()), ["b"]);
}

#[test]
fn what_an_executor_was_not_given_before_a_restart_it_is_given_after() {
    let mut bench = Bench::registered();
    bench.run_in(custom(), &["a"], false, false);
    let container = bench.launched_executor();
    let mut bench =
        Bench::recovered(bench.log.clone(), vec![(container, Found::Running { pid: 42 })]);
    bench.subscribe(1, &[], &[]).expect("it is known");
    assert!(matches!(&bench.events(1)[..], [Event::Subscribed { .. }, Event::Launch(_)]));
}

#[test]
fn a_refusal_that_was_written_down_in_part_is_said_by_the_next_agent() {
    let mut bench = Bench::registered();
    bench.run_in(custom(), &["a"], false, true);
    assert_eq!(bench.states(), [TaskDropped]);
    bench.log.pop();
    let mut next = Bench::restarted(bench.log);
    next.register(1);
    assert_eq!(next.states(), [TaskDropped]);
}

#[test]
fn an_executor_that_does_not_come_back_is_ended() {
    let (bench, _) = subscribed();
    let container = bench.executor_container();
    let mut bench =
        Bench::recovered(bench.log, vec![(container.clone(), Found::Running { pid: 42 })]);
    bench.register(1);
    bench.pass_in_touch(Config::default().executor_reregistration);
    assert_eq!(bench.kills().len(), 1);
    bench.exit(&container, Exit::Signal(9));
    let end = &bench.acknowledge_all()[0].update.status;
    assert_eq!((end.state, end.reason), (TaskFailed, Some(Reason::ExecutorReregistrationTimeout)));
}
