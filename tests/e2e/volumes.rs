//! Reservations and persistent volumes: their data survives tasks and agents.

use std::path::Path;

use meros_sdk::http::Method;
use meros_test_kit::until;
use rustix::process::Signal;
use serde_json::{Value, json};

use crate::cluster::{AWAY, Roles, registered};
use crate::executor::Executor;
use crate::http::{list, text};
use crate::scheduler::{Scheduler, user};

/// A framework in the role `db` that knows only the old reservation format.
fn framework() -> Value {
    json!({"user": user(), "name": "store", "role": "db", "failover_timeout": 1000})
}

fn scalar(name: &str, value: f64) -> Value {
    json!({"name": name, "type": "SCALAR", "scalar": {"value": value}})
}

/// A reserved resource in the old format.
fn reserved(name: &str, value: f64) -> Value {
    let mut resource = scalar(name, value);
    resource["role"] = json!("db");
    resource["reservation"] = json!({});
    resource
}

fn volume() -> Value {
    let mut volume = reserved("disk", 64.0);
    volume["disk"] = json!({
        "persistence": {"id": "notes"}, "volume": {"container_path": "data", "mode": "RW"},
    });
    volume
}

/// LAUNCH of a command with reserved CPUs and the volume.
fn launch(offer: &Value, task: &str, command: &str) -> Value {
    json!({"type": "LAUNCH", "launch": {"task_infos": [{
        "name": task, "task_id": {"value": task}, "agent_id": offer["agent_id"],
        "resources": [reserved("cpus", 0.5), scalar("mem", 32.0), volume()],
        "command": {"value": command},
    }]}})
}

async fn accept(scheduler: &Scheduler, offer: &Value, operations: Value) {
    let call = json!({"type": "ACCEPT", "accept": {
        "offer_ids": [offer["id"]], "operations": operations, "filters": {"refuse_seconds": 0},
    }});
    scheduler.accepted(call).await;
}

/// Waits for the next operation status, which must be successful, and acknowledges it.
async fn finished(scheduler: &mut Scheduler, operation: &str) -> Value {
    let event = scheduler.event("UPDATE_OPERATION_STATUS").await;
    let status = event["update_operation_status"]["status"].clone();
    assert_eq!(status["operation_id"]["value"], operation, "{status}");
    assert_eq!(status["state"], "OPERATION_FINISHED", "{status}");
    let call = json!({"type": "ACKNOWLEDGE_OPERATION_STATUS", "acknowledge_operation_status": {
        "agent_id": status["agent_id"], "operation_id": status["operation_id"],
        "uuid": status["uuid"]["value"],
    }});
    scheduler.accepted(call).await;
    status
}

/// Waits for an offer with the volume.
async fn offer_of_volume(scheduler: &mut Scheduler) -> Value {
    loop {
        let offer = scheduler.offer().await;
        let mut resources = list(&offer["resources"]).iter();
        if resources.any(|one| one["disk"]["persistence"]["id"] == "notes") {
            return offer;
        }
    }
}

#[tokio::test]
async fn a_volumes_data_survives_its_task_and_a_crash_of_the_agent() {
    let mut roles = Roles::start(1).await;
    let mut scheduler = Scheduler::subscribe(roles.master.api.address, framework()).await;
    let offer = scheduler.offer().await;
    let operations = json!([
        {"type": "RESERVE", "id": {"value": "reserve"},
         "reserve": {"resources": [reserved("cpus", 0.5), reserved("disk", 64.0)]}},
        {"type": "CREATE", "create": {"volumes": [volume()]}},
        launch(&offer, "writer", "echo hello > data/note"),
    ]);
    accept(&scheduler, &offer, operations).await;
    meros_test_kit::until("the operation, whose end isn't acknowledged", async || {
        let listed = roles.run("127.0.0.1:0", "framework operations").ended().await.stdout;
        let row = listed.lines().find(|it| it.starts_with("reserve ")).unwrap_or_default();
        let is_whole =
            ["127.0.0.1", "RESERVE", "OPERATION_FINISHED"].iter().all(|it| row.contains(it));
        if is_whole { Ok(()) } else { Err(listed) }
    })
    .await;
    let status = finished(&mut scheduler, "reserve").await;
    assert_eq!(status["converted_resources"][0]["role"], "db", "in the format it reads: {status}");
    scheduler.status_of("TASK_FINISHED").await;
    let directory = roles.home.join("agent-1/volumes/roles/db/notes");
    assert!(Path::new(&directory).join("note").exists());

    let agent = roles.agents.remove(0);
    let port = agent.api.address.port().to_string();
    let mut process = agent.process;
    process.signal(Signal::KILL);
    process.ended().await;
    let agent = roles.agent(1, &["--port", &port]).await;
    roles.agents.push(agent);
    registered(&roles.master.api, 1).await;
    for api in [&roles.master.api, &roles.agents[0].api] {
        let path = if api.address == roles.master.api.address { "/slaves" } else { "/state" };
        let shown = api.get(path).await;
        let agent = if shown["slaves"].is_array() { &shown["slaves"][0] } else { &shown };
        assert_eq!(agent["reserved_resources"]["db"]["disk"].as_f64(), Some(64.0), "{agent}");
        assert_eq!(agent["unreserved_resources"]["disk"].as_f64(), Some(4032.0), "{agent}");
        let full = list(&agent["reserved_resources_full"]["db"]).iter();
        assert_eq!(full.filter(|one| one["disk"].is_object()).count(), 1, "{agent}");
    }

    // A new stream has no offers from before the agent's death.
    let (master, id) = (roles.master.api.address, scheduler.framework.clone());
    let mut scheduler = Scheduler::resubscribe(master, &id, &framework()).await;
    let offer = offer_of_volume(&mut scheduler).await;
    let read = "test \"$(cat data/note)\" = hello";
    accept(&scheduler, &offer, json!([launch(&offer, "reader", read)])).await;
    scheduler.status_of("TASK_FINISHED").await;

    let offer = offer_of_volume(&mut scheduler).await;
    let operations = json!([
        {"type": "DESTROY", "destroy": {"volumes": [volume()]}},
        {"type": "UNRESERVE", "id": {"value": "unreserve"},
         "unreserve": {"resources": [reserved("cpus", 0.5), reserved("disk", 64.0)]}},
    ]);
    accept(&scheduler, &offer, operations).await;
    finished(&mut scheduler, "unreserve").await;
    until("the end of the data", async || match Path::new(&directory).exists() {
        true => Err(directory.clone()),
        false => Ok(()),
    })
    .await;
    let agents = roles.master.api.get("/slaves").await;
    assert_eq!(agents["slaves"][0]["reserved_resources"], json!({}));
    scheduler.accepted(json!({"type": "TEARDOWN"})).await;
    roles.stop_allowing(AWAY).await;
}

#[tokio::test]
async fn a_task_that_exceeds_its_volume_is_ended_if_disk_quotas_are_enforced() {
    let mut roles = Roles::start(0).await;
    let quota = ["--enforce_container_disk_quota", "--container_disk_watch_interval=100ms"];
    let agent = roles.agent(1, &quota).await;
    roles.agents.push(agent);
    let mut scheduler = Scheduler::subscribe(roles.master.api.address, framework()).await;
    let offer = scheduler.offer().await;
    let fill = "head -c 70000000 /dev/zero > data/zeros; exec sleep 1000";
    let operations = json!([
        {"type": "RESERVE", "reserve": {"resources": [reserved("cpus", 0.5), reserved("disk", 64.0)]}},
        {"type": "CREATE", "create": {"volumes": [volume()]}},
        launch(&offer, "greedy", fill),
    ]);
    accept(&scheduler, &offer, operations).await;
    let status = scheduler.status_of("TASK_FAILED").await;
    assert_eq!(status["reason"], "REASON_CONTAINER_LIMITATION_DISK", "{status}");
    assert_eq!(status["limitation"]["resources"][0]["name"], "disk", "{status}");
    scheduler.accepted(json!({"type": "TEARDOWN"})).await;
    roles.stop().await;
}

#[tokio::test]
async fn a_running_executor_gets_the_volume_of_a_later_task() {
    let roles = Roles::start(1).await;
    let mut scheduler = Scheduler::subscribe(roles.master.api.address, framework()).await;
    let offer = scheduler.offer().await;
    let task = |id: &str, resources: Value| {
        json!({
            "name": id, "task_id": {"value": id}, "agent_id": offer["agent_id"],
            "resources": resources,
            "executor": {
                "type": "CUSTOM", "executor_id": {"value": "runner"},
                "resources": [scalar("cpus", 0.1), scalar("mem", 32.0)],
                "command": {"value": "exec sleep 1000"},
            },
        })
    };
    let launch = |task: Value| json!({"type": "LAUNCH", "launch": {"task_infos": [task]}});
    let plain = json!([scalar("cpus", 0.1), scalar("mem", 32.0)]);
    accept(&scheduler, &offer, json!([launch(task("first", plain))])).await;
    let agent = roles.agents[0].api.address;
    let process = until("the executor's process", async || {
        scheduler.processes_of("runner").into_iter().next().ok_or("there is none")
    })
    .await;
    let id = scheduler.framework.clone();
    let mut executor = Executor::subscribe(agent, &id, "runner", &[], &[]).await;
    executor.event("LAUNCH").await;

    let offer = scheduler.offer().await;
    let with_volume = json!([scalar("cpus", 0.1), scalar("mem", 32.0), volume()]);
    let operations = json!([
        {"type": "RESERVE", "reserve": {"resources": [reserved("disk", 64.0)]}},
        {"type": "CREATE", "create": {"volumes": [volume()]}},
        launch(task("second", with_volume)),
    ]);
    accept(&scheduler, &offer, operations).await;
    let event = executor.event("LAUNCH").await;
    assert_eq!(event["task"]["task_id"]["value"], "second");
    let sandbox = format!("/proc/{}/cwd/data", process.pid);
    std::fs::write(Path::new(&sandbox).join("note"), "hello").expect("the volume is there");
    let directory = roles.home.join("agent-1/volumes/roles/db/notes");
    assert!(Path::new(&directory).join("note").exists());
    scheduler.accepted(json!({"type": "TEARDOWN"})).await;
    roles.stop().await;
}

#[tokio::test]
async fn static_reservations_are_offered_only_to_their_role() {
    let mut roles = Roles::start(0).await;
    let resources = "cpus:1;cpus(db):2;mem:64;mem(db):128;disk:100";
    let agent = roles.agent(1, &["--resources", resources]).await;
    roles.agents.push(agent);
    registered(&roles.master.api, 1).await;
    for (role, cpus) in [("*", 1.0), ("db", 3.0), ("db/replica", 3.0), ("web", 1.0)] {
        let info = json!({"user": user(), "name": "any", "role": role});
        let mut scheduler = Scheduler::subscribe(roles.master.api.address, info).await;
        let offer = scheduler.offer().await;
        let own = list(&offer["resources"]).iter().filter(|one| one["name"] == "cpus");
        let sum: f64 = own.filter_map(|one| one["scalar"]["value"].as_f64()).sum();
        assert!((sum - cpus).abs() < 1e-6, "{role}: {offer}");
        let roles_of: Vec<&str> =
            list(&offer["resources"]).iter().map(|one| text(&one["role"])).collect();
        assert_eq!(roles_of.contains(&"db"), role.starts_with("db"), "{roles_of:?}");
        scheduler.accepted(json!({"type": "TEARDOWN"})).await;
    }
    roles.stop().await;
}

#[tokio::test]
async fn operators_can_reserve_free_and_offered_resources() {
    let roles = Roles::start(1).await;
    let info = json!({"user": user(), "name": "any"});
    let mut scheduler = Scheduler::subscribe(roles.master.api.address, info).await;
    let offer = scheduler.offer().await;
    let agents = roles.master.api.get("/slaves").await;
    let agent = text(&agents["slaves"][0]["id"]).to_owned();
    for (path, agent, cpus, status) in [
        ("/reserve", "nobody", 1.0, 400),
        ("/reserve", &*agent, 5.0, 409),
        ("/reserve", &*agent, 1.5, 202),
        ("/unreserve", &*agent, 0.5, 202),
    ] {
        let body = format!("slaveId={agent}&resources={}", json!([reserved("cpus", cpus)]));
        let answer = roles.master.api.send(Method::POST, path, body).await;
        assert_eq!(answer.status, status, "{path} {cpus}: {answer:?}");
    }
    let rescinded = scheduler.event("RESCIND").await;
    assert_eq!(rescinded["rescind"]["offer_id"], offer["id"]);
    let agents = roles.master.api.get("/slaves").await;
    let held = &agents["slaves"][0]["reserved_resources"]["db"]["cpus"];
    assert_eq!(held.as_f64(), Some(1.0), "{agents}");
    scheduler.accepted(json!({"type": "TEARDOWN"})).await;
    roles.stop().await;
}
