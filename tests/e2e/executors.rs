//! Tasks with custom executors, and task groups.

use std::collections::BTreeMap;

use meros_sdk::http::Method;
use meros_test_kit::{until, within_patience};
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::UnixStream;

use crate::agent_crash::{end, framework, kill_agent, start_again};
use crate::cluster::Roles;
use crate::executor::Executor;
use crate::http::{list, text};
use crate::scheduler::Scheduler;

fn resources(cpus: f64, mem: f64) -> Value {
    let scalar = |name: &str, value: f64| json!({"name": name, "type": "SCALAR", "scalar": {"value": value}});
    json!([scalar("cpus", cpus), scalar("mem", mem), scalar("disk", 1.0)])
}

fn executor(kind: &str) -> Value {
    json!({"type": kind, "executor_id": {"value": "runner"}, "resources": resources(0.1, 32.0)})
}

fn task(offer: &Value, id: &str) -> Value {
    json!({
        "name": id, "task_id": {"value": id}, "agent_id": offer["agent_id"],
        "resources": resources(0.1, 32.0),
    })
}

async fn operate(scheduler: &Scheduler, offer: &Value, operation: Value) {
    let accept = json!({
        "offer_ids": [offer["id"]], "operations": [operation], "filters": {"refuse_seconds": 0},
    });
    scheduler.accepted(json!({"type": "ACCEPT", "accept": accept})).await;
}

/// Launches tasks with a custom executor whose process does nothing.
pub(crate) async fn launch(scheduler: &Scheduler, offer: &Value, ids: &[&str]) {
    let mut custom = executor("CUSTOM");
    custom["command"] = json!({"value": "env > environment; exec sleep 1000"});
    let tasks = ids.iter().map(|id| {
        let mut task = task(offer, id);
        task["executor"] = custom.clone();
        task
    });
    let tasks: Vec<Value> = tasks.collect();
    operate(scheduler, offer, json!({"type": "LAUNCH", "launch": {"task_infos": tasks}})).await;
    until("the executor's process", async || {
        let found = scheduler.processes_of("runner").len();
        if found > 0 { Ok(()) } else { Err(found) }
    })
    .await;
}

/// Waits for a file in the executor's sandbox. Returns its content.
async fn file(roles: &Roles, scheduler: &Scheduler, name: &str) -> String {
    let folder = format!("/framework/{}/executor/runner/latest", scheduler.framework);
    let path = format!("/files/read?offset=0&path={folder}/{name}");
    until(name, async || {
        let read = roles.agents[0].api.send(Method::GET, &path, "").await;
        let data = if read.status == 200 { read.json()["data"].clone() } else { Value::Null };
        match text(&data) {
            "" => Err(read.text),
            data => Ok(data.to_owned()),
        }
    })
    .await
}

#[tokio::test]
async fn an_executor_can_use_the_unix_socket_from_its_environment() {
    let mut roles = Roles::start(0).await;
    let agent = roles.agent(1, &["--http_executor_domain_sockets"]).await;
    roles.agents.push(agent);
    let info = json!({"user": crate::scheduler::user(), "name": "foreign"});
    let mut scheduler = Scheduler::subscribe(roles.master.api.address, info).await;
    let offer = scheduler.offer().await;
    launch(&scheduler, &offer, &["one"]).await;
    let environment = file(&roles, &scheduler, "environment").await;
    let variable = |line: &str| line.strip_prefix("MESOS_DOMAIN_SOCKET=").map(str::to_owned);
    let socket = environment.lines().find_map(variable).expect("it is there");

    let call = json!({
        "type": "SUBSCRIBE", "subscribe": {}, "executor_id": {"value": "runner"},
        "framework_id": {"value": scheduler.framework},
    });
    let (call, head) = (call.to_string(), "Host: x\r\nContent-Type: application/json");
    let length = call.len();
    let request = format!(
        "POST /api/v1/executor HTTP/1.1\r\n{head}\r\nContent-Length: {length}\r\n\r\n{call}"
    );
    let mut stream = UnixStream::connect(socket).await.expect("the agent listens");
    stream.write_all(request.as_bytes()).await.expect("it reads");
    let mut heard = Vec::new();
    while !String::from_utf8_lossy(&heard).contains("\"LAUNCH\"") {
        let read = within_patience("a LAUNCH", stream.read_buf(&mut heard)).await;
        assert_ne!(read.expect("it answers"), 0, "{}", String::from_utf8_lossy(&heard));
    }
    drop(stream);
    scheduler.accepted(json!({"type": "TEARDOWN"})).await;
    roles.stop().await;
}

#[tokio::test]
async fn a_custom_executor_runs_tasks_and_exchanges_messages() {
    let roles = Roles::start(1).await;
    let info = json!({"user": crate::scheduler::user(), "name": "foreign"});
    let mut scheduler = Scheduler::subscribe(roles.master.api.address, info).await;
    let offer = scheduler.offer().await;
    launch(&scheduler, &offer, &["one", "two"]).await;
    let wrote = file(&roles, &scheduler, "environment").await;
    let environment: BTreeMap<&str, &str> =
        wrote.lines().filter_map(|line| line.split_once('=')).collect();
    let agent = roles.agents[0].api.address;
    for (name, value) in [
        ("MESOS_AGENT_ENDPOINT", agent.to_string().as_str()),
        ("MESOS_FRAMEWORK_ID", &scheduler.framework),
        ("MESOS_EXECUTOR_ID", "runner"),
        ("MESOS_SLAVE_ID", text(&offer["agent_id"]["value"])),
        ("MESOS_EXECUTOR_SHUTDOWN_GRACE_PERIOD", "5secs"),
    ] {
        assert_eq!(environment.get(name), Some(&value), "{name} in {environment:#?}");
    }
    assert!(!environment.contains_key("MESOS_CHECKPOINT"), "any text is true to some");
    assert_eq!(environment["MESOS_DIRECTORY"], environment["MESOS_SANDBOX"]);

    let mut executor = Executor::subscribe(agent, &scheduler.framework, "runner", &[], &[]).await;
    assert_eq!(executor.subscribed["framework_info"]["id"]["value"], scheduler.framework);
    assert_eq!(executor.subscribed["agent_info"]["id"], offer["agent_id"]);
    for id in ["one", "two"] {
        assert_eq!(executor.event("LAUNCH").await["task"]["task_id"]["value"], id);
    }
    executor.update("one", "TASK_RUNNING").await;
    let status = scheduler.status().await;
    assert_eq!(
        (&status["state"], &status["executor_id"]["value"]),
        (&json!("TASK_RUNNING"), &json!("runner"))
    );
    assert_eq!((text(&status["message"]), text(&status["data"])), ("one says so", "aGVsbG8="));

    let to = json!({"agent_id": offer["agent_id"], "executor_id": {"value": "runner"}, "data": "cGluZw=="});
    scheduler.accepted(json!({"type": "MESSAGE", "message": to})).await;
    assert_eq!(executor.event("MESSAGE").await["data"], "cGluZw==");
    let answer = executor.call(json!({"type": "MESSAGE", "message": {"data": "cG9uZw=="}})).await;
    assert_eq!(answer.status, 202, "{answer:?}");
    let message = scheduler.event("MESSAGE").await["message"].clone();
    assert_eq!(
        (&message["data"], &message["executor_id"]["value"]),
        (&json!("cG9uZw=="), &json!("runner"))
    );

    scheduler.accepted(json!({"type": "KILL", "kill": {"task_id": {"value": "one"}}})).await;
    assert_eq!(executor.event("KILL").await["task_id"]["value"], "one");
    executor.update("one", "TASK_KILLED").await;
    assert_eq!(scheduler.status().await["state"], "TASK_KILLED");

    let offer = scheduler.offer().await;
    assert_eq!(offer["executor_ids"], json!([{"value": "runner"}]));
    let state = roles.agents[0].api.get("/state").await;
    let shown = &state["frameworks"][0]["executors"][0];
    assert_eq!((&shown["id"], list(&shown["tasks"]).len()), (&json!("runner"), 1), "{shown}");

    // The executor dies, and its other task with it.
    for process in scheduler.processes_of("runner") {
        let pid = rustix::process::Pid::from_raw(process.pid).expect("a pid");
        rustix::process::kill_process(pid, rustix::process::Signal::KILL).expect("it is ours");
    }
    let mut ends = Vec::new();
    while ends.len() < 2 {
        let event = scheduler.next().await.expect("the stream goes on");
        // Its resources may be offered in between.
        if event["type"] != "OFFERS" {
            ends.push(event);
        }
    }
    ends.sort_by_key(|event| text(&event["type"]).to_owned());
    assert_eq!(
        (&ends[0]["type"], &ends[0]["failure"]["status"]),
        (&json!("FAILURE"), &json!(9)),
        "{ends:?}"
    );
    let status = &ends[1]["update"]["status"];
    assert_eq!(
        (text(&status["state"]), text(&status["reason"]), text(&status["task_id"]["value"])),
        ("TASK_FAILED", "REASON_EXECUTOR_TERMINATED", "two")
    );
    scheduler.accepted(json!({"type": "TEARDOWN"})).await;
    roles.stop().await;
}

#[tokio::test]
async fn an_executor_reconnects_to_a_restarted_agent() {
    let mut roles = Roles::start(1).await;
    let mut scheduler = Scheduler::subscribe(roles.master.api.address, framework()).await;
    let offer = scheduler.offer().await;
    launch(&scheduler, &offer, &["one"]).await;
    let agent = roles.agents[0].api.address;
    let framework = scheduler.framework.clone();
    let mut executor = Executor::subscribe(agent, &framework, "runner", &[], &[]).await;
    executor.event("LAUNCH").await;
    let running = executor.update("one", "TASK_RUNNING").await;
    scheduler.status_of("TASK_RUNNING").await;

    let port = kill_agent(&mut roles).await;
    start_again(&mut roles, &port).await;
    // The agent knows the first update but not the second.
    let finished = executor.unsent("one", "TASK_FINISHED", 9);
    let mut executor =
        Executor::subscribe(agent, &framework, "runner", &[], &[running, finished]).await;
    for _ in 0..2 {
        executor.event("ACKNOWLEDGED").await;
    }
    // The acknowledgement of the first one may have been lost with the agent. Then it is repeated.
    scheduler.status_of("TASK_FINISHED").await;
    let shutdown = json!({"agent_id": offer["agent_id"], "executor_id": {"value": "runner"}});
    scheduler.accepted(json!({"type": "SHUTDOWN", "shutdown": shutdown})).await;
    executor.event("SHUTDOWN").await;
    end(roles, scheduler).await;
}

/// Launches a group of shell commands.
async fn launch_group(scheduler: &Scheduler, offer: &Value, commands: &[(&str, &str)]) {
    let shared = json!({
        "container_path": "shared", "mode": "RW",
        "source": {"type": "SANDBOX_PATH", "sandbox_path": {"type": "PARENT", "path": "data"}},
    });
    let tasks = commands.iter().map(|(id, command)| {
        let mut task = task(offer, id);
        task["command"] = json!({"value": command});
        task["container"] = json!({"type": "MESOS", "volumes": [shared]});
        task
    });
    let group = json!({
        "executor": executor("DEFAULT"), "task_group": {"tasks": tasks.collect::<Vec<_>>()},
    });
    operate(scheduler, offer, json!({"type": "LAUNCH_GROUP", "launch_group": group})).await;
}

#[tokio::test]
async fn the_tasks_of_a_group_start_together_share_a_directory_and_fail_together() {
    let roles = Roles::start(1).await;
    let info = json!({"user": crate::scheduler::user(), "name": "foreign"});
    let mut scheduler = Scheduler::subscribe(roles.master.api.address, info).await;
    let offer = scheduler.offer().await;
    let waits = "while ! test -e shared/word; do sleep 0.05; done; cat shared/word; exit 7";
    let group = [("writer", "echo hello > shared/word; exec sleep 1000"), ("reader", waits)];
    launch_group(&scheduler, &offer, &group).await;
    let mut seen: BTreeMap<String, Vec<String>> = BTreeMap::new();
    while seen.values().filter(|states| states.len() == 3).count() < 2 {
        let status = scheduler.status().await;
        assert_eq!(status["executor_id"]["value"], "runner", "{status}");
        let container = &status["container_status"]["container_id"];
        assert!(container["parent"]["value"].is_string(), "each has its own inside: {status}");
        let task = text(&status["task_id"]["value"]).to_owned();
        seen.entry(task).or_default().push(text(&status["state"]).to_owned());
    }
    assert_eq!(seen["reader"], ["TASK_STARTING", "TASK_RUNNING", "TASK_FAILED"]);
    assert_eq!(seen["writer"], ["TASK_STARTING", "TASK_RUNNING", "TASK_KILLED"]);
    assert_eq!(file(&roles, &scheduler, "data/word").await, "hello\n");
    let failure = scheduler.event("FAILURE").await["failure"].clone();
    assert_eq!(
        (&failure["executor_id"]["value"], &failure["status"]),
        (&json!("runner"), &json!(0))
    );
    until("the end of all processes", async || {
        let left = scheduler.processes_of("runner").len();
        if left == 0 { Ok(()) } else { Err(left) }
    })
    .await;
    scheduler.accepted(json!({"type": "TEARDOWN"})).await;
    roles.stop().await;
}

#[tokio::test]
async fn a_large_result_with_a_cut_character_reaches_the_scheduler() {
    let roles = Roles::start(1).await;
    let info = json!({"user": crate::scheduler::user(), "name": "foreign"});
    let mut scheduler = Scheduler::subscribe(roles.master.api.address, info).await;
    let offer = scheduler.offer().await;
    launch(&scheduler, &offer, &["one"]).await;
    let agent = roles.agents[0].api.address;
    let mut executor = Executor::subscribe(agent, &scheduler.framework, "runner", &[], &[]).await;
    executor.event("LAUNCH").await;
    let mut update = executor.unsent("one", "TASK_FINISHED", 1);
    update["status"]["message"] = json!("na~");
    update["status"]["data"] = json!("A".repeat(24 << 20));
    let call = json!({"type": "UPDATE", "update": update});
    let mut request = executor.caller.request("application/json", call);
    *request.iter_mut().rfind(|byte| **byte == b'~').expect("it is in the message") = 0xc3;
    assert_eq!(crate::raw_http::exchange(agent, &request).await.status, 202);
    let status = scheduler.status_of("TASK_FINISHED").await;
    assert_eq!((text(&status["message"]), text(&status["data"]).len()), ("na\u{fffd}", 24 << 20));
    scheduler.accepted(json!({"type": "TEARDOWN"})).await;
    roles.stop().await;
}
