//! Drains that give frameworks time to move their tasks.

use std::time::Duration;

use meros_proto::extension::Feature;
use meros_proto::extension::event::Message;
use meros_proto::record::{Record, RecordKind};
use meros_proto::time::Timestamp;
use meros_proto::v1::TaskState;

use super::extension::{events, opted_in};
use crate::registry::{Activity, DrainConfig, Op, State};
use crate::testing::{
    Cluster, Effects, Scheduler, TestAgent, agent_spec, aware, reported, task_id, uuid,
};
use crate::{
    AgentMessage, AgentOrder, Answer, DrainOrder, EvictionAnswer, ExtensionCall, FrameworkReport,
    FrameworkSpec, SchedulerCall,
};

const TOTAL: &str = "cpus:4;mem:1024";

fn seconds(n: u64) -> Duration {
    Duration::from_secs(n)
}

fn moving() -> FrameworkSpec {
    opted_in(&[Feature::Evictions])
}

fn drain_within(time: u64) -> AgentOrder {
    AgentOrder::Drain(DrainOrder { move_within: Some(seconds(time)), ..DrainOrder::default() })
}

/// Registers the agent again, with a task "t" of each framework.
fn register(
    cluster: &mut Cluster,
    on: &TestAgent,
    frameworks: &[(&Scheduler, FrameworkSpec)],
) -> (TestAgent, Effects) {
    let tasks =
        frameworks.iter().map(|(it, _)| reported(&it.id, "t", "cpus:1", TaskState::TaskRunning));
    let reports = frameworks
        .iter()
        .map(|(it, spec)| FrameworkReport { id: it.id.clone(), spec: spec.clone() });
    cluster.register(Some(&on.id), agent_spec(TOTAL), tasks.collect(), reports.collect())
}

fn kills_all(seen: &Effects, on: &TestAgent) -> bool {
    seen.to_agent(on.link).iter().any(|message| matches!(message, AgentMessage::Drain { .. }))
}

/// The seconds that each requested eviction has left, and the withdrawn tasks.
fn evictions(seen: &Effects, scheduler: &Scheduler) -> (Vec<u64>, Vec<String>) {
    let mut all = (Vec::new(), Vec::new());
    for event in events(seen, scheduler) {
        if let Message::Evictions(some) = event {
            all.0.extend(some.requested.iter().map(|it| it.remaining_ms / 1_000));
            all.1.extend(some.withdrawn);
        }
    }
    all
}

fn waits(cluster: &mut Cluster, on: &TestAgent) -> Vec<String> {
    cluster.view().remaining_tasks[&on.id].iter().map(|it| it.wait.to_string()).collect()
}

fn acknowledge_end(cluster: &mut Cluster, it: &Scheduler, on: &TestAgent) -> Effects {
    let (agent, task, uuid) = (on.id.clone(), task_id("t"), uuid(TaskState::TaskKilled));
    cluster.call(it, SchedulerCall::Acknowledge { agent, task, uuid })
}

#[test]
fn only_tasks_of_frameworks_that_opted_in_get_time_to_move() {
    let mut cluster = Cluster::new();
    let (mover, on) = cluster.running(moving());
    let (other, _) = cluster.subscribe(aware());
    let (on, _) = register(&mut cluster, &on, &[(&mover, moving()), (&other, aware())]);
    let (_, seen) = cluster.order(&on.id, drain_within(60));
    assert_eq!(evictions(&seen, &mover), (vec![60], vec![]));
    assert!(events(&seen, &other).is_empty());
    assert!(matches!(&seen.to_agent(on.link)[..],
        [AgentMessage::DrainFramework { framework, .. }, AgentMessage::Ping { .. }]
            if *framework == other.id));
    cluster.pong(&on);
    assert_eq!(waits(&mut cluster, &on), ["its framework was asked to move it", "it is stopping"]);

    let answer = EvictionAnswer { refused: false, message: "no room".into() };
    let answers = ExtensionCall::AnswerEvictions(vec![(task_id("t"), answer)]);
    cluster.call(&mover, SchedulerCall::Extension(Box::new(answers)));
    assert_eq!(waits(&mut cluster, &on)[0], "no room");

    // An agent of an earlier release ignores the order for one framework.
    cluster.update(&on, &mover.id, "t", TaskState::TaskKilled);
    assert!(kills_all(&acknowledge_end(&mut cluster, &mover, &on), &on));
    cluster.update(&on, &other.id, "t", TaskState::TaskKilled);
    acknowledge_end(&mut cluster, &other, &on);
    assert!(matches!(cluster.view().agents[0].activity, Activity::Drained(_)));
}

#[test]
fn the_deadline_outlasts_the_master_and_ends_what_is_left() {
    let mut cluster = Cluster::new();
    let (mover, on) = cluster.running(moving());
    cluster.order(&on.id, drain_within(30));
    cluster.wait(seconds(10));
    cluster.restart();
    // The agent comes first, and its report says that the framework has opted in.
    let (on, seen) = register(&mut cluster, &on, &[(&mover, moving())]);
    assert!(!kills_all(&seen, &on));
    assert_eq!(waits(&mut cluster, &on), ["its framework is not connected"]);
    let (mover, seen) = cluster.resubscribe(&mover.id, moving());
    assert_eq!(evictions(&seen, &mover).0, [20]);
    assert!(!kills_all(&cluster.wait(seconds(19)), &on));
    assert!(kills_all(&cluster.wait(seconds(1)), &on));
    assert_eq!(waits(&mut cluster, &on), ["it is stopping"]);

    cluster.restart();
    let (on, seen) = register(&mut cluster, &on, &[(&mover, moving())]);
    assert!(kills_all(&seen, &on));
}

#[test]
fn a_cancelled_drain_withdraws_its_requests_and_kills_nothing() {
    let mut cluster = Cluster::new();
    let (mover, on) = cluster.running(moving());
    let refused = cluster.order(&on.id, AgentOrder::CancelDrain).0;
    assert!(matches!(refused, Answer::Refused(refusal) if refusal.status() == 409));
    cluster.order(&on.id, drain_within(30));
    let (_, seen) = cluster.order(&on.id, AgentOrder::CancelDrain);
    assert_eq!(evictions(&seen, &mover), (vec![], vec!["t".to_owned()]));
    assert!(!kills_all(&cluster.wait(seconds(40)), &on));
    assert!(cluster.view().agents[0].active);
    let (mover, seen) = cluster.resubscribe(&mover.id, moving());
    assert_eq!((evictions(&seen, &mover).0, seen.offers().len()), (vec![], 1));
}

#[test]
fn the_deadline_depends_on_the_order_and_on_the_cluster() {
    // Other agents, grace and deadline of the order; the time to move.
    for (others, grace, within, expected) in [
        (1, None, None, Ok(Some(600))),
        (1, Some(7), None, Ok(Some(7))),
        (1, Some(7), Some(90), Ok(Some(90))),
        (1, None, Some(0), Ok(None)),
        (0, None, None, Ok(None)),
        (0, None, Some(90), Ok(Some(90))),
        (1, None, Some(u64::MAX), Err(400)),
        (1, Some(u64::MAX), None, Ok(Some(2_592_000))),
    ] {
        let mut cluster = Cluster::new();
        let (mover, on) = cluster.running(moving());
        (0..others).for_each(|_| drop(cluster.agent(TOTAL)));
        let (max_grace, move_within) = (grace.map(seconds), within.map(seconds));
        let order = DrainOrder { max_grace, mark_gone: false, move_within };
        let (answer, seen) = cluster.order(&on.id, AgentOrder::Drain(order));
        let found = match answer {
            Answer::Refused(refusal) => Err(refusal.status()),
            _ => Ok(evictions(&seen, &mover).0.pop()),
        };
        assert_eq!(found, expected, "{order:?} with {others} others");
        assert_eq!(kills_all(&seen, &on), expected == Ok(None), "{order:?}");
    }
}

#[test]
fn a_repeated_order_keeps_the_deadline_unless_it_names_one() {
    let mut cluster = Cluster::new();
    let (mover, on) = cluster.running(moving());
    cluster.order(&on.id, drain_within(30));
    cluster.wait(seconds(10));
    let (_, seen) = cluster.order(&on.id, AgentOrder::Drain(DrainOrder::default()));
    assert_eq!(evictions(&seen, &mover).0, [20]);
    assert!(kills_all(&cluster.order(&on.id, drain_within(0)).1, &on));
}

#[test]
fn a_deadline_is_stored_as_in_0_3_0_and_survives_a_snapshot() {
    let mut cluster = Cluster::new();
    let (on, _) = cluster.agent(TOTAL);
    let (id, deadline) = (on.id.as_str(), Timestamp::from_millis(7));
    let length = u32::try_from(id.len()).unwrap().to_le_bytes();
    let body = [&length, id.as_bytes(), &[0, 1], &7_000_000_u64.to_le_bytes()].concat();
    let mut state = State::fold(&cluster.log).unwrap();
    state.apply(&Op::decode(RecordKind { number: 30, version: 1 }, &body).unwrap()).unwrap();
    let config = DrainConfig { max_grace: None, mark_gone: true, deadline: Some(deadline) };
    assert_eq!(state.activity(&on.id), Some(Activity::Draining(config)));
    assert_eq!(State::decode(state.snapshot_kind(), &state.encode()).unwrap(), state);
}
