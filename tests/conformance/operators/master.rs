//! The operator API of the master: state, agents, frameworks, operations, log level, weights.

use meros_sdk::http::Method;
use meros_test_kit::until;
use serde_json::{Value, json};

use crate::cluster::registered;
use crate::home::Home;
use crate::http::{list, text};
use crate::operator::{ENCODINGS, Operator};
use crate::scheduler::{Scheduler, user};
use crate::subject::Subject;

/// A framework whose tasks run as the current user.
fn framework() -> Value {
    json!({"user": user(), "name": "operators"})
}

#[tokio::test]
async fn a_master_describes_itself() {
    let cluster = Subject::start(0).await;
    for encoding in ENCODINGS {
        let master = Operator::of_master(cluster.master.address, encoding);
        assert_eq!(master.get("GET_HEALTH").await, json!({"healthy": true}));
        let version = master.get("GET_VERSION").await;
        assert_eq!(version["version_info"]["version"], "1.11.0");
        let flags = master.get("GET_FLAGS").await;
        let has = |name: &str| list(&flags["flags"]).iter().any(|flag| flag["name"] == name);
        assert!(has("work_dir") && has("port"), "{flags}");
        let told = master.get("GET_MASTER").await;
        assert_eq!(told["master_info"]["port"], json!(cluster.master_port()), "{told}");
        assert!(told["start_time"].as_f64() > Some(1e9) && told["elected_time"].is_number());
        let metrics = master.get("GET_METRICS").await;
        let elected = list(&metrics["metrics"]).iter().find(|one| one["name"] == "master/elected");
        assert_eq!(elected.map(|one| &one["value"]), Some(&json!(1.0)), "{metrics}");
    }
    cluster.stop().await;
}

#[tokio::test]
async fn a_log_file_is_listed_and_read() {
    let home = Home::new();
    let logs = home.join("logs");
    let (folder, log_dir) = (home.join(""), format!("--log_dir={logs}"));
    let elsewhere = home.write("by-somebody", "what systemd wrote\n");
    let external = format!("--external_log_file={elsewhere}");
    let cluster = Subject::with_flags(home, &[&log_dir], &[&log_dir, &external]).await;
    for (api, name, says) in [
        (&cluster.master, "/master/log", " INFO the master is up address="),
        (&cluster.agents[0], "/slave/log", "what systemd wrote\n"),
    ] {
        let files = async |endpoint: &str, more: &str| {
            api.send(Method::GET, &format!("/files/{endpoint}?path={name}{more}"), "").await
        };
        let read = files("read", "&offset=0").await.json();
        assert!(text(&read["data"]).contains(says), "{read}");
        let whole = files("download", "").await;
        assert!(whole.status == 200 && whole.text.contains(says), "{whole:?}");
        assert_eq!(files("browse", "").await.json()[0]["path"], name);
        assert_eq!(files("browse", "/../agent").await.status, 404);
        let attached = api.get("/files/debug").await;
        assert!(text(&attached[name]).starts_with(&folder), "{attached}");
        for encoding in ENCODINGS {
            let operator = match name {
                "/master/log" => Operator::of_master(api.address, encoding),
                _ => Operator::of_agent(api.address, encoding),
            };
            let call = json!({"type": "LIST_FILES", "list_files": {"path": name}});
            let listed = operator.ask("LIST_FILES", &call).await;
            assert_eq!(listed["file_infos"][0]["path"], name, "{listed}");
            let call = json!({"type": "READ_FILE", "read_file": {"path": name, "offset": 0}});
            let read = operator.ask("READ_FILE", &call).await;
            assert!(read["size"].as_u64() > Some(10) && read["data"].is_string(), "{read}");
        }
        let state = api.get("/state").await;
        assert_eq!((&state["log_dir"], &state["flags"]["log_dir"]), (&json!(logs), &json!(logs)));
    }
    assert!(std::path::Path::new(&logs).join("meros-agent.log").exists());
    cluster.stop().await;
}

#[tokio::test]
async fn get_state_equals_the_reads_of_its_parts() {
    let cluster = Subject::start(1).await;
    let mut scheduler = Scheduler::subscribe(cluster.master.address, framework()).await;
    let offer = scheduler.offer().await;
    // The rest of the agent would be offered again between two reads.
    scheduler.accepted(json!({"type": "SUPPRESS"})).await;
    scheduler.launch(&offer, "t", "exec sleep 1000").await;
    scheduler.status_of("TASK_RUNNING").await;
    for encoding in ENCODINGS {
        let master = Operator::of_master(cluster.master.address, encoding);
        let state = master.get("GET_STATE").await;
        for part in ["GET_TASKS", "GET_EXECUTORS", "GET_AGENTS"] {
            let alone = master.get(part).await;
            assert_eq!(state[part.to_lowercase()], alone, "{part}");
        }
        let task = &state["get_tasks"]["tasks"][0];
        assert_eq!((&task["name"], &task["state"]), (&json!("t"), &json!("TASK_RUNNING")));
        let frameworks = master.get("GET_FRAMEWORKS").await;
        let shown = &frameworks["frameworks"][0];
        assert_eq!(shown["framework_info"]["id"]["value"], *scheduler.framework, "{frameworks}");
        assert_eq!((&shown["active"], &shown["connected"]), (&json!(true), &json!(true)));
        let roles = master.get("GET_ROLES").await;
        assert_eq!(roles["roles"][0]["name"], "*", "{roles}");
        assert_eq!(list(&master.get("GET_OPERATIONS").await["operations"]).len(), 0);
    }
    drop(scheduler);
    cluster.stop().await;
}

#[tokio::test]
async fn an_operation_is_listed_until_its_end_is_acknowledged() {
    let cluster = Subject::start(1).await;
    let mut info = framework();
    info["roles"] = json!(["web"]);
    info["capabilities"] = json!([{"type": "MULTI_ROLE"}, {"type": "RESERVATION_REFINEMENT"}]);
    let mut scheduler = Scheduler::subscribe(cluster.master.address, info).await;
    let offer = scheduler.offer().await;
    let reserved = json!({
        "name": "cpus", "type": "SCALAR", "scalar": {"value": 1},
        "reservations": [{"type": "DYNAMIC", "role": "web"}],
    });
    let operation =
        json!({"id": {"value": "op"}, "type": "RESERVE", "reserve": {"resources": [reserved]}});
    let accept = json!({"offer_ids": [offer["id"]], "operations": [operation]});
    scheduler.accepted(json!({"type": "ACCEPT", "accept": accept})).await;
    let told = scheduler.event("UPDATE_OPERATION_STATUS").await;
    let status = &told["update_operation_status"]["status"];
    for encoding in ENCODINGS {
        let master = Operator::of_master(cluster.master.address, encoding);
        let listed = master.get("GET_OPERATIONS").await;
        let listed = &listed["operations"][0];
        assert_eq!(listed["latest_status"]["operation_id"]["value"], "op", "{listed}");
        assert_eq!(listed["latest_status"]["state"], "OPERATION_FINISHED", "{listed}");
        assert_eq!(listed["agent_id"], offer["agent_id"], "{listed}");
        assert_eq!(listed["info"]["type"], "RESERVE", "{listed}");
        let reserved = &listed["info"]["reserve"]["resources"][0];
        assert_eq!(reserved["reservations"][0]["role"], "web", "{listed}");
        assert_eq!(listed["statuses"], json!([listed["latest_status"]]));
        let agent = Operator::of_agent(cluster.agents[0].address, encoding);
        let known = agent.get("GET_OPERATIONS").await;
        for field in ["framework_id", "agent_id", "info", "uuid"] {
            assert_eq!(known["operations"][0][field], listed[field], "{known}");
        }
    }
    let acknowledge = json!({
        "agent_id": offer["agent_id"], "operation_id": {"value": "op"}, "uuid": status["uuid"]["value"],
    });
    let call = json!({
        "type": "ACKNOWLEDGE_OPERATION_STATUS", "acknowledge_operation_status": acknowledge,
    });
    scheduler.accepted(call).await;
    let master = Operator::of_master(cluster.master.address, ENCODINGS[0]);
    until("no operation", async || {
        let listed = master.get("GET_OPERATIONS").await;
        if list(&listed["operations"]).is_empty() { Ok(()) } else { Err(listed) }
    })
    .await;
    drop(scheduler);
    cluster.stop().await;
}

#[tokio::test]
async fn the_log_level_is_shown_and_set_for_a_while() {
    let cluster = Subject::start(1).await;
    let level = async |operator: Operator| operator.get("GET_LOGGING_LEVEL").await["level"].clone();
    for encoding in ENCODINGS {
        for operator in [
            Operator::of_master(cluster.master.address, encoding),
            Operator::of_agent(cluster.agents[0].address, encoding),
        ] {
            let set = |level: u64, nanoseconds: i64| {
                let set = json!({"level": level, "duration": {"nanoseconds": nanoseconds}});
                json!({"type": "SET_LOGGING_LEVEL", "set_logging_level": set})
            };
            assert_eq!(level(operator).await, 0);
            for (call, status) in
                [(set(1, 3_600_000_000_000), 200), (set(1_000, 1), 400), (set(2, -1), 400)]
            {
                let answer = operator.call(&call).await;
                assert_eq!(answer.status, status, "{call}: {answer:?}");
                assert_eq!(level(operator).await, 1, "{call}");
            }
            assert_eq!(operator.call(&set(2, 1_000_000)).await.status, 200);
            until("the usual level", async || match level(operator).await {
                Value::Number(number) if number.as_u64() == Some(0) => Ok(()),
                other => Err(other),
            })
            .await;
        }
    }
    let path = "/logging/toggle?level=1&duration=1hrs";
    assert_eq!(cluster.master.send(Method::GET, path, "").await.status, 200);
    let master = Operator::of_master(cluster.master.address, ENCODINGS[0]);
    assert_eq!(level(master).await, 1);
    cluster.stop().await;
}

#[tokio::test]
async fn weights_are_those_that_were_set_last() {
    let cluster = Subject::start(0).await;
    for encoding in ENCODINGS {
        let master = Operator::of_master(cluster.master.address, encoding);
        let weights = [("eng", 2.5), ("eng/web", 1.0)];
        let infos = weights.map(|(role, weight)| json!({"role": role, "weight": weight}));
        let call = json!({"type": "UPDATE_WEIGHTS", "update_weights": {"weight_infos": infos}});
        assert_eq!(master.call(&call).await.status, 200);
        let told = master.get("GET_WEIGHTS").await;
        assert_eq!(told["weight_infos"], json!([{"role": "eng", "weight": 2.5}]));
        assert_eq!(cluster.master.get("/weights").await, json!([{"role": "eng", "weight": 2.5}]));
        let back = cluster.master.put("/weights", &json!([{"role": "eng", "weight": 1}])).await;
        assert_eq!(back.status, 200);
        assert_eq!(cluster.master.get("/weights").await, json!([]));
    }
    cluster.stop().await;
}

#[tokio::test]
async fn answers_use_an_accepted_encoding() {
    let cluster = Subject::start(0).await;
    let master = Operator::of_master(cluster.master.address, ENCODINGS[0]);
    let health = json!({"type": "GET_HEALTH"});
    for (accept, status, media) in [
        ("", 200, "application/json"),
        ("Accept: */*\r\n", 200, "application/json"),
        ("Accept: text/html\r\n", 406, "text/plain"),
        ("Accept: application/x-protobuf\r\n", 200, "application/x-protobuf"),
    ] {
        let request = format!(
            "POST /master/api/v1 HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n{accept}\
             Content-Type: application/json\r\nContent-Length: {}\r\n\r\n{health}",
            health.to_string().len()
        );
        let answer = crate::raw_http::exchange(master.address, request.as_bytes()).await;
        let found = crate::raw_http::header(&answer.head, "Content-Type").unwrap_or_default();
        assert!(answer.status == status && found.starts_with(media), "{accept}: {answer:?}");
    }
    cluster.stop().await;
}

#[tokio::test]
async fn executors_and_inverse_offers_are_listed() {
    let cluster = Subject::start(1).await;
    let mut scheduler = Scheduler::subscribe(cluster.master.address, framework()).await;
    let offer = scheduler.offer().await;
    let scalar = |name: &str, value: f64| json!({"name": name, "type": "SCALAR", "scalar": {"value": value}});
    let resources = json!([scalar("cpus", 0.1), scalar("mem", 32.0), scalar("disk", 1.0)]);
    let task = json!({
        "name": "t", "task_id": {"value": "t"}, "agent_id": offer["agent_id"],
        "resources": resources, "command": {"value": "exec sleep 1000"},
    });
    let executor = json!({
        "type": "DEFAULT", "executor_id": {"value": "e"}, "resources": resources,
        "framework_id": {"value": scheduler.framework},
    });
    let group = json!({"executor": executor, "task_group": {"tasks": [task]}});
    let operation = json!({"type": "LAUNCH_GROUP", "launch_group": group});
    let accept = json!({"offer_ids": [offer["id"]], "operations": [operation]});
    scheduler.accepted(json!({"type": "ACCEPT", "accept": accept})).await;
    scheduler.status_of("TASK_RUNNING").await;
    let machine = json!({"hostname": offer["hostname"], "ip": offer["url"]["address"]["ip"]});
    let start = json!({"start": {"nanoseconds": 4_000_000_000_000_000_000_u64}});
    let window = json!({"machine_ids": [machine], "unavailability": start});
    let schedule = json!({"schedule": {"windows": [window]}});
    let call = json!({
        "type": "UPDATE_MAINTENANCE_SCHEDULE", "update_maintenance_schedule": schedule,
    });
    let planner = Operator::of_master(cluster.master.address, ENCODINGS[0]);
    assert_eq!(planner.call(&call).await.status, 200);
    scheduler.event("INVERSE_OFFERS").await;
    for encoding in ENCODINGS {
        let master = Operator::of_master(cluster.master.address, encoding);
        let executors = master.get("GET_EXECUTORS").await;
        let found = &executors["executors"][0];
        assert_eq!(found["executor_info"]["executor_id"]["value"], "e", "{executors}");
        assert_eq!(found["agent_id"], offer["agent_id"], "{executors}");
        let frameworks = master.get("GET_FRAMEWORKS").await;
        let asked = &frameworks["frameworks"][0]["inverse_offers"][0];
        assert_eq!(asked["agent_id"], offer["agent_id"], "{frameworks}");
        assert_eq!(asked["unavailability"], start, "{frameworks}");
    }
    drop(scheduler);
    cluster.stop().await;
}

#[tokio::test]
async fn agents_that_have_not_returned_yet_are_listed() {
    let cluster = Subject::start(1).await;
    let known = cluster.master.get("/slaves").await["slaves"][0].clone();
    let mut cluster = cluster.restart_master_alone().await;
    until("a leader", async || {
        let state = cluster.master.send(Method::GET, "/state", "").await;
        if state.status == 200 { Ok(()) } else { Err(state.text) }
    })
    .await;
    for encoding in ENCODINGS {
        let told = Operator::of_master(cluster.master.address, encoding).get("GET_AGENTS").await;
        assert_eq!(told["recovered_agents"][0]["id"]["value"], known["id"], "{told}");
        assert_eq!(told["recovered_agents"][0]["hostname"], known["hostname"], "{told}");
    }
    assert_eq!(cluster.master.get("/state").await["recovered_slaves"][0]["id"], known["id"]);
    cluster.resume_agent().await;
    registered(&cluster.master, 1).await;
    let now = cluster.master.get("/slaves").await;
    assert_eq!((&now["slaves"][0]["id"], &now["recovered_slaves"]), (&known["id"], &json!([])));
    cluster.stop().await;
}
