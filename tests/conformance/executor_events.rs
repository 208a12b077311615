//! Executor API: the environment, events and updates of a custom executor.

use std::collections::BTreeMap;

use meros_test_kit::until;
use serde_json::{Value, json};

use crate::hosted::{Hosted, lasting};
use crate::http::{list, text};
use crate::rule::{capabilities, rule, with};

#[tokio::test]
async fn an_executors_environment_identifies_it_and_its_agent() {
    rule(1, async |client| {
        for checkpoint in [false, true] {
            let command = json!({
                "value": "env > environment; exec sleep 1000",
                "environment": {"variables": [{"name": "LIBPROCESS_PORT", "value": "7"}]},
            });
            let fields = json!({"checkpoint": checkpoint});
            let hosted = Hosted::launch(client, &["t"], fields, json!({"command": command})).await;
            let wrote = hosted.file("environment").await;
            let has: BTreeMap<&str, &str> =
                wrote.lines().filter_map(|line| line.split_once('=')).collect();
            let agent = hosted.caller.agent.to_string();
            for (name, value) in [
                ("MESOS_FRAMEWORK_ID", hosted.caller.framework.as_str()),
                ("MESOS_EXECUTOR_ID", "runner"),
                ("MESOS_SLAVE_ID", text(&hosted.offer["agent_id"]["value"])),
                ("MESOS_SLAVE_PID", &format!("slave(1)@{agent}")),
                ("MESOS_AGENT_ENDPOINT", &agent),
                ("MESOS_EXECUTOR_SHUTDOWN_GRACE_PERIOD", "5secs"),
                ("MESOS_HTTP_COMMAND_EXECUTOR", "0"),
                // The framework's own variables come last.
                ("LIBPROCESS_PORT", "7"),
            ] {
                assert_eq!(has.get(name), Some(&value), "{name} in {has:#?}");
            }
            assert_eq!(has["MESOS_DIRECTORY"], has["MESOS_SANDBOX"], "there is no image");
            for name in ["MESOS_RECOVERY_TIMEOUT", "MESOS_SUBSCRIPTION_BACKOFF_MAX"] {
                assert_eq!(has.contains_key(name), checkpoint, "{name} in {has:#?}");
            }
            // Some clients treat "0" as true.
            let said = has.get("MESOS_CHECKPOINT").is_some_and(|value| *value == "1");
            assert_eq!(said, checkpoint, "{has:#?}");
            hosted.end().await;
        }
    })
    .await;
}

#[tokio::test]
async fn a_subscribed_executor_gets_its_description_and_its_tasks_in_order() {
    rule(1, async |client| {
        let mut hosted = Hosted::launch(client, &["a", "b"], json!({}), json!({})).await;
        let mut executor = hosted.caller.clone().subscribe(&[], &[]).await;
        let told = &executor.subscribed;
        assert_eq!(told["executor_info"]["executor_id"]["value"], "runner", "{told}");
        assert_eq!(told["framework_info"]["id"]["value"], hosted.caller.framework, "{told}");
        assert_eq!(told["agent_info"]["id"], hosted.offer["agent_id"], "{told}");
        assert!(told["container_id"]["value"].is_string(), "{told}");
        for id in ["a", "b"] {
            let task = executor.event("LAUNCH").await["task"].clone();
            assert_eq!(task["task_id"]["value"], id);
            assert_eq!(task["executor"]["framework_id"]["value"], hosted.caller.framework);
        }
        // Later tasks go to the same executor, and a group as one.
        let offer = hosted.scheduler.offer().await;
        assert_eq!(offer["executor_ids"], json!([{"value": "runner"}]), "{offer}");
        hosted.launch_more(&offer, &["c"]).await;
        assert_eq!(executor.event("LAUNCH").await["task"]["task_id"]["value"], "c");
        let offer = hosted.scheduler.offer().await;
        hosted.launch_group(&offer, &["d", "e"]).await;
        let group = executor.event("LAUNCH_GROUP").await["task_group"].clone();
        let ids = list(&group["tasks"]).iter().map(|task| text(&task["task_id"]["value"]));
        assert_eq!(ids.collect::<Vec<_>>(), ["d", "e"]);
        hosted.end().await;
        executor.event("SHUTDOWN").await;
    })
    .await;
}

#[tokio::test]
async fn an_executors_update_is_acknowledged_and_sent_once_to_the_scheduler() {
    rule(1, async |client| {
        let mut hosted = Hosted::launch(client, &["t"], json!({}), json!({})).await;
        let mut executor = hosted.caller.clone().subscribe(&[], &[]).await;
        executor.event("LAUNCH").await;
        // The executor gets its acknowledgement before the scheduler has read anything.
        let said = executor.update("t", "TASK_RUNNING").await;
        executor.accepted(json!({"type": "UPDATE", "update": said})).await;
        assert_eq!(executor.event("ACKNOWLEDGED").await["uuid"], said["status"]["uuid"]);
        executor.update("t", "TASK_FINISHED").await;
        for state in ["TASK_RUNNING", "TASK_FINISHED"] {
            let status = hosted.scheduler.status().await;
            assert_eq!(status["state"], state, "{status}");
            assert_eq!(status["source"], "SOURCE_EXECUTOR", "{status}");
            assert_eq!(status["executor_id"]["value"], "runner", "{status}");
            assert_eq!(status["agent_id"], hosted.offer["agent_id"], "{status}");
            assert_eq!(
                (text(&status["message"]), text(&status["data"])),
                ("t says so", "aGVsbG8=")
            );
            assert!(status["timestamp"].is_number(), "{status}");
            assert!(status["container_status"]["container_id"]["value"].is_string(), "{status}");
        }
        hosted.end().await;
    })
    .await;
}

#[tokio::test]
async fn data_passes_between_a_scheduler_and_its_executor() {
    rule(1, async |client| {
        let mut hosted = Hosted::launch(client, &["t"], json!({}), json!({})).await;
        let mut executor = hosted.caller.clone().subscribe(&[], &[]).await;
        executor.event("LAUNCH").await;
        // Arbitrary bytes that aren't valid text.
        hosted.to_executor("MESSAGE", json!({"data": "/wD+"})).await;
        assert_eq!(executor.event("MESSAGE").await["data"], "/wD+");
        executor.accepted(json!({"type": "MESSAGE", "message": {"data": "AP8="}})).await;
        let message = hosted.scheduler.event("MESSAGE").await["message"].clone();
        let wanted = json!({
            "agent_id": hosted.offer["agent_id"], "executor_id": {"value": "runner"}, "data": "AP8=",
        });
        assert_eq!(message, wanted);
        hosted.end().await;
    })
    .await;
}

#[tokio::test]
async fn a_kill_is_passed_to_the_executor() {
    rule(1, async |client| {
        let mut hosted = Hosted::launch(client, &["t"], json!({}), json!({})).await;
        let mut executor = hosted.caller.clone().subscribe(&[], &[]).await;
        executor.event("LAUNCH").await;
        executor.update("t", "TASK_RUNNING").await;
        let policy = json!({"grace_period": {"nanoseconds": 7_000_000_000_u64}});
        for fields in [json!({}), json!({"kill_policy": policy})] {
            let kill = with(json!({"task_id": {"value": "t"}}), fields.clone());
            hosted.scheduler.accepted(json!({"type": "KILL", "kill": kill})).await;
            let heard = executor.event("KILL").await;
            assert_eq!(heard["task_id"]["value"], "t");
            assert_eq!(heard["kill_policy"], fields["kill_policy"]);
        }
        // The task may have ended differently by then.
        executor.update("t", "TASK_FINISHED").await;
        for state in ["TASK_RUNNING", "TASK_FINISHED"] {
            assert_eq!(hosted.scheduler.status().await["state"], state);
        }
        hosted.end().await;
    })
    .await;
}

#[tokio::test]
async fn a_task_killed_before_its_executor_has_it_never_starts() {
    rule(1, async |client| {
        let mut hosted = Hosted::launch(client, &["t"], json!({}), json!({})).await;
        let kill = json!({"task_id": {"value": "t"}});
        hosted.scheduler.accepted(json!({"type": "KILL", "kill": kill})).await;
        let status = hosted.scheduler.status().await;
        assert_eq!(status["state"], "TASK_KILLED", "{status}");
        assert_eq!(status["reason"], "REASON_TASK_KILLED_DURING_LAUNCH", "{status}");
        // An executor that never received a task and has none to wait for isn't needed.
        let failure = hosted.scheduler.event("FAILURE").await["failure"].clone();
        assert!(failure["executor_id"]["value"].is_string(), "{failure}");
        hosted.end().await;
    })
    .await;
}

#[tokio::test]
async fn an_executor_repeats_unacknowledged_updates_when_it_subscribes_again() {
    rule(1, async |client| {
        let aware = with(lasting(), json!({"capabilities": capabilities(&["PARTITION_AWARE"])}));
        let mut hosted = Hosted::launch(client, &["had", "lost"], aware, json!({})).await;
        let mut before = hosted.caller.clone().subscribe(&[], &[]).await;
        let had = before.event("LAUNCH").await["task"].clone();
        before.event("LAUNCH").await;
        // It has lost the second task, and the update of the first is on its way.
        let unsent = before.unsent("had", "TASK_RUNNING", 9);
        let mut executor =
            hosted.caller.clone().subscribe(&[had], std::slice::from_ref(&unsent)).await;
        assert_eq!(before.next().await, None, "the newest stream is the only one");
        assert_eq!(executor.event("ACKNOWLEDGED").await["uuid"], unsent["status"]["uuid"]);
        let mut heard = BTreeMap::new();
        while heard.len() < 2 {
            let status = hosted.scheduler.status().await;
            let what = (status["state"].clone(), status["reason"].clone());
            heard.insert(text(&status["task_id"]["value"]).to_owned(), what);
        }
        assert_eq!(heard["had"], (json!("TASK_RUNNING"), Value::Null));
        assert_eq!(heard["lost"], (json!("TASK_DROPPED"), json!("REASON_AGENT_RESTARTED")));
        executor.update("had", "TASK_FINISHED").await;
        assert_eq!(hosted.scheduler.status().await["state"], "TASK_FINISHED");
        hosted.end().await;
    })
    .await;
}

#[tokio::test]
async fn an_executor_that_ignores_shutdown_is_killed_after_its_grace_period() {
    rule(1, async |client| {
        let grace = json!({"shutdown_grace_period": {"nanoseconds": 300_000_000}});
        let mut hosted = Hosted::launch(client, &["t"], json!({}), grace).await;
        let mut executor = hosted.caller.clone().subscribe(&[], &[]).await;
        executor.event("LAUNCH").await;
        executor.update("t", "TASK_RUNNING").await;
        hosted.scheduler.status_of("TASK_RUNNING").await;
        hosted.to_executor("SHUTDOWN", json!({})).await;
        executor.event("SHUTDOWN").await;
        // The executor ignores the request.
        let mut ends = Vec::new();
        while ends.len() < 2 {
            let event = hosted.scheduler.next().await.expect("the stream goes on");
            match text(&event["type"]) {
                "FAILURE" => {
                    assert_eq!(event["failure"]["executor_id"]["value"], "runner", "{event}");
                    assert_eq!(event["failure"]["agent_id"], hosted.offer["agent_id"]);
                    assert_eq!(event["failure"]["status"], 9, "killed: {event}");
                }
                "UPDATE" => {
                    let status = &event["update"]["status"];
                    assert_eq!(status["state"], "TASK_FAILED", "{status}");
                    assert_eq!(status["reason"], "REASON_EXECUTOR_TERMINATED", "{status}");
                }
                _ => continue,
            }
            ends.push(event["type"].clone());
        }
        assert_ne!(ends[0], ends[1]);
        assert_eq!(executor.next().await, None, "its stream ends with it");
        hosted.end().await;
    })
    .await;
}

#[tokio::test]
async fn an_executor_of_a_framework_that_ends_is_shut_down() {
    rule(1, async |client| {
        let hosted = Hosted::launch(client, &["t"], lasting(), json!({})).await;
        let mut executor = hosted.caller.clone().subscribe(&[], &[]).await;
        executor.event("LAUNCH").await;
        let caller = hosted.caller.clone();
        hosted.end().await;
        executor.event("SHUTDOWN").await;
        until("the end of the executor", async || {
            let answer = caller.call(json!({"type": "MESSAGE", "message": {"data": ""}})).await;
            if answer.status == 400 { Ok(()) } else { Err(answer.status) }
        })
        .await;
    })
    .await;
}
