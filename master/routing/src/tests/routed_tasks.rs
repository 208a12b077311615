//! When agents learn that no gateway has an open request for a task.

use std::time::Duration;

use meros_link::gateway::{FinishingInstance, Hello};
use meros_objects::Event;
use meros_proto::services::Endpoint;
use meros_proto::services::endpoint::Readiness;
use meros_proto::time::Mono;
use serde_json::json;

use super::{connect, entries, put, route, run, started, task};
use crate::{Endpoints, GatewayId, Routing};

const KEY: &str = "task/marathon/web.instance-1";

fn instance() -> Endpoint {
    Endpoint { key: KEY.into(), agent_id: "a".into(), ..task(1) }
}

/// The instance has a route, and its agent has been told so.
fn serving() -> (Routing, GatewayId) {
    let (mut routing, gateway) = started();
    run(&mut routing, instance());
    assert_eq!(list(&mut routing, 0), None, "no route leads to it");
    put(&mut routing, route("default", "web", json!({"domains": ["a.test"]})));
    apply(&mut routing, gateway, &[]);
    assert_eq!(list(&mut routing, 0), Some((vec![60], true)));
    (routing, gateway)
}

/// The timeouts in the agent's new list, and whether it is complete.
fn list(routing: &mut Routing, second: u64) -> Option<(Vec<u32>, bool)> {
    let now = Mono::default() + Duration::from_secs(second);
    let (agent, list) = routing.take_agent_lists(now).lists.pop()?;
    assert_eq!(agent, "a");
    assert!(list.tasks.iter().all(|it| it.task_id == "web.instance-1"));
    Some((list.tasks.iter().map(|it| it.timeout_seconds).collect(), list.complete))
}

/// A gateway applies all changes, and has open requests for these removed instances.
fn apply(routing: &mut Routing, gateway: GatewayId, keys: &[&str]) {
    let update = routing.next_update(gateway).or_else(|| routing.keep_alive(gateway)).unwrap();
    let open =
        keys.iter().map(|key| FinishingInstance { key: (*key).into(), agent_id: "a".into() });
    routing.report_finishing(gateway, update.number, open.collect());
}

fn kill(routing: &mut Routing) {
    routing.apply_endpoints(Endpoints { removed: entries(instance()), ..Endpoints::default() });
}

#[test]
fn a_task_is_released_when_all_gateways_have_withdrawn_it_and_finished_its_requests() {
    let (mut routing, first) = serving();
    let second = connect(&mut routing);
    let before = routing.next_update(second).unwrap().number;
    kill(&mut routing);
    apply(&mut routing, first, &[]);
    routing.report_finishing(second, before, Vec::new());
    assert_eq!(list(&mut routing, 1), None, "the second gateway may still choose it");
    apply(&mut routing, second, &[KEY]);
    assert_eq!(list(&mut routing, 2), None);
    apply(&mut routing, second, &[]);
    assert_eq!(list(&mut routing, 3), Some((vec![], true)));
}

#[test]
fn requests_are_also_awaited_after_the_removal_of_the_route() {
    let (mut routing, gateway) = serving();
    routing.apply_object(&Event::Remove(route("default", "web", json!({})).key));
    apply(&mut routing, gateway, &[KEY]);
    assert_eq!(list(&mut routing, 1), None);
    apply(&mut routing, gateway, &[]);
    assert_eq!(list(&mut routing, 2), Some((vec![], true)));
}

#[test]
fn a_gateway_that_has_left_gets_five_seconds_to_come_back() {
    for comes_back in [false, true] {
        let (mut routing, gateway) = serving();
        kill(&mut routing);
        apply(&mut routing, gateway, &[KEY]);
        routing.remove_gateway(gateway);
        let ask_at = routing.take_agent_lists(Mono::default()).ask_at;
        assert_eq!(ask_at, Some(Mono::default() + Duration::from_secs(5)));
        assert_eq!(list(&mut routing, 4), None);
        if comes_back {
            let gateway = connect(&mut routing);
            apply(&mut routing, gateway, &[KEY]);
        }
        assert_eq!(list(&mut routing, 5), (!comes_back).then_some((vec![], true)));
    }
}

#[test]
fn nothing_waits_for_an_unhealthy_task() {
    let (mut routing, _) = serving();
    run(&mut routing, Endpoint { readiness: Readiness::NotReady.into(), ..instance() });
    assert_eq!(list(&mut routing, 1), Some((vec![], true)));
    run(&mut routing, instance());
    assert_eq!(list(&mut routing, 2), Some((vec![60], true)));
}

#[test]
fn the_timeout_is_the_longest_of_rules_and_gateways_up_to_ten_minutes() {
    let (mut routing, _) = serving();
    routing.add_gateway(Hello { answer_timeout_seconds: 90, ..Hello::default() }).unwrap();
    assert_eq!(list(&mut routing, 1), Some((vec![90], true)));
    for (timeout, expected) in [(300, 300), (86_400, 600), (5, 90)] {
        let rule = json!({"domains": ["b.test"], "timeoutSeconds": timeout});
        put(&mut routing, route("default", "other", rule));
        assert_eq!(list(&mut routing, 1), Some((vec![expected], true)));
    }
}

#[test]
fn a_new_leader_releases_nothing_before_it_has_heard_from_the_gateways_and_the_agent() {
    let mut routing = Routing::default();
    let route = route("default", "web", json!({"domains": ["a.test"]}));
    routing.apply_object(&Event::All(vec![route.into()]));
    routing.complete_certificates();
    routing.add_agent("a");
    assert_eq!(list(&mut routing, 0), None);
    let awaited_agents = vec!["a".to_owned()];
    routing.apply_endpoints(Endpoints { reset: true, awaited_agents, ..Endpoints::default() });
    assert_eq!(list(&mut routing, 1), None);
    let gateway = connect(&mut routing);
    apply(&mut routing, gateway, &[]);
    assert_eq!(list(&mut routing, 10), None, "the agent's tasks aren't known");
    let settled_agents = vec!["a".to_owned()];
    routing.apply_endpoints(Endpoints { settled_agents, ..Endpoints::default() });
    assert_eq!(list(&mut routing, 11), None, "the gateway still has the agent's instances");
    apply(&mut routing, gateway, &[KEY]);
    assert_eq!(list(&mut routing, 12), Some((vec![60], true)));
    apply(&mut routing, gateway, &[]);
    assert_eq!(list(&mut routing, 13), Some((vec![], true)));
}

#[test]
fn a_new_leader_waits_five_seconds_for_gateways() {
    let (mut routing, _) = started();
    put(&mut routing, route("default", "web", json!({"domains": ["a.test"]})));
    run(&mut routing, instance());
    assert_eq!(list(&mut routing, 0), Some((vec![60], false)));
    assert_eq!(list(&mut routing, 4), None);
    assert_eq!(list(&mut routing, 5), Some((vec![60], true)));
}
