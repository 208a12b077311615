//! Fields of the older endpoints that tools read without checking whether they exist.

use meros_test_kit::until;
use serde_json::{Value, json};

use crate::http::{Api, list, text};
use crate::scheduler::{Scheduler, user};
use crate::subject::Subject;

/// The fields of every object with resources.
const RESOURCES: &str = "cpus mem disk gpus";

/// The fields of `/state`, without its lists.
const STATE: &str = "version git_sha git_branch git_tag build_date build_time build_user start_time \
    elected_time id pid hostname capabilities activated_slaves deactivated_slaves unreachable_slaves \
    leader leader_info/id leader_info/pid leader_info/port leader_info/hostname flags/work_dir slaves \
    recovered_slaves frameworks completed_frameworks orphan_tasks unregistered_frameworks";

const FRAMEWORK: &str = "id name used_resources/cpus offered_resources/cpus capabilities hostname \
    webui_url active connected recovered";

const WHOLE_FRAMEWORK: &str = "user failover_timeout checkpoint registered_time unregistered_time roles \
    tasks unreachable_tasks completed_tasks offers executors";

const AGENT: &str = "id hostname port attributes/rack pid registered_time resources/cpus \
    used_resources/cpus offered_resources/cpus reserved_resources unreserved_resources/cpus active \
    deactivated version capabilities";

const TASK: &str = "id name framework_id executor_id slave_id state resources/cpus role \
    statuses/0/state statuses/0/timestamp statuses/0/container_status/container_id/value \
    statuses/0/container_status/network_infos/0/ip_addresses/0/ip_address labels/0/key discovery/name";

const STATISTICS: &str = "executor_id executor_name framework_id source statistics/timestamp \
    statistics/cpus_limit statistics/cpus_user_time_secs statistics/cpus_system_time_secs \
    statistics/mem_limit_bytes statistics/mem_rss_bytes";

#[track_caller]
fn has(value: &Value, keys: &str) {
    for key in keys.split_whitespace() {
        assert!(value.pointer(&format!("/{key}")).is_some(), "no {key}: {value:#}");
    }
}

async fn one(api: &Api, path: &str, kind: &str) -> Value {
    let all = api.get(path).await;
    assert_eq!(list(&all[kind]).len(), 1, "{path}: {all}");
    all[kind][0].clone()
}

/// A cluster that runs a task with all fields that tools read.
async fn with_a_task() -> (Subject, Scheduler) {
    let cluster = Subject::start(1).await;
    let info = json!({
        "user": user(), "name": "keys", "roles": ["web"], "capabilities": [{"type": "MULTI_ROLE"}],
    });
    let mut scheduler = Scheduler::subscribe(cluster.master.address, info).await;
    let offer = scheduler.offer().await;
    let scalar = |name: &str, value: f64| json!({"name": name, "type": "SCALAR", "scalar": {"value": value}});
    let task = json!({
        "name": "t", "task_id": {"value": "t"}, "agent_id": offer["agent_id"],
        "resources": [scalar("cpus", 0.1), scalar("mem", 32.0), scalar("disk", 16.0)],
        "command": {"value": "echo 12345; exec sleep 1000"},
        "labels": {"labels": [{"key": "a", "value": "1"}]},
        "discovery": {"visibility": "CLUSTER", "name": "found"},
    });
    let operation = json!({"type": "LAUNCH", "launch": {"task_infos": [task]}});
    let accept = json!({
        "offer_ids": [offer["id"]], "operations": [operation], "filters": {"refuse_seconds": 0},
    });
    scheduler.accepted(json!({"type": "ACCEPT", "accept": accept})).await;
    scheduler.status_of("TASK_RUNNING").await;
    (cluster, scheduler)
}

#[tokio::test]
async fn a_masters_older_endpoints_have_the_fields_that_tools_read() {
    let (cluster, scheduler) = with_a_task().await;
    let api = &cluster.master;
    let state = api.get("/state").await;
    has(&state, STATE);
    assert_eq!(state["capabilities"], json!(["AGENT_DRAINING", "QUOTA_V2"]));
    let (framework, agent) = (&state["frameworks"][0], &state["slaves"][0]);
    has(framework, FRAMEWORK);
    has(framework, WHOLE_FRAMEWORK);
    has(agent, AGENT);
    has(&agent["resources"], RESOURCES);
    let own = cluster.own.as_ref().map(|it| it.home.ports.for_tasks(&it.home.join("agent-1")));
    let ports = own.unwrap_or(31_000..=32_000);
    assert_eq!(agent["resources"]["ports"], format!("[{}-{}]", ports.start(), ports.end()));
    has(&framework["tasks"][0], TASK);
    has(&one(api, "/tasks", "tasks").await, TASK);
    let path = format!("/frameworks?framework_id={}", scheduler.framework);
    has(&one(api, &path, "frameworks").await, WHOLE_FRAMEWORK);
    let alone = one(api, &format!("/slaves?slave_id={}", text(&agent["id"])), "slaves").await;
    has(&alone, AGENT);
    has(&alone, "reserved_resources_full unreserved_resources_full used_resources_full");
    let summary = api.get("/state-summary").await;
    has(&summary, "hostname");
    has(&summary["slaves"][0], AGENT);
    has(&summary["frameworks"][0], FRAMEWORK);
    let counted = "TASK_STAGING TASK_STARTING TASK_RUNNING TASK_KILLING TASK_FINISHED TASK_KILLED \
        TASK_FAILED TASK_LOST TASK_ERROR";
    for (thing, other) in [("slaves", "framework_ids"), ("frameworks", "slave_ids")] {
        let thing = &summary[thing][0];
        has(thing, counted);
        assert_eq!((&thing["TASK_RUNNING"], list(&thing[other]).len()), (&json!(1), 1), "{thing}");
    }
    let shown = api.get("/roles").await;
    let web = list(&shown["roles"]).iter().find(|role| role["name"] == "web").expect("a role");
    has(web, "weight quota/guarantee quota/limit quota/consumed resources/cpus allocated/cpus");
    has(web, "offered/cpus reserved/cpus frameworks/0");
    drop(scheduler);
    cluster.stop().await;
}

#[tokio::test]
async fn an_agents_older_endpoints_have_the_fields_that_tools_read() {
    let (cluster, scheduler) = with_a_task().await;
    let api = &cluster.agents[0];
    let state = api.get("/state").await;
    has(
        &state,
        "id pid hostname master_hostname attributes/rack resources/cpus reserved_resources \
         reserved_resources_full unreserved_resources/cpus unreserved_resources_full flags frameworks \
         completed_frameworks",
    );
    has(
        &state["frameworks"][0]["executors"][0],
        "id name source container directory resources/cpus tasks/0/id queued_tasks completed_tasks",
    );
    has(&api.get("/containers").await[0], "container_id status/container_id/value");
    has(&api.get("/containers").await[0], STATISTICS);
    let all = api.get("/monitor/statistics").await;
    has(&all[0], STATISTICS);
    let statistics = until("the size of the sandbox", async || {
        let all = api.get("/monitor/statistics").await;
        let statistics = all[0]["statistics"].clone();
        if statistics["disk_used_bytes"].is_u64() { Ok(statistics) } else { Err(all) }
    })
    .await;
    assert_eq!(statistics["disk_limit_bytes"], 16 << 20);
    assert!(statistics["disk_used_bytes"].as_u64() < Some(1 << 20), "{statistics}");
    assert!(statistics.get("net_rx_bytes").is_none(), "it is on its host's network: {statistics}");
    drop(scheduler);
    cluster.stop().await;
}

#[tokio::test]
async fn tasks_are_listed_by_age_and_in_pages() {
    let (cluster, mut scheduler) = with_a_task().await;
    let offer = scheduler.offer().await;
    scheduler.launch(&offer, "u", "exit 0").await;
    scheduler.status_of("TASK_FINISHED").await;
    let api = &cluster.master;
    for (query, wanted) in [
        ("", &["u", "t"][..]),
        ("?order=asc", &["t", "u"]),
        ("?order=des&limit=1", &["u"]),
        ("?limit=1&offset=1", &["t"]),
        ("?limit=-1", &["u", "t"]),
        ("?offset=2", &[]),
        ("?task_id=t", &["t"]),
        ("?framework_id=nobody", &[]),
    ] {
        let tasks = api.get(&format!("/tasks{query}")).await;
        let ids: Vec<&str> = list(&tasks["tasks"]).iter().map(|task| text(&task["id"])).collect();
        assert_eq!(ids, wanted, "{query}");
    }
    drop(scheduler);
    cluster.stop().await;
}
