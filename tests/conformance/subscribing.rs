//! SUBSCRIBE, and the end of a stream.

use meros_test_kit::until;
use serde_json::json;

use crate::http::text;
use crate::rule::{capabilities, rule, subscription};
use crate::scheduler::resubscription;

#[tokio::test]
async fn a_new_framework_gets_its_id_and_a_heartbeat_at_once() {
    rule(0, async |client| {
        let mut scheduler = client.subscribe(json!({})).await;
        assert!(!scheduler.framework.is_empty());
        assert_eq!(scheduler.subscribed["heartbeat_interval_seconds"].as_f64(), Some(15.0));
        let info = &scheduler.subscribed["master_info"];
        assert_eq!(info["port"], if client.is_secure { 5050 } else { client.master.port() });
        // pymesos compares it with integers.
        let version: Vec<_> = text(&info["version"]).split('.').map(str::parse::<u32>).collect();
        assert!(version.len() == 3 && version.iter().all(Result::is_ok), "{info}");
        assert_eq!(scheduler.next_of_all().await, Some(json!({"type": "HEARTBEAT"})));
    })
    .await;
}

#[tokio::test]
async fn the_newest_subscription_takes_over_and_gets_the_offers_anew() {
    rule(1, async |client| {
        let fields = json!({"failover_timeout": 1000});
        let mut old = client.subscribe(fields.clone()).await;
        let offer = old.offer().await;
        let mut new = client.resubscribe(&old.framework, fields).await;
        assert_eq!(new.framework, old.framework);
        let error = old.event("ERROR").await;
        assert_eq!(error["error"]["message"], "Framework failed over");
        assert_eq!(old.next().await, None);
        let event = new.next().await.expect("an event");
        assert_eq!(event["type"], "OFFERS", "no RESCIND of the older offers: {event}");
        assert_ne!(event["offers"]["offers"][0]["id"], offer["id"]);
        new.accepted(json!({"type": "TEARDOWN"})).await;
    })
    .await;
}

#[tokio::test]
async fn an_id_that_the_master_does_not_know_is_taken_as_it_is() {
    rule(0, async |client| {
        let id = format!("from-another-master-{}", client.encoding.media_type().len());
        assert_eq!(client.resubscribe(&id, json!({})).await.framework, id);
    })
    .await;
}

#[tokio::test]
async fn a_framework_that_was_torn_down_may_not_come_back() {
    rule(0, async |client| {
        let mut scheduler = client.subscribe(json!({"failover_timeout": 1000})).await;
        scheduler.accepted(json!({"type": "TEARDOWN"})).await;
        while scheduler.next().await.is_some() {}
        let info = subscription(json!({}))["subscribe"]["framework_info"].clone();
        let refusal = client.refusal(&resubscription(&scheduler.framework, &info)).await;
        assert_eq!(refusal, "Framework has been removed");
    })
    .await;
}

#[tokio::test]
async fn a_framework_ends_with_its_stream_unless_it_has_a_failover_timeout() {
    rule(0, async |client| {
        for (timeout, comes_back) in [(0, false), (1000, true)] {
            let scheduler = client.subscribe(json!({"failover_timeout": timeout})).await;
            let (id, stream_id) = (scheduler.framework.clone(), scheduler.stream_id.clone());
            drop(scheduler);
            let revive = json!({"type": "REVIVE", "framework_id": {"value": id}});
            let headers = format!("Mesos-Stream-Id: {stream_id}\r\n");
            // The framework is disconnected or already removed.
            let after = if comes_back { 403 } else { 400 };
            until("that the end of the stream is noticed", async || {
                match client.post(&headers, &revive).await.status {
                    status if status == after => Ok(()),
                    status => Err(status),
                }
            })
            .await;
            let info = subscription(json!({}))["subscribe"]["framework_info"].clone();
            if comes_back {
                client.resubscribe(&id, json!({})).await;
            } else {
                client.refusal(&resubscription(&id, &info)).await;
            }
        }
    })
    .await;
}

#[tokio::test]
async fn an_invalid_framework_gets_an_error_event() {
    rule(0, async |client| {
        let multi_role = || capabilities(&["MULTI_ROLE"]);
        for fields in [
            json!({"role": "a b"}),
            json!({"role": "/a"}),
            json!({"role": "a//b"}),
            json!({"role": "-a"}),
            json!({"role": "a/.."}),
            json!({"roles": ["a"]}),
            json!({"role": "a", "capabilities": multi_role()}),
            json!({"roles": ["a", "a"], "capabilities": multi_role()}),
            json!({"failover_timeout": 1e10}),
            json!({"offer_filters": {"*": {"min_allocatable_resources": {"quantities": [{}]}}}}),
        ] {
            client.refusal(&subscription(fields)).await;
        }
        let mut call = subscription(json!({"roles": ["a"], "capabilities": multi_role()}));
        call["subscribe"]["suppressed_roles"] = json!(["b"]);
        client.refusal(&call).await;
    })
    .await;
}

#[tokio::test]
async fn the_ids_of_a_subscription_must_agree() {
    rule(0, async |client| {
        let mut call = subscription(json!({"id": {"value": "a"}}));
        assert_eq!(client.post("", &call).await.status, 400);
        call["framework_id"] = json!({"value": "b"});
        assert_eq!(client.post("", &call).await.status, 400);
    })
    .await;
}
