//! Registration, missed pings, disconnection, re-registration and removal of agents.

use std::time::Duration;

use meros_proto::v1::TaskState;
use meros_proto::v1::task_status::Reason;

use crate::registry::Op;
use crate::registry::ops::AgentAdmitted;
use crate::testing::{
    Cluster, Effects, Scheduler, TestAgent, accept, agent_spec, aware, config, framework_info,
    launch, refuse, reported, resources, spec_of, task, task_id,
};
use crate::{
    AgentMessage, AgentSpec, Config, Effect, FrameworkReport, Input, SchedulerEvent, TaskReport,
};

const TOTAL: &str = "cpus:4;mem:1024";

fn seconds(n: u64) -> Duration {
    Duration::from_secs(n)
}

fn still_there(scheduler: &Scheduler, state: TaskState) -> TaskReport {
    reported(&scheduler.id, "t", "cpus:1;mem:128", state)
}

fn failures(seen: &Effects, scheduler: &Scheduler) -> usize {
    let is_failure =
        |event: &SchedulerEvent| matches!(event, SchedulerEvent::Failure { executor: None, .. });
    seen.events(scheduler.stream).iter().filter(|event| is_failure(event)).count()
}

/// A connected agent becomes unreachable 75 s after the first missed ping.
const SILENT: u64 = 90;

/// Advances the clock without answering pings. Returns the last effects.
fn fall_silent(cluster: &mut Cluster, after: u64) -> Effects {
    let early = cluster.wait(seconds(after) - Duration::from_millis(1));
    assert!(early.statuses().is_empty());
    cluster.wait(Duration::from_millis(1))
}

#[test]
fn a_new_agent_is_admitted_durably_and_pinged() {
    let mut cluster = Cluster::new();
    let (agent, seen) = cluster.agent(TOTAL);
    assert_eq!(agent.id.as_str(), "master-S0");
    assert!(matches!(cluster.log.as_slice(),
        [Op::ClusterCreated(_), Op::AgentIdsTaken(_), Op::AgentAdmitted(AgentAdmitted { agent: one, .. })]
            if *one == agent.id));
    assert!(matches!(
        seen.to_agent(agent.link).as_slice(),
        [AgentMessage::Registered { ping_timeouts: 5, .. }]
    ));
    for sequence in 1..20 {
        let seen = cluster.wait(seconds(15));
        assert!(matches!(seen.to_agent(agent.link).as_slice(),
            [AgentMessage::Ping { sequence: one }] if *one == sequence));
        cluster.input(Input::AgentPong { link: agent.link, sequence });
    }
    assert!(cluster.view().agents[0].connected);
}

#[test]
fn an_agent_that_misses_pings_becomes_unreachable_with_its_tasks() {
    for (spec, state) in [
        (aware(), TaskState::TaskUnreachable),
        (spec_of(&framework_info(&[])), TaskState::TaskLost),
    ] {
        let mut cluster = Cluster::new();
        let (scheduler, agent) = cluster.running(spec);
        let seen = fall_silent(&mut cluster, SILENT);
        let made = seen.made();
        assert_eq!((made.state, made.reason), (state, Some(Reason::AgentRemoved)));
        assert!(made.unreachable_time.is_some());
        assert_eq!(failures(&seen, &scheduler), 1);
        assert!(matches!(cluster.log.last(), Some(Op::AgentUnreachable(_))));
        let view = cluster.view();
        assert!(view.agents.is_empty() && view.frameworks[0].tasks.is_empty());
        assert_eq!(view.unreachable_agents[0].0, agent.id);
        assert_eq!(view.frameworks[0].unreachable_tasks[&task_id("t")].state, state);
        assert!(view.frameworks[0].used.is_empty());
    }
}

#[test]
fn an_unreachable_agent_reregisters_with_its_id_and_tasks() {
    let mut cluster = Cluster::new();
    let (scheduler, agent) = cluster.running(spec_of(&framework_info(&[])));
    fall_silent(&mut cluster, SILENT);
    let task = still_there(&scheduler, TaskState::TaskRunning);
    let (back, seen) = cluster.register(Some(&agent.id), agent_spec(TOTAL), vec![task], Vec::new());
    assert_eq!(back.id, agent.id);
    let made = seen.made();
    assert_eq!(
        (made.state, made.reason),
        (TaskState::TaskRunning, Some(Reason::AgentReregistered))
    );
    assert_eq!(seen.offer().resources.unallocated(), resources("cpus:3;mem:896"));
    let view = cluster.view();
    assert!(view.unreachable_agents.is_empty());
    assert!(view.frameworks[0].unreachable_tasks.is_empty());
    assert_eq!(view.frameworks[0].tasks.len(), 1);
}

#[test]
fn an_unreachable_task_is_gone_once_its_agent_is_surely_back_without_it() {
    let mut cluster = Cluster::new();
    let (_, agent) = cluster.running(aware());
    fall_silent(&mut cluster, SILENT);
    let (back, seen) = cluster.register(Some(&agent.id), agent_spec(TOTAL), Vec::new(), Vec::new());
    assert!(seen.statuses().is_empty(), "the registration may be an old one");
    assert!(matches!(seen.to_agent(back.link).last(), Some(AgentMessage::Ping { .. })));
    assert_eq!(cluster.pong(&back).made().state, TaskState::TaskGone);
    assert!(cluster.view().frameworks[0].unreachable_tasks.is_empty());
}

#[test]
fn the_id_of_an_unreachable_task_cannot_be_reused() {
    let mut cluster = Cluster::new();
    let (scheduler, _) = cluster.running(aware());
    fall_silent(&mut cluster, SILENT);
    let (other, seen) = cluster.agent(TOTAL);
    let again = launch(vec![task("t", &other.id, "cpus:1;mem:1")]);
    let seen = cluster.call(&scheduler, accept(&seen.offers(), vec![again], refuse(0.0)));
    assert_eq!(seen.made().state, TaskState::TaskError);
}

#[test]
fn tasks_of_a_disconnected_agent_stay_until_it_becomes_unreachable() {
    let mut cluster = Cluster::new();
    let (scheduler, agent) = cluster.running(aware());
    let seen = cluster.input(Input::AgentLinkClosed { link: agent.link });
    assert!(seen.statuses().is_empty());
    assert!(!cluster.view().agents[0].connected);
    cluster.wait(seconds(60));
    let task = still_there(&scheduler, TaskState::TaskRunning);
    let (back, seen) = cluster.register(Some(&agent.id), agent_spec(TOTAL), vec![task], Vec::new());
    assert!(seen.statuses().is_empty());
    assert_eq!(cluster.view().frameworks[0].tasks.len(), 1);
    cluster.input(Input::AgentLinkClosed { link: back.link });
    let seen = fall_silent(&mut cluster, 75);
    assert_eq!(seen.made().state, TaskState::TaskUnreachable);
}

#[test]
fn a_suspect_agent_is_not_offered_until_it_answers_or_registers_again() {
    let mut cluster = Cluster::new();
    let (agent, _) = cluster.agent(TOTAL);
    cluster.subscribe(aware());
    let suspect = |it: &mut Cluster| it.input(Input::AgentSuspected { agent: agent.id.clone() });
    let seen = suspect(&mut cluster);
    assert_eq!(seen.rescinded().len(), 1);
    assert!(matches!(seen.to_agent(agent.link)[..], [AgentMessage::Ping { .. }]));
    assert!(cluster.wait(seconds(10)).offers().is_empty());
    assert_eq!(cluster.pong(&agent).offers().len(), 1);

    suspect(&mut cluster);
    let (_, seen) = cluster.register(Some(&agent.id), agent_spec(TOTAL), Vec::new(), Vec::new());
    assert_eq!(seen.offers().len(), 1);
}

#[test]
fn an_agent_is_not_unreachable_while_other_masters_hear_it() {
    let mut cluster = Cluster::new();
    let (agent, _) = cluster.agent(TOTAL);
    cluster.subscribe(aware());
    let cut_off = || Input::AgentCutOff { agent: agent.id.clone() };
    cluster.pong(&agent);
    cluster.input(cut_off());
    assert!(!cluster.view().agents[0].is_cut_off, "it has answered since the probe");
    for _ in 0..10 {
        cluster.wait(seconds(40));
        assert!(cluster.view().agents[0].has_missed_pings);
        cluster.input(cut_off());
    }
    let view = cluster.view();
    assert!(view.agents[0].is_cut_off && view.agents[0].offered.is_empty());
    cluster.wait(seconds(100));
    assert_eq!(cluster.view().unreachable_agents.len(), 1);
}

#[test]
fn a_second_link_replaces_the_first() {
    let mut cluster = Cluster::new();
    let (agent, _) = cluster.agent(TOTAL);
    let (scheduler, seen) = cluster.subscribe(aware());
    let offer = seen.offer();
    let (back, seen) = cluster.register(Some(&agent.id), agent_spec(TOTAL), Vec::new(), Vec::new());
    assert_eq!(seen.rescinded().as_slice(), std::slice::from_ref(&offer.id));
    let closed = |effect: &crate::Effect| matches!(effect, crate::Effect::CloseLink { link } if *link == agent.link);
    assert!(seen.0.iter().any(closed));
    // The shell notices only now that the old link is closed.
    cluster.input(Input::AgentLinkClosed { link: agent.link });
    assert!(cluster.view().agents[0].connected);
    assert_eq!(seen.offers().len(), 1);
    assert_eq!(scheduler.id, seen.offer().framework);
    assert_ne!(back.link, agent.link);
}

#[test]
fn a_task_unknown_to_its_agent_is_reported_as_dropped() {
    for (spec, state) in
        [(aware(), TaskState::TaskDropped), (spec_of(&framework_info(&[])), TaskState::TaskLost)]
    {
        let mut cluster = Cluster::new();
        let (_, agent) = cluster.running(spec);
        let (back, seen) =
            cluster.register(Some(&agent.id), agent_spec(TOTAL), Vec::new(), Vec::new());
        // The registration may be an old message, so the agent must answer a ping on that link
        // first.
        assert!(seen.statuses().is_empty(), "{seen:?}");
        let seen = cluster.input(Input::AgentPong { link: back.link, sequence: 1 });
        let made = seen.made();
        assert_eq!((made.state, made.reason), (state, Some(Reason::Reconciliation)));
        let view = cluster.view();
        assert!(view.frameworks[0].tasks.is_empty());
        assert_eq!(view.frameworks[0].completed_tasks.len(), 1);
    }
}

#[test]
fn an_outdated_registration_drops_no_task() {
    let mut cluster = Cluster::new();
    let (scheduler, agent) = cluster.running(aware());
    // Sent before the task was launched, on a link that the agent has given up since.
    let (old, _) = cluster.register(Some(&agent.id), agent_spec(TOTAL), Vec::new(), Vec::new());
    let seen = cluster.input(Input::AgentLinkClosed { link: old.link });
    assert!(seen.statuses().is_empty(), "{seen:?}");
    let task = still_there(&scheduler, TaskState::TaskRunning);
    let (back, seen) = cluster.register(Some(&agent.id), agent_spec(TOTAL), vec![task], Vec::new());
    assert!(seen.statuses().is_empty(), "{seen:?}");
    let seen = cluster.input(Input::AgentPong { link: back.link, sequence: 1 });
    assert!(seen.statuses().is_empty(), "{seen:?}");
    assert_eq!(cluster.view().frameworks[0].tasks.len(), 1);
}

#[test]
fn a_task_that_ended_during_a_disconnection_frees_its_resources_at_once() {
    let mut cluster = Cluster::new();
    let (scheduler, agent) = cluster.running(aware());
    let ended = still_there(&scheduler, TaskState::TaskFailed);
    cluster.register(Some(&agent.id), agent_spec(TOTAL), vec![ended], Vec::new());
    let view = cluster.view();
    assert!(view.agents[0].used.is_empty());
    let task = view.frameworks[0].tasks.get(&task_id("t")).expect("it is not acknowledged yet");
    assert_eq!(task.state, TaskState::TaskFailed);
}

#[test]
fn a_reregistered_agent_learns_of_removed_and_changed_frameworks() {
    let mut cluster = Cluster::new();
    let (scheduler, agent) = cluster.running(aware());
    cluster.input(Input::AgentLinkClosed { link: agent.link });
    cluster.call(&scheduler, crate::SchedulerCall::Teardown);
    let task = still_there(&scheduler, TaskState::TaskRunning);
    let report = FrameworkReport { id: scheduler.id.clone(), spec: aware() };
    let (back, seen) =
        cluster.register(Some(&agent.id), agent_spec(TOTAL), vec![task], vec![report]);
    assert!(matches!(seen.to_agent(back.link).as_slice(),
        [AgentMessage::Registered { removed_frameworks, .. }]
            if *removed_frameworks == [scheduler.id.clone()]));
    assert!(cluster.view().frameworks.is_empty());

    let (other, _) = cluster.subscribe(aware());
    let outdated = FrameworkReport { id: other.id.clone(), spec: aware() };
    let (back, seen) =
        cluster.register(Some(&agent.id), agent_spec(TOTAL), Vec::new(), vec![outdated]);
    assert!(matches!(seen.to_agent(back.link).as_slice(),
        [_, AgentMessage::UpdateFramework { framework, .. }] if *framework == other.id));
}

#[test]
fn tasks_of_an_unregistered_agent_are_lost() {
    let mut cluster = Cluster::new();
    let (scheduler, agent) = cluster.running(aware());
    let link = agent.link;
    let seen = cluster.input(Input::AgentUnregister { link, reason: "drained".to_owned() });
    let made = seen.made();
    assert_eq!((made.state, made.reason), (TaskState::TaskLost, Some(Reason::AgentRemoved)));
    assert_eq!(failures(&seen, &scheduler), 1);
    assert!(cluster.view().agents.is_empty());
    assert!(matches!(cluster.log.last(), Some(Op::AgentRemoved(_))));
    let restarted = Cluster::with(config(), cluster.log).view();
    assert!(restarted.recovered_agents.is_empty() && restarted.unreachable_agents.is_empty());
}

#[test]
fn a_launch_that_crosses_an_agents_leaving_is_dropped() {
    let mut cluster = Cluster::new();
    let (agent, _) = cluster.agent(TOTAL);
    let (scheduler, seen) = cluster.subscribe(aware());
    let late = launch(vec![task("t", &agent.id, "cpus:1;mem:128")]);
    cluster.call(&scheduler, accept(&seen.offers(), vec![late], refuse(600.0)));
    let seen = cluster.input(Input::AgentUnregister { link: agent.link, reason: String::new() });
    assert_eq!((seen.statuses().len(), seen.made().state), (1, TaskState::TaskDropped));
    assert!(cluster.view().frameworks[0].tasks.is_empty());
}

#[test]
fn an_agent_that_lost_its_work_directory_replaces_its_former_registration() {
    let mut cluster = Cluster::new();
    let (_, agent) = cluster.running(aware());
    let (twin, seen) = cluster.agent(TOTAL);
    assert!(seen.statuses().is_empty(), "while both are connected they are two");
    assert_ne!(twin.id, agent.id);
    cluster.input(Input::AgentLinkClosed { link: agent.link });
    let (_, seen) = cluster.agent(TOTAL);
    assert_eq!(seen.made().state, TaskState::TaskLost);
    assert_eq!(cluster.view().agents.len(), 2);
}

#[test]
fn a_reregistered_agent_is_offered_with_its_current_resources() {
    for (total, offered) in [
        ("cpus:8;mem:1024", Some("cpus:7;mem:896")),
        ("cpus:1;mem:129", None),
        ("cpus:0.5;mem:64", None),
    ] {
        let mut cluster = Cluster::new();
        let (scheduler, agent) = cluster.running(aware());
        let task = still_there(&scheduler, TaskState::TaskRunning);
        let (back, seen) =
            cluster.register(Some(&agent.id), agent_spec(total), vec![task], Vec::new());
        let found = seen.offers().first().map(|offer| offer.resources.unallocated());
        assert_eq!(found, offered.map(resources), "{total}");
        cluster.update(&back, &scheduler.id, "t", TaskState::TaskFinished);
        cluster.wait(seconds(1));
    }
}

#[test]
fn messages_on_an_unregistered_link_are_dropped() {
    let mut cluster = Cluster::new();
    let link = crate::LinkRef(5);
    for input in [
        Input::AgentPong { link, sequence: 1 },
        Input::AgentUnregister { link, reason: String::new() },
        Input::AgentLinkClosed { link },
    ] {
        cluster.input(input);
    }
    assert!(cluster.view().agents.is_empty());
    // A second registration on the same link is ignored too.
    let agent: TestAgent = cluster.agent(TOTAL).0;
    let register = |spec: AgentSpec| crate::AgentRegister {
        caller: meros_proto::caller::Caller::default(),
        link: agent.link,
        agent_id: None,
        spec,
        boot_id: String::new(),
        incarnation: String::new(),
        tasks: Vec::new(),
        frameworks: Vec::new(),
        operations: Vec::new(),
        executors: Vec::new(),
    };
    cluster.input(Input::AgentRegister(Box::new(register(agent_spec("cpus:9;mem:9")))));
    assert_eq!(cluster.view().agents.len(), 1);
}

#[test]
fn the_rate_of_unreachable_agents_is_limited() {
    let limited = Config { agent_removal_interval: Some(seconds(1_200)), ..config() };
    let mut cluster = Cluster::with(limited, Vec::new());
    let agents: Vec<_> = (0..4)
        .map(|number| {
            let pid = format!("slave({number})@127.0.0.1:5051").into();
            let spec = AgentSpec { pid, ..agent_spec(TOTAL) };
            cluster.register(None, spec, Vec::new(), Vec::new()).0
        })
        .collect();
    let left = |cluster: &mut Cluster| cluster.view().agents.len();
    cluster.wait(seconds(SILENT));
    assert_eq!(left(&mut cluster), 3);
    cluster.wait(seconds(1_199));
    assert_eq!(left(&mut cluster), 3);
    // An agent that answers before its turn isn't marked unreachable, and the next one takes its
    // turn.
    cluster.pong(&agents[1]);
    cluster.wait(seconds(1));
    let view = cluster.view();
    let there: Vec<_> = view.agents.iter().map(|agent| &agent.id).collect();
    assert_eq!(there, [&agents[1].id, &agents[3].id]);
    let counters = view.counters;
    let found = (
        counters.agent_unreachable_scheduled,
        counters.agent_unreachable_canceled,
        counters.agent_unreachable,
    );
    assert_eq!(found, (4, 1, 2));
}

#[test]
fn the_tasks_of_many_silent_agents_are_lost_no_faster_than_a_scheduler_reads() {
    let mut cluster = Cluster::new();
    let (scheduler, _) = cluster.subscribe(aware());
    let numbered = |number| {
        let pid = format!("slave({number})@127.0.0.1:5051").into();
        AgentSpec { pid, ..agent_spec("cpus:8000") }
    };
    let agents = Vec::from_iter(
        (0..4).map(|number| cluster.register(None, numbered(number), Vec::new(), Vec::new()).0),
    );
    for (number, agent) in agents.iter().enumerate() {
        let tasks = (0..1_200).map(|task| {
            reported(&scheduler.id, &format!("{number}-{task}"), "cpus:1", TaskState::TaskRunning)
        });
        let framework = FrameworkReport { id: scheduler.id.clone(), spec: aware() };
        cluster.register(Some(&agent.id), numbered(number), tasks.collect(), vec![framework]);
    }
    assert_eq!(cluster.wait(seconds(SILENT)).statuses().len(), 2_400);
    assert_eq!(cluster.wait(Duration::from_millis(500)).statuses().len(), 1_200);
    assert_eq!(cluster.wait(Duration::from_millis(500)).statuses().len(), 1_200);
}

#[test]
fn a_master_stops_if_too_many_agents_do_not_reregister() {
    for (limit, gives_up) in [(1.0, false), (0.5, false), (0.49, true), (0.0, true)] {
        let config = Config { recovery_agent_removal_limit: limit, ..config() };
        let mut cluster = Cluster::with(config, Vec::new());
        let (agent, _) = cluster.agent(TOTAL);
        cluster.agent(TOTAL);
        cluster.restart();
        cluster.register(Some(&agent.id), agent_spec(TOTAL), Vec::new(), Vec::new());
        let seen = cluster.wait(seconds(600));
        let gave_up = |effect: &Effect| matches!(effect, Effect::Abort { .. });
        assert_eq!(seen.0.iter().any(gave_up), gives_up, "{limit}");
        // The agent that re-registered has been silent since.
        let given_up = if gives_up { 1 } else { 2 };
        let view = cluster.view();
        assert_eq!(view.unreachable_agents.len(), given_up, "{limit}");
        let of_before = u64::from(!gives_up);
        assert_eq!(view.counters.recovered_agent_removals, of_before, "{limit}");
    }
}
