//! HTTP status codes of the scheduler API.

use meros_proto::wire::Encoding;
use meros_test_kit::until;
use serde_json::json;

use crate::raw_http::{exchange, header};
use crate::rule::{rule, subscription};

#[tokio::test]
async fn only_post_is_allowed() {
    rule(0, async |client| {
        let get = format!(
            "GET /api/v1/scheduler HTTP/1.1\r\nHost: {}\r\nConnection: close\r\n\r\n",
            client.master
        );
        let answer = exchange(client.master, get.as_bytes()).await;
        assert_eq!((answer.status, header(&answer.head, "Allow")), (405, Some("POST")));
    })
    .await;
}

#[tokio::test]
async fn a_body_that_is_no_call_is_refused() {
    rule(0, async |client| {
        let headers = format!("Content-Type: {}\r\n", client.encoding);
        let garbage: &[&[u8]] = match client.encoding {
            Encoding::Json => &[b"", b"{", b"[]", br#"{"type": 1}"#, b"\xff"],
            Encoding::Protobuf => &[b"\xff", b"\x0a\xff\x01"],
        };
        for body in garbage {
            let answer = client.post_bytes(&headers, body).await;
            assert_eq!(answer.status, 400, "{body:?}: {answer:?}");
        }
        for call in [
            json!({}),
            json!({"type": "SUBSCRIBE"}),
            json!({"type": "REVIVE"}),
            json!({"type": "ACCEPT", "framework_id": {"value": "f"}}),
        ] {
            let answer = client.post("", &call).await;
            assert_eq!(answer.status, 400, "{call}: {answer:?}");
        }
        let answer = client.post("Mesos-Stream-Id: x\r\n", &subscription(json!({}))).await;
        assert_eq!(answer.status, 400, "{answer:?}");
    })
    .await;
}

#[tokio::test]
async fn a_call_belongs_to_a_subscribed_framework_and_its_present_stream() {
    rule(0, async |client| {
        let revive = |id: &str| json!({"type": "REVIVE", "framework_id": {"value": id}});
        assert_eq!(client.post("", &revive("never-was")).await.status, 400);
        let scheduler = client.subscribe(json!({"failover_timeout": 1000})).await;
        let id = scheduler.framework.clone();
        let older = client.resubscribe(&id, json!({"failover_timeout": 1000})).await;
        for headers in [
            String::new(),
            format!("Mesos-Stream-Id: {}\r\n", scheduler.stream_id),
            "Mesos-Stream-Id: x\r\n".to_owned(),
        ] {
            let answer = client.post(&headers, &revive(&id)).await;
            assert_eq!(answer.status, 400, "{headers:?}: {answer:?}");
        }
        let live = format!("Mesos-Stream-Id: {}\r\n", older.stream_id);
        let accepted = client.post(&live, &revive(&id)).await;
        assert_eq!((accepted.status, &*accepted.body), (202, ""));
        assert_eq!(older.call(json!({"type": "UNKNOWN"})).await.status, 501);
        drop(older);
        until("that the framework is disconnected", async || {
            match client.post(&live, &revive(&id)).await.status {
                403 => Ok(()),
                status => Err(status),
            }
        })
        .await;
        // The framework has a failover timeout and must be removed.
        let last = client.resubscribe(&id, json!({})).await;
        last.accepted(json!({"type": "TEARDOWN"})).await;
    })
    .await;
}

#[tokio::test]
async fn each_subscription_has_a_stream_id_of_its_own() {
    rule(0, async |client| {
        let first = client.subscribe(json!({})).await;
        let second = client.subscribe(json!({})).await;
        assert_ne!(first.stream_id, second.stream_id);
        assert!((1..=128).contains(&first.stream_id.len()), "{}", first.stream_id);
    })
    .await;
}
