//! The extension of the scheduler API: the greeting and the feed of agents.

use std::time::Duration;

use meros_proto::extension::agent::State;
use meros_proto::extension::event::Message;
use meros_proto::extension::{self, Feature};
use meros_proto::v1;
use meros_proto::wire::{self, Encoding};

use crate::testing::{Cluster, Effects, Scheduler, agent_spec, aware, framework_info, spec_of};
use crate::{AgentOrder, DrainOrder, FrameworkSpec, Input, SchedulerEvent};

const TOTAL: &str = "cpus:4;mem:1024";

pub(super) fn opted_in(features: &[Feature]) -> FrameworkSpec {
    let mut info = framework_info(&[]);
    extension::opt_in(&mut info, features);
    spec_of(&info)
}

pub(super) fn events(seen: &Effects, scheduler: &Scheduler) -> Vec<Message> {
    let events = seen.events(scheduler.stream).into_iter();
    events
        .filter_map(|event| match event {
            SchedulerEvent::Extension(message) => Some(message),
            _ => None,
        })
        .collect()
}

pub(super) fn listed(seen: &Effects, scheduler: &Scheduler) -> Vec<extension::Agent> {
    let lists = events(seen, scheduler).into_iter().filter_map(|message| match message {
        Message::Agents(list) => Some(list.agents),
        _ => None,
    });
    lists.flatten().collect()
}

fn states(seen: &Effects, scheduler: &Scheduler) -> Vec<State> {
    listed(seen, scheduler).iter().map(extension::Agent::state).collect()
}

#[test]
fn frameworks_get_only_the_events_that_they_opted_in_to() {
    let mut cluster = Cluster::new();
    let (plain, seen) = cluster.subscribe(aware());
    assert!(events(&seen, &plain).is_empty());
    let (greeted, seen) = cluster.subscribe(opted_in(&[]));
    assert!(matches!(
        seen.events(greeted.stream)[..],
        [
            SchedulerEvent::Subscribed { .. },
            SchedulerEvent::Extension(Message::Hello(_)),
            SchedulerEvent::Heartbeat
        ]
    ));
    let (fed, seen) = cluster.subscribe(opted_in(&[Feature::Agents]));
    let empty = extension::Agents { agents: vec![], begins_snapshot: true, ends_snapshot: true };
    assert_eq!(events(&seen, &fed)[1..], [Message::Agents(empty)]);
    let (_, seen) = cluster.agent(TOTAL);
    assert_eq!([&plain, &greeted, &fed].map(|it| events(&seen, it).len()), [0, 0, 1]);
}

#[test]
fn the_feed_follows_an_agent_through_its_states_and_is_silent_otherwise() {
    let mut cluster = Cluster::new();
    cluster.agent(TOTAL);
    let (it, _) = cluster.subscribe(opted_in(&[Feature::Agents]));
    let (on, seen) = cluster.register(None, agent_spec(TOTAL), vec![], vec![]);
    assert!(matches!(
        seen.events(it.stream)[..],
        [SchedulerEvent::Extension(_), SchedulerEvent::Offers(_)]
    ));
    assert_eq!(states(&seen, &it), [State::Active]);
    for (order, state) in [
        (AgentOrder::Deactivate, State::Deactivated),
        (AgentOrder::Reactivate, State::Active),
        (AgentOrder::Drain(DrainOrder::default()), State::Draining),
    ] {
        assert_eq!(states(&cluster.order(&on.id, order).1, &it), [state]);
    }
    cluster.pong(&on);
    cluster.order(&on.id, AgentOrder::Reactivate);
    let seen = cluster.input(Input::AgentLinkClosed { link: on.link });
    assert_eq!(states(&seen, &it), [State::Disconnected]);
    assert_eq!(states(&cluster.wait(Duration::from_secs(20)), &it), []);
    assert_eq!(states(&cluster.wait(Duration::from_secs(100)), &it), [State::Unreachable; 2]);
    let (on, seen) = cluster.register(Some(&on.id), agent_spec(TOTAL), vec![], vec![]);
    assert_eq!(states(&seen, &it), [State::Active]);
    assert_eq!(states(&cluster.order(&on.id, AgentOrder::MarkGone).1, &it), [State::Gone]);
    let (it, seen) = cluster.resubscribe(&it.id, opted_in(&[Feature::Agents]));
    assert_eq!(states(&seen, &it), [State::Unreachable, State::Gone]);
    let (on, _) = cluster.agent(TOTAL);
    let seen = cluster.input(Input::AgentUnregister { link: on.link, reason: String::new() });
    assert_eq!(states(&seen, &it), [State::Removed]);
}

#[test]
fn a_new_master_lists_the_agents_that_it_awaits_with_their_labels() {
    let mut cluster = Cluster::new();
    let (it, _) = cluster.subscribe(opted_in(&[Feature::Agents]));
    let (on, _) = cluster.agent(TOTAL);
    let rack = [("rack".to_owned(), Some("r1".to_owned()))].into();
    let before = listed(&cluster.order(&on.id, AgentOrder::Label(rack)).1, &it).remove(0);
    let info: v1::AgentInfo = wire::decode(Encoding::Protobuf, &before.agent_info).unwrap();
    assert_eq!(info.attributes[0].name(), "rack");
    cluster.restart();
    let (it, seen) = cluster.resubscribe(&it.id, opted_in(&[Feature::Agents]));
    let awaited = extension::Agent { state: State::Recovered.into(), ..before.clone() };
    assert_eq!(listed(&seen, &it), [awaited]);
    let (_, seen) = cluster.register(Some(&on.id), agent_spec(TOTAL), vec![], vec![]);
    assert_eq!(listed(&seen, &it), [before]);
}
