//! The operator API of the agent: tasks, containers, files.

use meros_test_kit::until;
use serde_json::{Value, json};

use crate::http::{list, text};
use crate::operator::{ENCODINGS, Operator};
use crate::scheduler::{Scheduler, user};
use crate::subject::Subject;

async fn scheduler(cluster: &Subject) -> Scheduler {
    let info = json!({"user": user(), "name": "operators"});
    Scheduler::subscribe(cluster.master.address, info).await
}

#[tokio::test]
async fn an_agent_lists_its_tasks_by_their_progress() {
    let cluster = Subject::start(1).await;
    let mut scheduler = scheduler(&cluster).await;
    let offer = scheduler.offer().await;
    scheduler.launch(&offer, "over", "exit 0").await;
    scheduler.status_of("TASK_FINISHED").await;
    let offer = scheduler.offer().await;
    scheduler.launch(&offer, "running", "exec sleep 1000").await;
    scheduler.status_of("TASK_RUNNING").await;
    for encoding in ENCODINGS {
        let agent = Operator::of_agent(cluster.agents[0].address, encoding);
        assert_eq!(agent.get("GET_HEALTH").await, json!({"healthy": true}));
        assert_eq!(agent.get("GET_VERSION").await["version_info"]["version"], "1.11.0");
        assert!(!list(&agent.get("GET_FLAGS").await["flags"]).is_empty());
        assert!(!list(&agent.get("GET_METRICS").await["metrics"]).is_empty());
        let told = agent.get("GET_AGENT").await;
        assert_eq!(told["agent_info"]["id"], offer["agent_id"], "{told}");
        assert_eq!(agent.get("GET_RESOURCE_PROVIDERS").await, json!({}));
        // The acknowledgement of its last update may still be on its way.
        let tasks = until("a completed task", async || {
            let tasks = agent.get("GET_TASKS").await;
            if list(&tasks["completed_tasks"]).len() == 1 { Ok(tasks) } else { Err(tasks) }
        })
        .await;
        assert_eq!(tasks["completed_tasks"][0]["name"], "over", "{tasks}");
        let running = &tasks["launched_tasks"][0];
        assert_eq!(
            (&running["name"], &running["state"]),
            (&json!("running"), &json!("TASK_RUNNING"))
        );
        let state = agent.get("GET_STATE").await;
        assert_eq!(state["get_tasks"], tasks);
        assert_eq!(state["get_frameworks"], agent.get("GET_FRAMEWORKS").await);
        let framework = &state["get_frameworks"]["frameworks"][0]["framework_info"];
        assert_eq!(framework["id"]["value"], *scheduler.framework, "{state}");
        let executors = agent.get("GET_EXECUTORS").await;
        for (list, id) in [("executors", "running"), ("completed_executors", "over")] {
            assert_eq!(executors[list][0]["executor_info"]["executor_id"]["value"], id);
        }
    }
    drop(scheduler);
    cluster.stop().await;
}

#[tokio::test]
async fn what_a_container_uses_is_measured() {
    let cluster = Subject::start(1).await;
    let mut scheduler = scheduler(&cluster).await;
    let offer = scheduler.offer().await;
    scheduler.launch(&offer, "busy", "while :; do :; done").await;
    scheduler.status_of("TASK_RUNNING").await;
    let api = &cluster.agents[0];
    let used = |statistics: &Value| statistics["cpus_user_time_secs"].as_f64().unwrap_or(0.0);
    let first = until("time on a CPU", async || {
        let all = api.get("/monitor/statistics").await;
        if used(&all[0]["statistics"]) > 0.05 { Ok(all) } else { Err(all) }
    })
    .await;
    let (one, statistics) = (&first[0], &first[0]["statistics"]);
    assert_eq!((&one["executor_id"], &one["source"]), (&json!("busy"), &json!("busy")));
    assert_eq!(one["framework_id"], *scheduler.framework);
    for field in
        ["timestamp", "cpus_limit", "cpus_system_time_secs", "mem_limit_bytes", "mem_rss_bytes"]
    {
        assert!(statistics[field].is_number(), "{field}: {first}");
    }
    let later = until("more of it", async || {
        let all = api.get("/slave(1)/monitor/statistics.json").await;
        if used(&all[0]["statistics"]) > used(statistics) { Ok(all) } else { Err(all) }
    })
    .await;
    assert!(later[0]["statistics"]["timestamp"].as_f64() > statistics["timestamp"].as_f64());
    for encoding in ENCODINGS {
        let agent = Operator::of_agent(api.address, encoding);
        let told = agent.get("GET_CONTAINERS").await;
        let container = &told["containers"][0];
        assert_eq!(container["executor_id"]["value"], "busy", "{told}");
        assert!(used(&container["resource_statistics"]) >= used(statistics), "{told}");
        assert!(container["container_status"]["executor_pid"].is_number(), "{told}");
    }
    let listed = api.get("/containers").await;
    assert!(used(&listed[0]["statistics"]) > 0.0 && listed[0]["status"].is_object(), "{listed}");
    drop(scheduler);
    cluster.stop().await;
}

#[tokio::test]
async fn an_agent_shows_its_drain_state_until_it_is_empty() {
    let cluster = Subject::start(1).await;
    let mut scheduler = scheduler(&cluster).await;
    let offer = scheduler.offer().await;
    // The task ends when the test has seen enough.
    let scalar = |name: &str, value: f64| json!({"name": name, "type": "SCALAR", "scalar": {"value": value}});
    let task = json!({
        "name": "deaf", "task_id": {"value": "deaf"}, "agent_id": offer["agent_id"],
        "resources": [scalar("cpus", 0.1), scalar("mem", 32.0)],
        "command": {"value": "trap '' TERM; while :; do sleep 0.1; done"},
        "kill_policy": {"grace_period": {"nanoseconds": 600_000_000_000_u64}},
    });
    let operation = json!({"type": "LAUNCH", "launch": {"task_infos": [task]}});
    let accept = json!({"offer_ids": [offer["id"]], "operations": [operation]});
    scheduler.accepted(json!({"type": "ACCEPT", "accept": accept})).await;
    scheduler.status_of("TASK_RUNNING").await;
    let api = &cluster.agents[0];
    let grace = json!({"seconds": 300});
    let drain = json!({"agent_id": offer["agent_id"], "max_grace_period": grace});
    let call = json!({"type": "DRAIN_AGENT", "drain_agent": drain});
    let master = Operator::of_master(cluster.master.address, ENCODINGS[0]);
    assert_eq!(master.call(&call).await.status, 200);
    let config =
        json!({"max_grace_period": {"nanoseconds": 300_000_000_000_u64}, "mark_gone": false});
    let told = &master.get("GET_AGENTS").await["agents"][0];
    assert_eq!(told["drain_info"], json!({"state": "DRAINING", "config": config}), "{told}");
    assert!(told["estimated_drain_start_time"]["nanoseconds"].is_u64(), "{told}");
    let agent = Operator::of_agent(api.address, ENCODINGS[0]);
    until("the agent's own word", async || {
        let told = agent.get("GET_AGENT").await;
        let since = told["estimated_drain_start_time"]["nanoseconds"].is_u64();
        if told["drain_config"] == config && since { Ok(()) } else { Err(told) }
    })
    .await;
    assert_eq!(api.get("/state").await["drain_config"], config);
    let now = json!({"grace_period": {"nanoseconds": 0}});
    let kill = json!({"task_id": {"value": "deaf"}, "kill_policy": now});
    scheduler.accepted(json!({"type": "KILL", "kill": kill})).await;
    scheduler.status_of("TASK_KILLED").await;
    until("nothing to drain", async || {
        let told = agent.get("GET_AGENT").await;
        if told["drain_config"].is_null() { Ok(()) } else { Err(told) }
    })
    .await;
    drop(scheduler);
    cluster.stop().await;
}

#[tokio::test]
async fn a_sandbox_is_listed_and_read() {
    let cluster = Subject::start(1).await;
    let mut scheduler = scheduler(&cluster).await;
    let offer = scheduler.offer().await;
    scheduler.launch(&offer, "t", "echo 0123456789; exec sleep 1000").await;
    scheduler.status_of("TASK_RUNNING").await;
    let path = format!("/framework/{}/executor/t/latest", scheduler.framework);
    for encoding in ENCODINGS {
        let agent = Operator::of_agent(cluster.agents[0].address, encoding);
        let call = json!({"type": "LIST_FILES", "list_files": {"path": path}});
        let listed = agent.ask("LIST_FILES", &call).await;
        let stdout = list(&listed["file_infos"]);
        let stdout = stdout.iter().find(|file| text(&file["path"]).ends_with("/stdout"));
        assert!(stdout.is_some_and(|file| file["uid"].is_string()), "{listed}");
        let read = |offset: u64, length: Value| {
            let read =
                json!({"path": format!("{path}/stdout"), "offset": offset, "length": length});
            json!({"type": "READ_FILE", "read_file": read})
        };
        until("its output", async || {
            let whole = agent.ask("READ_FILE", &read(0, Value::Null)).await;
            // Bytes are encoded in base64: "0123456789\n".
            let expected = json!({"size": 11, "data": "MDEyMzQ1Njc4OQo="});
            if whole == expected { Ok(()) } else { Err(whole) }
        })
        .await;
        let part = agent.ask("READ_FILE", &read(2, json!(3))).await;
        assert_eq!(part, json!({"size": 11, "data": "MjM0"}));
    }
    drop(scheduler);
    cluster.stop().await;
}
