//! Deactivating, draining and reactivating agents, and marking them gone.

use std::time::Duration;

use meros_proto::ids::AgentId;
use meros_proto::v1::TaskState;
use meros_proto::v1::task_status::Reason;

use crate::registry::{Activity, DrainConfig};
use crate::testing::{
    Cluster, Scheduler, TestAgent, accept, agent_spec, aware, framework_info, launch, refuse,
    reported, spec_of, task, task_id, uuid,
};
use crate::{AgentMessage, AgentOrder, AgentView, Answer, DrainOrder, Input, SchedulerCall};

const TOTAL: &str = "cpus:4;mem:1024";

const DRAIN: AgentOrder =
    AgentOrder::Drain(DrainOrder { max_grace: None, mark_gone: false, move_within: None });

fn seconds(n: u64) -> Duration {
    Duration::from_secs(n)
}

fn status_of(answer: &Answer) -> u16 {
    match answer {
        Answer::Done => 200,
        Answer::Refused(refusal) => refusal.status(),
        other => panic!("an order is done or refused, not {other:?}"),
    }
}

/// Returns the agent, which must be the only one.
fn agent(cluster: &mut Cluster) -> AgentView {
    AgentView::clone(&cluster.view().agents[0])
}

fn end_task(cluster: &mut Cluster, scheduler: &Scheduler, agent: &TestAgent) {
    cluster.update(agent, &scheduler.id, "t", TaskState::TaskKilled);
    let call = SchedulerCall::Acknowledge {
        agent: agent.id.clone(),
        task: task_id("t"),
        uuid: uuid(TaskState::TaskKilled),
    };
    cluster.call(scheduler, call);
}

#[test]
fn the_answer_to_each_call_depends_on_the_agents_activity() {
    let gone = &AgentOrder::MarkGone;
    let (off, on) = (&AgentOrder::Deactivate, &AgentOrder::Reactivate);
    for (orders, statuses) in [
        (vec![on, off, off, on, on], vec![400, 200, 200, 200, 400]),
        (vec![&DRAIN, on, &DRAIN, off], vec![200, 400, 200, 200]),
        (vec![gone, gone, off, on, &DRAIN], vec![200, 200, 400, 400, 400]),
        (vec![off, &DRAIN, gone], vec![200, 200, 200]),
    ] {
        let mut cluster = Cluster::new();
        let (_, agent) = cluster.running(aware());
        let answers =
            orders.iter().map(|order| status_of(&cluster.order(&agent.id, (*order).clone()).0));
        assert_eq!(answers.collect::<Vec<_>>(), statuses, "{orders:?}");
    }
    let nobody = AgentId::parse("nobody").expect("a valid id");
    for (order, status) in [(off, 400), (on, 400), (&DRAIN, 400), (gone, 404)] {
        assert_eq!(status_of(&Cluster::new().order(&nobody, order.clone()).0), status, "{order:?}");
    }
}

#[test]
fn a_deactivated_agent_keeps_its_tasks_and_is_not_offered() {
    let mut cluster = Cluster::new();
    let (scheduler, agent) = cluster.running(aware());
    cluster.call(&scheduler, SchedulerCall::Revive { roles: Vec::new() });
    let (_, seen) = cluster.order(&agent.id, AgentOrder::Deactivate);
    assert_eq!(seen.rescinded().len(), 1);
    let revived = cluster.call(&scheduler, SchedulerCall::Revive { roles: Vec::new() });
    assert!(revived.offers().is_empty());
    let view = cluster.view();
    assert!(!view.agents[0].active && view.agents[0].connected);
    assert_eq!(view.frameworks[0].tasks.len(), 1);
    let (_, seen) = cluster.order(&agent.id, AgentOrder::Reactivate);
    assert_eq!(seen.offers().len(), 1);
}

#[test]
fn a_draining_agent_is_drained_when_its_last_task_was_acknowledged() {
    let mut cluster = Cluster::new();
    let (scheduler, on) = cluster.running(aware());
    let config = DrainOrder { max_grace: Some(seconds(3)), mark_gone: false, move_within: None };
    let (_, seen) = cluster.order(&on.id, AgentOrder::Drain(config));
    assert!(matches!(seen.to_agent(on.link)[0],
        AgentMessage::Drain { max_grace, mark_gone: false } if max_grace == Some(seconds(3))));
    let config = DrainConfig { max_grace: config.max_grace, ..DrainConfig::default() };
    let started = cluster.now.wall;
    cluster.pong(&on);
    cluster.update(&on, &scheduler.id, "t", TaskState::TaskKilled);
    assert_eq!(agent(&mut cluster).activity, Activity::Draining(config));
    end_task(&mut cluster, &scheduler, &on);
    let view = agent(&mut cluster);
    assert_eq!(view.activity, Activity::Drained(config));
    assert_eq!(view.draining_since, Some(started));
    assert!(cluster.wait(seconds(10)).offers().is_empty());
    let (answer, seen) = cluster.order(&on.id, AgentOrder::Reactivate);
    assert_eq!((status_of(&answer), seen.offers().len()), (200, 1));
    assert_eq!(agent(&mut cluster).draining_since, None);
}

#[test]
fn an_agent_without_tasks_is_drained_once_it_has_answered() {
    let mut cluster = Cluster::new();
    let (on, _) = cluster.agent(TOTAL);
    let (_, seen) = cluster.order(&on.id, DRAIN);
    let asked = |message: &AgentMessage| matches!(message, AgentMessage::Ping { .. });
    assert!(seen.to_agent(on.link).iter().any(asked), "it is asked at once");
    assert!(matches!(agent(&mut cluster).activity, Activity::Draining(_)));
    cluster.pong(&on);
    assert!(matches!(agent(&mut cluster).activity, Activity::Drained(_)));
}

#[test]
fn draining_continues_after_restarts_of_master_and_agent() {
    let mut cluster = Cluster::new();
    let (scheduler, on) = cluster.running(aware());
    cluster.order(&on.id, DRAIN);
    cluster.restart();
    let task = reported(&scheduler.id, "t", "cpus:1;mem:128", TaskState::TaskRunning);
    let report = crate::FrameworkReport { id: scheduler.id.clone(), spec: aware() };
    let (on, seen) = cluster.register(Some(&on.id), agent_spec(TOTAL), vec![task], vec![report]);
    assert!(matches!(
        seen.to_agent(on.link).as_slice(),
        [AgentMessage::Registered { .. }, AgentMessage::Drain { .. }, AgentMessage::Ping { .. }]
    ));
    let (scheduler, seen) = cluster.resubscribe(&scheduler.id, aware());
    assert!(seen.offers().is_empty());
    cluster.pong(&on);
    assert!(matches!(agent(&mut cluster).activity, Activity::Draining(_)));
    end_task(&mut cluster, &scheduler, &on);
    assert!(matches!(agent(&mut cluster).activity, Activity::Drained(_)));
}

#[test]
fn a_registration_without_tasks_does_not_make_an_agent_drained_until_it_is_confirmed() {
    let mut cluster = Cluster::new();
    let (_, on) = cluster.running(aware());
    cluster.order(&on.id, DRAIN);
    cluster.restart();
    // The registration may be from before the task was launched.
    let (old, _) = cluster.register(Some(&on.id), agent_spec(TOTAL), Vec::new(), Vec::new());
    assert!(matches!(agent(&mut cluster).activity, Activity::Draining(_)));
    cluster.input(Input::AgentLinkClosed { link: old.link });
    cluster.wait(seconds(20));
    assert!(matches!(agent(&mut cluster).activity, Activity::Draining(_)));
}

#[test]
fn a_drained_agent_is_marked_gone_if_requested() {
    let mut cluster = Cluster::new();
    let (scheduler, on) = cluster.running(aware());
    let config = DrainOrder { max_grace: None, mark_gone: true, move_within: None };
    cluster.order(&on.id, AgentOrder::Drain(config));
    cluster.pong(&on);
    cluster.update(&on, &scheduler.id, "t", TaskState::TaskGoneByOperator);
    let seen = cluster.call(
        &scheduler,
        SchedulerCall::Acknowledge {
            agent: on.id.clone(),
            task: task_id("t"),
            uuid: uuid(TaskState::TaskGoneByOperator),
        },
    );
    assert!(
        seen.to_agent(on.link)
            .iter()
            .any(|message| matches!(message, AgentMessage::Shutdown { .. }))
    );
    assert!(cluster.view().agents.is_empty());
    assert_eq!(status_of(&cluster.order(&on.id, AgentOrder::MarkGone).0), 200);
}

#[test]
fn tasks_of_connected_and_unreachable_agents_end_when_those_are_marked_gone() {
    let unaware = spec_of(&framework_info(&[]));
    for (spec, state) in [(aware(), TaskState::TaskGoneByOperator), (unaware, TaskState::TaskLost)]
    {
        for silent in [false, true] {
            let mut cluster = Cluster::new();
            let (_, on) = cluster.running(spec.clone());
            if silent {
                cluster.wait(seconds(90));
                assert!(cluster.view().agents.is_empty());
            }
            let (_, seen) = cluster.order(&on.id, AgentOrder::MarkGone);
            let made = seen.made();
            let reason = Some(Reason::AgentRemovedByOperator);
            assert_eq!((made.state, made.reason), (state, reason), "silent: {silent}");
            let view = cluster.view();
            assert!(view.agents.is_empty() && view.unreachable_agents.is_empty());
            assert!(view.frameworks[0].unreachable_tasks.is_empty());
            assert_eq!(view.frameworks[0].completed_tasks[0].state, state);
        }
    }
}

#[test]
fn a_task_launched_with_an_offer_rescinded_by_a_drain_is_dropped() {
    let mut cluster = Cluster::new();
    let (on, _) = cluster.agent(TOTAL);
    let (scheduler, seen) = cluster.subscribe(aware());
    let offers = seen.offers();
    let (_, seen) = cluster.order(&on.id, DRAIN);
    assert_eq!(seen.rescinded().len(), 1);
    let late = launch(vec![task("t", &on.id, "cpus:1;mem:1")]);
    let made = cluster.call(&scheduler, accept(&offers, vec![late], refuse(0.0))).made();
    assert_eq!((made.state, made.reason), (TaskState::TaskDropped, Some(Reason::InvalidOffers)));
}
