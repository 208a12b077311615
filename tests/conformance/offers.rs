//! Offers: their contents, who gets them, and when they are repeated.

use serde_json::{Value, json};

use crate::http::list;
use crate::rule::{capabilities, framework, rule, scalar, subscription, with};
use crate::scheduler::Scheduler;

fn decline(offer: &Value, seconds: f64) -> Value {
    json!({"type": "DECLINE", "decline": {
        "offer_ids": [offer["id"]], "filters": {"refuse_seconds": seconds},
    }})
}

/// Checks that no offer is on its way, by waiting for the answer to a later call.
async fn is_offered_nothing(scheduler: &mut Scheduler) {
    let ask = json!({"tasks": [{"task_id": {"value": "nobody"}}]});
    scheduler.accepted(json!({"type": "RECONCILE", "reconcile": ask})).await;
    let event = scheduler.next().await.expect("an event");
    assert_eq!(event["type"], "UPDATE", "{event}");
}

#[tokio::test]
async fn an_offer_is_for_one_agent_and_one_role() {
    rule(1, async |client| {
        let info = json!({"roles": ["web"], "capabilities": [{"type": "MULTI_ROLE"}]});
        let mut scheduler = client.subscribe(info).await;
        let offer = scheduler.offer().await;
        assert_eq!(offer["allocation_info"], json!({"role": "web"}));
        for resource in list(&offer["resources"]) {
            assert_eq!(resource["allocation_info"], json!({"role": "web"}), "{resource}");
        }
        for field in ["id", "framework_id", "agent_id", "hostname"] {
            assert!(!offer[field].is_null(), "{field}: {offer}");
        }
        assert_eq!(offer["url"]["scheme"], "http");
        assert!(offer["url"]["address"]["port"].is_u64(), "{offer}");
    })
    .await;
}

#[tokio::test]
async fn resources_are_written_as_the_framework_reads_them() {
    rule(1, async |client| {
        let mut old = client.subscribe(json!({})).await;
        let offer = old.offer().await;
        for resource in list(&offer["resources"]) {
            assert_eq!(resource["role"], "*", "{resource}");
            assert!(resource["reservations"].is_null(), "{resource}");
        }
        drop(old);
        let refined = json!({"capabilities": capabilities(&["RESERVATION_REFINEMENT"])});
        let mut new = client.subscribe(refined).await;
        let offer = new.offer().await;
        for resource in list(&offer["resources"]) {
            assert!(resource["role"].is_null(), "{resource}");
        }
    })
    .await;
}

#[tokio::test]
async fn declined_resources_are_offered_again_after_a_revive() {
    rule(1, async |client| {
        let mut scheduler = client.subscribe(json!({})).await;
        let offer = scheduler.offer().await;
        scheduler.accepted(decline(&offer, 10_000.0)).await;
        is_offered_nothing(&mut scheduler).await;
        scheduler.accepted(json!({"type": "REVIVE"})).await;
        let again = scheduler.offer().await;
        assert_eq!(again["agent_id"], offer["agent_id"]);
        assert_ne!(again["id"], offer["id"]);
        // Unknown offers are ignored.
        scheduler.accepted(decline(&offer, 0.0)).await;
    })
    .await;
}

#[tokio::test]
async fn a_short_refusal_ends_by_itself() {
    rule(1, async |client| {
        let mut scheduler = client.subscribe(json!({})).await;
        let offer = scheduler.offer().await;
        scheduler.accepted(decline(&offer, 0.1)).await;
        assert_eq!(scheduler.offer().await["agent_id"], offer["agent_id"]);
    })
    .await;
}

#[tokio::test]
async fn a_suppressed_framework_is_offered_nothing_until_it_revives() {
    rule(1, async |client| {
        let mut scheduler = client.subscribe(json!({})).await;
        let offer = scheduler.offer().await;
        scheduler.accepted(json!({"type": "SUPPRESS"})).await;
        scheduler.accepted(decline(&offer, 0.0)).await;
        is_offered_nothing(&mut scheduler).await;
        // One unknown role makes the whole call void.
        let revive = json!({"roles": ["*", "not-mine"]});
        scheduler.accepted(json!({"type": "REVIVE", "revive": revive})).await;
        is_offered_nothing(&mut scheduler).await;
        scheduler.accepted(json!({"type": "REVIVE", "revive": {"roles": ["*"]}})).await;
        scheduler.offer().await;
    })
    .await;
}

#[tokio::test]
async fn a_framework_without_roles_is_offered_nothing() {
    rule(1, async |client| {
        let fields = json!({"capabilities": capabilities(&["MULTI_ROLE"])});
        let mut scheduler = client.subscribe(fields).await;
        is_offered_nothing(&mut scheduler).await;
    })
    .await;
}

#[tokio::test]
async fn offer_constraints_choose_among_agents() {
    rule(1, async |client| {
        let constrained = |predicate: Value| {
            let constraint =
                json!({"selector": {"pseudoattribute_type": "HOSTNAME"}, "predicate": predicate});
            let group = json!({"attribute_constraints": [constraint]});
            let mut call = subscription(json!({}));
            call["subscribe"]["offer_constraints"] =
                json!({"role_constraints": {"*": {"groups": [group]}}});
            call
        };
        for (predicate, offered) in [
            (json!({"exists": {}}), true),
            (json!({"not_exists": {}}), false),
            (json!({"text_matches": {"regex": ".+"}}), true),
            (json!({"text_matches": {"regex": "no-such-host"}}), false),
            (json!({"text_not_equals": {"value": "no-such-host"}}), true),
        ] {
            let mut scheduler = client.subscribe_by(&constrained(predicate)).await;
            match offered {
                true => drop(scheduler.offer().await),
                false => is_offered_nothing(&mut scheduler).await,
            }
        }
        for predicate in [json!({}), json!({"text_matches": {"regex": "("}})] {
            client.refusal(&constrained(predicate)).await;
        }
        let mut empty = subscription(json!({}));
        empty["subscribe"]["offer_constraints"] = json!({"role_constraints": {"*": {}}});
        client.refusal(&empty).await;
    })
    .await;
}

#[tokio::test]
async fn a_framework_can_set_the_minimum_size_of_offers() {
    rule(1, async |client| {
        let at_least = |cpus: f64| {
            let quantities = json!([{"quantities": {"cpus": {"value": cpus}}}]);
            json!({"offer_filters": {"*": {"min_allocatable_resources": {"quantities": quantities}}}})
        };
        let mut scheduler = client.subscribe(at_least(1e6)).await;
        is_offered_nothing(&mut scheduler).await;
        let info = with(framework(at_least(0.1)), json!({"id": {"value": scheduler.framework}}));
        let update = json!({"type": "UPDATE_FRAMEWORK", "update_framework": {"framework_info": info}});
        assert_eq!(scheduler.call(update).await.status, 200);
        let offer = scheduler.offer().await;
        let cpus = list(&offer["resources"]).iter().find(|resource| resource["name"] == "cpus");
        assert!(cpus.is_some_and(|cpus| cpus["scalar"]["value"].as_f64() >= scalar("cpus", 0.1)["scalar"]["value"].as_f64()));
    })
    .await;
}
