//! Reclaiming resources from frameworks above their fair share.

use std::time::Duration;

use meros_proto::caller::Caller;
use meros_proto::resources::Resources;
use meros_proto::v1::framework_info::capability::Type;
use meros_proto::v1::{self, TaskState};

use crate::registry::{MachineId, Unavailability, Window};
use crate::testing::{
    Cluster, Effects, Scheduler, TestAgent, accept, agent_spec, config, framework_info, launch,
    refuse, reported, resources, spec_in, spec_of, task,
};
use crate::{
    AgentMessage, Config, Effect, FrameworkSpec, Input, InverseOffer, MaintenanceOrder, ReplyTo,
    SchedulerEvent, TaskReport,
};

const PATIENCE: Duration = Duration::from_secs(60);

fn asked(seen: &Effects) -> Vec<std::sync::Arc<InverseOffer>> {
    let events = seen.0.iter().filter_map(|effect| match effect {
        Effect::Event { event: SchedulerEvent::InverseOffers(offers), .. } => Some(offers),
        _ => None,
    });
    events.flatten().cloned().collect()
}

fn is_rescinded(effect: &Effect) -> bool {
    matches!(effect, Effect::Event { event: SchedulerEvent::RescindInverseOffer(_), .. })
}

fn preempted(seen: &Effects, agent: &TestAgent) -> Vec<String> {
    let messages = seen.to_agent(agent.link).into_iter();
    let tasks = messages.filter_map(|message| match message {
        AgentMessage::PreemptTask { task, .. } => Some(task.to_string()),
        _ => None,
    });
    tasks.collect()
}

/// A framework that may stay away for an hour.
fn hog_spec() -> FrameworkSpec {
    let info = framework_info(&[Type::RevocableResources]);
    spec_of(&v1::FrameworkInfo { failover_timeout: Some(3_600.0), ..info })
}

/// The agent lends two revocable CPUs.
fn lend(cluster: &mut Cluster, agent: &TestAgent) {
    let lent: Resources =
        resources("cpus:2").into_iter().map(|one| one.with_revocable(true)).collect();
    cluster.input(Input::AgentOversubscription {
        link: agent.link,
        revocable: lent,
        disk_full: false,
        docker_down: false,
        docker_inventory: Vec::new(),
    });
}

/// One framework uses a whole agent with four tasks, half of them with revocable resources.
fn hogged(reclaim: Option<Duration>) -> (Cluster, Scheduler, TestAgent) {
    // The agents of these tests don't answer pings.
    let ping_interval = Duration::from_secs(3_600);
    let mut cluster = Cluster::with(Config { reclaim, ping_interval, ..config() }, Vec::new());
    let (agent, _) = cluster.agent("cpus:2;mem:200");
    lend(&mut cluster, &agent);
    let (hog, seen) = cluster.subscribe(hog_spec());
    let tasks = [("a", false), ("b", false), ("c", true), ("d", true)].map(|(id, is_lent)| {
        let mut launched = task(id, &agent.id, if is_lent { "cpus:1" } else { "cpus:1;mem:100" });
        if let Ok(spec) = &mut launched.spec {
            let held = std::mem::take(&mut spec.resources).into_iter();
            spec.resources = held.map(|one| one.with_revocable(is_lent)).collect();
        }
        launched
    });
    let launched = accept(&seen.offers(), vec![launch(tasks.to_vec())], refuse(3_600.0));
    cluster.call(&hog, launched);
    (cluster, hog, agent)
}

#[test]
fn frameworks_above_their_fair_share_are_asked_and_then_lose_revocable_tasks() {
    let (mut cluster, _, agent) = hogged(Some(PATIENCE));
    assert!(asked(&cluster.wait(2 * PATIENCE)).is_empty(), "nobody else wants anything");
    cluster.subscribe(spec_in("other"));
    let seen = cluster.wait(PATIENCE);
    let offers = asked(&seen);
    assert_eq!(offers.len(), 1, "{seen:?}");
    assert_eq!(offers[0].resources.revocable().cpus(), resources("cpus:2").cpus());
    assert_eq!(offers[0].unavailability.start, cluster.now.wall + PATIENCE);
    assert_eq!(preempted(&seen, &agent), [""; 0]);
    let seen = cluster.wait(PATIENCE);
    assert_eq!(preempted(&seen, &agent), ["c", "d"]);
}

#[test]
fn resources_are_only_reclaimed_if_configured() {
    let (mut cluster, _, agent) = hogged(None);
    cluster.subscribe(spec_in("other"));
    let seen = cluster.wait(10 * PATIENCE);
    assert!(asked(&seen).is_empty() && preempted(&seen, &agent).is_empty());
}

#[test]
fn free_resources_are_used_before_reclaiming() {
    let (mut cluster, _, _) = hogged(Some(PATIENCE));
    cluster.subscribe(spec_in("other"));
    cluster.agent("cpus:8;mem:800");
    assert!(asked(&cluster.wait(PATIENCE)).is_empty());
}

#[test]
fn an_inverse_offer_is_rescinded_once_all_have_their_fair_share() {
    let (mut cluster, _, _) = hogged(Some(PATIENCE));
    let (other, _) = cluster.subscribe(spec_in("other"));
    assert_eq!(asked(&cluster.wait(PATIENCE)).len(), 1);
    cluster.call(&other, crate::SchedulerCall::Teardown);
    let seen = cluster.wait(PATIENCE);
    assert!(seen.0.iter().any(is_rescinded) && asked(&seen).is_empty(), "{seen:?}");
}

#[test]
fn a_disconnected_framework_is_asked_when_it_returns_and_only_then_has_a_deadline() {
    // Disconnected before the request, or after it.
    for was_asked in [false, true] {
        let (mut cluster, hog, agent) = hogged(Some(PATIENCE));
        cluster.subscribe(spec_in("other"));
        if was_asked {
            assert_eq!(asked(&cluster.wait(PATIENCE)).len(), 1);
        }
        cluster.input(Input::StreamClosed { stream: hog.stream });
        let seen = cluster.wait(5 * PATIENCE / 2);
        assert!(asked(&seen).is_empty());
        assert_eq!(preempted(&seen, &agent), [""; 0], "was asked: {was_asked}");

        let (_, seen) = cluster.resubscribe(&hog.id, hog_spec());
        let offers = asked(&seen);
        assert_eq!(offers.len(), 1, "{seen:?}");
        assert_eq!(offers[0].unavailability.start, cluster.now.wall + PATIENCE);
        let seen = cluster.wait(PATIENCE);
        assert_eq!(preempted(&seen, &agent), [""; 0], "was asked: {was_asked}");
        assert!(asked(&seen).is_empty(), "the inverse offer is still valid");
        assert_eq!(preempted(&cluster.wait(PATIENCE / 2), &agent), ["c", "d"]);
    }
}

#[test]
fn resources_of_a_disconnected_agent_are_requested_when_it_returns() {
    let (mut cluster, hog, agent) = hogged(Some(PATIENCE));
    cluster.subscribe(spec_in("other"));
    cluster.input(Input::AgentLinkClosed { link: agent.link });
    assert!(asked(&cluster.wait(3 * PATIENCE / 2)).is_empty());

    let tasks = [("a", false), ("b", false), ("c", true), ("d", true)].map(|(id, is_lent)| {
        let text = if is_lent { "cpus:1" } else { "cpus:1;mem:100" };
        let report = reported(&hog.id, id, text, TaskState::TaskRunning);
        let held = report.resources.into_iter().map(|one| one.with_revocable(is_lent)).collect();
        TaskReport { resources: held, ..report }
    });
    let spec = agent_spec("cpus:2;mem:200");
    let (agent, seen) = cluster.register(Some(&agent.id), spec, tasks.to_vec(), Vec::new());
    assert_eq!(asked(&seen).len(), 1, "{seen:?}");
    lend(&mut cluster, &agent);
    assert_eq!(preempted(&cluster.wait(PATIENCE), &agent), [""; 0]);
    assert_eq!(preempted(&cluster.wait(PATIENCE / 2), &agent), ["c", "d"]);
}

#[test]
fn nothing_is_reclaimed_on_machines_with_planned_maintenance() {
    // The maintenance is planned before the request, or after it.
    for was_asked in [false, true] {
        let (mut cluster, _, agent) = hogged(Some(PATIENCE));
        cluster.subscribe(spec_in("other"));
        if was_asked {
            assert_eq!(asked(&cluster.wait(PATIENCE)).len(), 1);
        }
        let start = cluster.now.wall + 100 * PATIENCE;
        let machine = MachineId::new("host", "127.0.0.1").expect("it has a name");
        let unavailability = Unavailability { start, duration: None };
        let order =
            MaintenanceOrder::Schedule(vec![Window { machines: [machine].into(), unavailability }]);
        let reply = ReplyTo(cluster.number());
        let seen = cluster.input(Input::Maintain { caller: Caller::default(), reply, order });
        assert_eq!(asked(&seen)[0].unavailability.start, start);

        let seen = cluster.wait(5 * PATIENCE);
        assert_eq!(preempted(&seen, &agent), [""; 0], "was asked: {was_asked}");
        assert!(!seen.0.iter().any(is_rescinded), "the inverse offer for maintenance stays");
    }
}
