//! Oversubscribed resources.

use std::time::Duration;

use meros_proto::resources::Resources;
use meros_proto::v1::TaskState;
use meros_proto::v1::framework_info::capability::Type;

use crate::testing::{
    Cluster, Effects, Scheduler, TestAgent, accept, agent_spec, framework_info, launch, refuse,
    resources, spec_of, task,
};
use crate::{AgentOrder, AgentSpec, Effect, Input, Notice, SchedulerCall};

fn lent(text: &str) -> Resources {
    resources(text).into_iter().map(|one| one.with_revocable(true)).collect()
}

/// An agent, and a framework that accepts revocable resources and keeps offers of all others.
fn cluster() -> (Cluster, Scheduler, TestAgent) {
    let mut cluster = Cluster::new();
    let (agent, _) = cluster.agent("cpus:2;mem:100");
    let (taker, _) = cluster.subscribe(spec_of(&framework_info(&[Type::RevocableResources])));
    (cluster, taker, agent)
}

fn lend(cluster: &mut Cluster, agent: &TestAgent, text: &str) -> Effects {
    send(cluster, agent, text, false)
}

fn send(cluster: &mut Cluster, agent: &TestAgent, lends: &str, disk_full: bool) -> Effects {
    cluster.input(Input::AgentOversubscription {
        link: agent.link,
        revocable: lent(lends),
        disk_full,
        docker_down: false,
        docker_inventory: Vec::new(),
    })
}

#[test]
fn oversubscribed_resources_are_shown_and_offered_to_capable_frameworks() {
    let (mut cluster, _, agent) = cluster();
    let seen = lend(&mut cluster, &agent, "cpus:3");
    let offers = seen.offers();
    assert_eq!(offers.len(), 1, "{seen:?}");
    assert_eq!(offers[0].resources.unallocated(), lent("cpus:3"));
    let total = cluster.view().agents[0].spec.resources.clone();
    assert_eq!(total, resources("cpus:2;mem:100") + &lent("cpus:3"));
}

#[test]
fn only_offers_with_revocable_resources_are_rescinded_when_those_change() {
    let (mut cluster, _, agent) = cluster();
    lend(&mut cluster, &agent, "cpus:3");
    let seen = lend(&mut cluster, &agent, "cpus:1");
    assert_eq!(seen.rescinded().len(), 1, "{seen:?}");
    assert_eq!(seen.offers()[0].resources.unallocated(), lent("cpus:1"));
    let seen = lend(&mut cluster, &agent, "cpus:1");
    assert!(seen.0.is_empty(), "{seen:?}");
    let seen = lend(&mut cluster, &agent, "");
    assert_eq!((seen.rescinded().len(), seen.offers().len()), (1, 0));
}

#[test]
fn oversubscription_may_fall_below_what_is_in_use() {
    let (mut cluster, taker, agent) = cluster();
    let offers = lend(&mut cluster, &agent, "cpus:3").offers();
    let mut launched = task("t", &agent.id, "cpus:1");
    if let Ok(spec) = &mut launched.spec {
        spec.resources = lent("cpus:2");
    }
    cluster.call(&taker, accept(&offers, vec![launch(vec![launched])], refuse(3_600.0)));
    for (text, free) in [("cpus:1", ""), ("cpus:4", "cpus:2"), ("cpus:2", "")] {
        let offers = lend(&mut cluster, &agent, text).offers();
        let offered: Resources = offers.iter().map(|offer| offer.resources.unallocated()).sum();
        assert_eq!(offered, lent(free), "{text}");
    }
    cluster.update(&agent, &taker.id, "t", TaskState::TaskGone);
    let seen = cluster.wait(Duration::from_secs(1));
    assert_eq!(seen.offer().resources.unallocated(), lent("cpus:2"));
}

#[test]
fn unregistered_agents_cannot_oversubscribe() {
    let (mut cluster, _, agent) = cluster();
    let stranger = TestAgent { link: crate::LinkRef(99), ..agent };
    let seen = lend(&mut cluster, &stranger, "cpus:1");
    let is_told = |effect: &Effect| {
        matches!(effect, Effect::Notice(Notice::AgentMessageDropped { message: "Lending", .. }))
    };
    assert!(seen.0.iter().any(is_told), "{seen:?}");
}

#[test]
fn an_agent_with_a_full_disk_is_offered_again_once_it_has_space_and_is_active() {
    let mut cluster = Cluster::new();
    let (scheduler, agent) = cluster.running(spec_of(&framework_info(&[])));
    cluster.call(&scheduler, SchedulerCall::Revive { roles: Vec::new() });
    let is_active = |cluster: &mut Cluster| cluster.view().agents[0].active;
    assert_eq!(send(&mut cluster, &agent, "", true).rescinded().len(), 1);
    assert!(!is_active(&mut cluster) && cluster.view().agents[0].connected);
    let revived = cluster.call(&scheduler, SchedulerCall::Revive { roles: Vec::new() });
    assert!(revived.offers().is_empty());
    assert_eq!(cluster.view().frameworks[0].tasks.len(), 1, "what runs stays");

    // Neither an operator's call nor a new registration frees disk space.
    cluster.order(&agent.id, AgentOrder::Deactivate);
    let (_, seen) = cluster.order(&agent.id, AgentOrder::Reactivate);
    assert!(seen.offers().is_empty() && !is_active(&mut cluster));
    cluster.order(&agent.id, AgentOrder::Deactivate);
    assert!(send(&mut cluster, &agent, "", false).offers().is_empty());
    let (_, seen) = cluster.order(&agent.id, AgentOrder::Reactivate);
    assert!(!seen.offers().is_empty() && is_active(&mut cluster));

    let spec = AgentSpec { disk_full: true, ..agent_spec("cpus:2;mem:100") };
    let (full, seen) = cluster.register(None, spec, Vec::new(), Vec::new());
    assert!(seen.offers().is_empty());
    assert_eq!(send(&mut cluster, &full, "", false).offers().len(), 1);
}
