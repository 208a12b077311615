//! Executor API: which calls are accepted, and how others are refused.

use serde_json::{Value, json};

use crate::executor::{Caller, request};
use crate::hosted::Hosted;
use crate::raw_http::{exchange, header};
use crate::rule::{rule, with};

#[tokio::test]
async fn executor_calls_are_posts_with_a_content_type() {
    rule(1, async |client| {
        let hosted = Hosted::launch(client, &["t"], json!({}), json!({})).await;
        let agent = hosted.caller.agent;
        let token = hosted.caller.authorization();
        let get = format!(
            "GET /api/v1/executor HTTP/1.1\r\nHost: {agent}\r\n{token}Connection: close\r\n\r\n"
        );
        let answer = exchange(agent, get.as_bytes()).await;
        assert_eq!((answer.status, header(&answer.head, "Allow")), (405, Some("POST")));
        let own = format!("Content-Type: {}\r\n", client.encoding);
        for (headers, body, refused) in [
            ("", &b"{}"[..], 400),
            ("Content-Type: text/plain\r\n", b"{}", 415),
            (&own, b"\xff\xff", 400),
            (&own, b"", 400),
        ] {
            let answer = exchange(agent, &request(agent, &format!("{token}{headers}"), body)).await;
            assert_eq!(answer.status, refused, "{headers:?} {body:?}: {answer:?}");
        }
        let subscribe = json!({"type": "SUBSCRIBE", "subscribe": {}});
        let answer = exchange(agent, &hosted.caller.request("text/html", subscribe)).await;
        assert_eq!(answer.status, 406, "{answer:?}");
        hosted.end().await;
    })
    .await;
}

#[tokio::test]
async fn executor_calls_need_a_subscribed_executor() {
    rule(1, async |client| {
        let hosted = Hosted::launch(client, &["t"], json!({}), json!({})).await;
        let message = json!({"type": "MESSAGE", "message": {"data": "aGVsbG8="}});
        let known = hosted.caller.clone();
        for (caller, status, why) in [
            (
                Caller { framework: "none".to_owned(), ..known.clone() },
                400,
                "Framework cannot be found",
            ),
            (Caller { id: "none".to_owned(), ..known.clone() }, 400, "Executor cannot be found"),
            (known.clone(), 403, "Executor is not subscribed"),
        ] {
            let answer = caller.call(message.clone()).await;
            assert_eq!((answer.status, answer.body.contains(why)), (status, true), "{answer:?}");
            // The agent doesn't look up the executor.
            assert_eq!(caller.call(json!({"type": "HEARTBEAT"})).await.status, 202);
        }
        let executor = known.subscribe(&[], &[]).await;
        executor.accepted(message).await;
        hosted.end().await;
    })
    .await;
}

#[tokio::test]
async fn an_incomplete_update_is_refused_and_changes_nothing() {
    rule(1, async |client| {
        let mut hosted = Hosted::launch(client, &["t"], json!({}), json!({})).await;
        let mut executor = hosted.caller.clone().subscribe(&[], &[]).await;
        executor.event("LAUNCH").await;
        let good = executor.unsent("t", "TASK_RUNNING", 1)["status"].clone();
        let refused = |fields: Value| json!({"status": with(good.clone(), fields)});
        for update in [
            json!({}),
            refused(json!({"uuid": null})),
            refused(json!({"uuid": "c2hvcnQ="})),
            refused(json!({"source": null})),
            refused(json!({"source": "SOURCE_AGENT"})),
            refused(json!({"state": "TASK_STAGING"})),
            refused(json!({"executor_id": {"value": "another"}})),
        ] {
            let answer = executor.call(json!({"type": "UPDATE", "update": update})).await;
            assert_eq!(answer.status, 400, "{update}: {answer:?}");
        }
        for call in [json!({"type": "UPDATE"}), json!({"type": "MESSAGE"}), json!({})] {
            assert_eq!(executor.call(call.clone()).await.status, 400, "{call}");
        }
        // The first update that the scheduler receives is the first valid one.
        executor.update("t", "TASK_FINISHED").await;
        assert_eq!(hosted.scheduler.status().await["state"], "TASK_FINISHED");
        hosted.end().await;
    })
    .await;
}
