//! Hosts that are dead, copied or replaced.

use std::time::Duration;

use meros_proto::caller::Caller;
use meros_proto::extension::Feature;
use meros_proto::v1;
use meros_proto::versions::HOST_DEAD;
use meros_proto::wire::{self, Encoding};

use super::extension::{listed, opted_in};
use crate::registry::State;
use crate::testing::{Cluster, Effects, TestAgent, agent_spec};
use crate::{AgentMessage, AgentRegister, AgentSpec, Input, LinkRef};

fn certified() -> AgentSpec {
    AgentSpec { holder: Some("h".to_owned()), ..agent_spec("cpus:1") }
}

/// Whether the agent's id is taken from a host with another boot id.
fn is_taken_from_other_boot(cluster: &mut Cluster, agent: &TestAgent) -> bool {
    let link = LinkRef(cluster.number());
    let seen = cluster.input(Input::AgentRegister(Box::new(AgentRegister {
        caller: Caller::anonymous(Some(([10, 0, 0, 9], 1).into())),
        link,
        agent_id: Some(agent.id.clone()),
        spec: certified(),
        boot_id: "other".to_owned(),
        incarnation: String::new(),
        tasks: Vec::new(),
        frameworks: Vec::new(),
        operations: Vec::new(),
        executors: Vec::new(),
    })));
    matches!(seen.to_agent(link)[0], AgentMessage::Registered { .. })
}

#[test]
fn a_copy_is_refused_and_reported_while_the_connected_agent_answers() {
    let mut cluster = Cluster::new();
    let (agent, _) = cluster.register(None, certified(), Vec::new(), Vec::new());
    for _ in 0..3 {
        assert!(!is_taken_from_other_boot(&mut cluster, &agent));
        cluster.pong(&agent);
        cluster.wait(Duration::from_secs(6));
    }
    let view = cluster.view().agents[0].clone();
    assert!(view.connected);
    assert_eq!(view.duplicate.and_then(|it| it.address), Some([10, 0, 0, 9].into()));

    // Once the connected one is switched off, the other is no duplicate any more.
    assert!(!is_taken_from_other_boot(&mut cluster, &agent));
    cluster.wait(Duration::from_secs(6));
    assert!(is_taken_from_other_boot(&mut cluster, &agent));
    assert_eq!(cluster.view().agents[0].duplicate, None);
}

#[test]
fn a_host_that_lost_power_returns_once_its_old_link_has_not_answered() {
    let mut cluster = Cluster::new();
    let (agent, _) = cluster.register(None, certified(), Vec::new(), Vec::new());
    for (seconds, is_taken) in [(0, false), (4, false), (1, true)] {
        cluster.wait(Duration::from_secs(seconds));
        assert_eq!(is_taken_from_other_boot(&mut cluster, &agent), is_taken);
    }
    assert_eq!(cluster.view().agents[0].duplicate, None);
}

#[test]
fn a_host_is_presumed_dead_only_until_its_agent_answers() {
    let mut cluster = Cluster::new();
    let (framework, _) = cluster.subscribe(opted_in(&[Feature::Agents]));
    let (agent, _) = cluster.agent("cpus:1");
    let marks = |seen: Effects, to: &_| {
        Vec::from_iter(
            listed(&seen, to).iter().map(|it| it.runtimes.iter().any(|it| it == HOST_DEAD)),
        )
    };
    let dead = || Input::AgentHostDead { agent: agent.id.clone() };
    assert!(marks(cluster.input(dead()), &framework).is_empty(), "it has answered since the probe");
    cluster.input(Input::AgentSuspected { agent: agent.id.clone() });
    assert_eq!(marks(cluster.input(dead()), &framework), [true]);
    assert_eq!(marks(cluster.pong(&agent), &framework), [false]);

    cluster.restart();
    let (framework, _) = cluster.resubscribe(&framework.id, opted_in(&[Feature::Agents]));
    assert_eq!(marks(cluster.input(dead()), &framework), [true]);
    let (_, seen) = cluster.register(Some(&agent.id), agent_spec("cpus:1"), Vec::new(), Vec::new());
    assert_eq!(marks(seen, &framework), [false]);
}

#[test]
fn the_registry_knows_where_an_unreachable_agent_was() {
    let mut cluster = Cluster::new();
    let (agent, _) = cluster.register(None, certified(), Vec::new(), Vec::new());
    cluster.wait(Duration::from_secs(100));
    let state = State::fold(&cluster.log).expect("the log of a master");
    assert!(state.unreachable_since(&agent.id).is_some());
    assert_eq!(state.location(&agent.id).map(|it| &*it.hostname), Some(&*certified().hostname));
}

#[test]
fn a_new_leader_stops_waiting_for_an_agent_whose_address_a_new_one_has() {
    let named_by_address = || {
        let spec = agent_spec("cpus:1");
        let mut info: v1::AgentInfo = wire::decode(Encoding::Protobuf, &spec.raw).unwrap();
        (info.hostname, info.port) = (Some(spec.ip_text()), Some(spec.port.into()));
        let raw = wire::encode(Encoding::Protobuf, &info);
        AgentSpec { hostname: info.hostname().into(), raw: raw.into(), ..spec }
    };
    let mut cluster = Cluster::new();
    let (former, _) = cluster.register(None, named_by_address(), Vec::new(), Vec::new());
    cluster.restart();
    cluster.register(None, named_by_address(), Vec::new(), Vec::new());
    let view = cluster.view();
    assert!(view.recovered_agents.is_empty());
    assert_eq!(view.unreachable_agents[0].0, former.id);
}
