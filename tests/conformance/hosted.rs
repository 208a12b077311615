//! A custom executor on an agent. Its process only waits; the test makes its calls.

use meros_test_kit::until;
use serde_json::{Value, json};

use crate::executor::Caller;
use crate::http::{Api, text};
use crate::rule::{Client, framework, scalar, task, with};
use crate::scheduler::Scheduler;

/// A scheduler and the executor that it launched.
pub(crate) struct Hosted {
    pub(crate) scheduler: Scheduler,
    pub(crate) offer: Value,
    pub(crate) caller: Caller,
    info: Value,
}

impl Hosted {
    /// Launches tasks with these ids, and waits until the agent knows their executor. `framework`
    /// and `executor` are additional fields.
    pub(crate) async fn launch(
        client: Client,
        ids: &[&str],
        framework_fields: Value,
        executor: Value,
    ) -> Self {
        let mut scheduler = client.subscribe(framework_fields).await;
        let offer = scheduler.offer().await;
        let info = json!({
            "type": "CUSTOM", "executor_id": {"value": "runner"},
            "command": {"value": "env > environment; exec sleep 1000"},
            "resources": [scalar("cpus", 0.1), scalar("mem", 32.0)],
        });
        let address = &offer["url"]["address"];
        let agent = format!("{}:{}", text(&address["ip"]), address["port"]);
        let caller = Caller {
            agent: agent.parse().expect("an offer says where its agent is"),
            encoding: client.encoding,
            framework: scheduler.framework.clone(),
            id: "runner".to_owned(),
            token: None,
        };
        let mut hosted = Self { scheduler, offer, caller, info: with(info, executor) };
        let offer = hosted.offer.clone();
        hosted.launch_more(&offer, ids).await;
        if client.is_secure {
            let environment = hosted.file("environment").await;
            let token = environment
                .lines()
                .find_map(|it| it.strip_prefix("MESOS_EXECUTOR_AUTHENTICATION_TOKEN="));
            hosted.caller.token = token.map(str::to_owned);
        }
        until("an executor that the agent knows", async || {
            // Its calls are refused until it subscribes, but with another reason.
            let answer =
                hosted.caller.call(json!({"type": "MESSAGE", "message": {"data": ""}})).await;
            if answer.status == 403 { Ok(()) } else { Err(answer.body) }
        })
        .await;
        hosted
    }

    /// Creates a task for the executor.
    pub(crate) fn task(&self, offer: &Value, id: &str) -> Value {
        let mut task = task(id, offer, "", json!({"executor": self.info}));
        task.as_object_mut().expect("an object").remove("command");
        task
    }

    /// Launches more tasks independently.
    pub(crate) async fn launch_more(&self, offer: &Value, ids: &[&str]) {
        let tasks: Vec<Value> = ids.iter().map(|id| self.task(offer, id)).collect();
        self.operate(offer, json!({"type": "LAUNCH", "launch": {"task_infos": tasks}})).await;
    }

    /// Launches more tasks as a group.
    pub(crate) async fn launch_group(&self, offer: &Value, ids: &[&str]) {
        let tasks: Vec<Value> = ids.iter().map(|id| self.task(offer, id)).collect();
        let group = json!({"executor": self.info, "task_group": {"tasks": tasks}});
        self.operate(offer, json!({"type": "LAUNCH_GROUP", "launch_group": group})).await;
    }

    async fn operate(&self, offer: &Value, operation: Value) {
        let accept = json!({
            "offer_ids": [offer["id"]], "operations": [operation], "filters": {"refuse_seconds": 0},
        });
        self.scheduler.accepted(json!({"type": "ACCEPT", "accept": accept})).await;
    }

    /// Sends a call of the scheduler about the executor: `kind` with `fields`.
    pub(crate) async fn to_executor(&self, kind: &str, fields: Value) {
        let to = json!({"agent_id": self.offer["agent_id"], "executor_id": {"value": "runner"}});
        let call = json!({"type": kind, kind.to_lowercase(): with(to, fields)});
        self.scheduler.accepted(call).await;
    }

    /// Waits for a file that the executor's process writes.
    pub(crate) async fn file(&self, name: &str) -> String {
        let folder = format!("/framework/{}/executor/runner/latest", self.caller.framework);
        let path = format!("/files/read?offset=0&path={folder}/{name}");
        let proxied = std::env::var("MESOS_AGENT").map(|it| Api::at(&it));
        let agent = proxied.unwrap_or_else(|_| Api::new(self.caller.agent));
        until(name, async || {
            let read = agent.send(meros_sdk::http::Method::GET, &path, "").await;
            let data = if read.status == 200 { read.json()["data"].clone() } else { Value::Null };
            match text(&data) {
                "" => Err(read.text),
                data => Ok(data.to_owned()),
            }
        })
        .await
    }

    /// Tears down the framework, which ends the executor.
    pub(crate) async fn end(self) {
        self.scheduler.accepted(json!({"type": "TEARDOWN"})).await;
    }
}

/// A framework that survives its streams.
pub(crate) fn lasting() -> Value {
    let mut fields = framework(json!({"failover_timeout": 1000, "checkpoint": true}));
    fields.as_object_mut().expect("an object").remove("name");
    fields
}
