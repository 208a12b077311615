//! The endpoints that tools read.

use std::io::Read;

use serde_json::json;

use crate::agent::FakeAgent;
use crate::http::{self, subscribe};
use crate::master::TestMaster;

#[tokio::test]
async fn the_state_is_available_at_all_old_paths() {
    let master = TestMaster::start().await;
    let mut stream = subscribe(master.address, json!({"user": "u", "name": "fw"})).await;
    let id = stream.framework_id().await;
    for path in ["/state", "/state.json", "/master/state", "/master/state.json", "/master/state/"] {
        let answer = http::get(master.address, path).await;
        assert_eq!(answer.status, 200, "{path}");
        assert_eq!(answer.headers["content-type"], "application/json", "{path}");
        let state = answer.json();
        assert_eq!(state["version"], "1.11.0");
        assert_eq!(state["cluster"], "test");
        assert_eq!(state["leader"], format!("master@{}", master.address));
        assert_eq!(state["frameworks"][0]["id"], id.as_str());
        assert_eq!(state["frameworks"][0]["role"], "*");
        for list in ["slaves", "completed_frameworks", "orphan_tasks", "unregistered_frameworks"] {
            assert_eq!(state[list], json!([]), "{list}");
        }
    }
    for path in ["/frameworks", "/master/frameworks/", "/state-summary"] {
        let answer = http::get(master.address, path).await.json();
        assert_eq!(answer["frameworks"][0]["name"], "fw", "{path}");
    }
    let none = http::get(master.address, "/frameworks?framework_id=nobody").await.json();
    assert_eq!(none["frameworks"], json!([]));
    let roles = http::get(master.address, "/roles").await.json();
    assert_eq!(roles["roles"][0]["name"], "*");
    assert_eq!(roles["roles"][0]["frameworks"], json!([id]));
    master.stop().await;
}

#[tokio::test]
async fn metrics_are_available_as_flat_json_and_for_prometheus() {
    let master = TestMaster::start().await;
    let (_agent, _) = FakeAgent::register(master.address, "cpus:4;mem:1024").await;
    let metrics = http::get(master.address, "/metrics/snapshot?timeout=10secs").await.json();
    let metrics = metrics.as_object().expect("an object");
    assert!(metrics.values().all(serde_json::Value::is_number));
    for (key, value) in [
        ("master/elected", 1.0),
        ("master/slaves_active", 1.0),
        ("master/slaves_connected", 1.0),
        ("master/frameworks_active", 0.0),
        ("master/cpus_total", 4.0),
        ("master/cpus_used", 0.0),
        ("master/mem_percent", 0.0),
        ("master/gpus_revocable_total", 0.0),
        ("master/tasks_gone_by_operator", 0.0),
        ("master/slave_registrations", 1.0),
        ("registrar/log/recovered", 1.0),
    ] {
        assert_eq!(metrics.get(key), Some(&json!(value)), "{key}");
    }
    let answer = http::get(master.address, "/metrics").await;
    assert!(answer.headers["content-type"].starts_with("text/plain; version=0.0.4"));
    assert!(answer.text().contains("\nmeros_master_slaves_active 1\n"), "{}", answer.text());
    master.stop().await;
}

#[tokio::test]
async fn large_responses_are_compressed_if_accepted() {
    let master = TestMaster::start().await;
    let gzip = [("Accept-Encoding", "gzip")];
    let answer = http::send(master.address, "GET", "/metrics/snapshot", &gzip, b"").await;
    assert_eq!(answer.headers["content-encoding"], "gzip");
    let mut text = String::new();
    flate2::read::GzDecoder::new(&answer.body[..]).read_to_string(&mut text).expect("it is gzip");
    assert!(text.contains("master/elected"));
    let small = http::send(master.address, "GET", "/version", &gzip, b"").await;
    assert!(!small.headers.contains_key("content-encoding"));
    master.stop().await;
}

#[tokio::test]
async fn unknown_paths_and_methods_have_different_errors() {
    let master = TestMaster::start().await;
    for (method, path, status) in [
        ("GET", "/health", 200),
        ("GET", "/version", 200),
        ("GET", "/flags", 200),
        ("GET", "/weights", 200),
        ("GET", "/redirect", 307),
        ("GET", "/master/redirect", 307),
        ("GET", "/nothing", 404),
        ("GET", "/ui/nothing", 404),
        ("GET", "/master", 404),
        ("POST", "/state", 405),
        ("DELETE", "/health", 405),
        ("GET", "/teardown", 405),
        ("GET", "/api/v1", 405),
        ("GET", "/tasks?limit=many", 200),
        ("GET", "/tasks?order=up", 200),
        ("GET", "/state?jsonp=alert(1)", 400),
    ] {
        let answer = http::send(master.address, method, path, &[], b"").await;
        assert_eq!(answer.status, status, "{method} {path}: {}", answer.text());
        assert_eq!(answer.headers["server"], meros_proto::versions::SERVER_HEADER);
        if status == 405 {
            assert!(answer.headers.contains_key("allow"), "{method} {path}");
        }
    }
    let redirect = http::get(master.address, "/redirect").await;
    assert_eq!(redirect.headers["location"], format!("//{}", master.address));
    let script = http::get(master.address, "/version?jsonp=show").await.text();
    assert!(script.starts_with("show({") && script.ends_with("});"), "{script}");
    master.stop().await;
}

#[tokio::test]
async fn operators_calls_are_answered_or_not_implemented() {
    let master = TestMaster::start().await;
    let json_type = [("Content-Type", "application/json")];
    for (call, status, field) in [
        (r#"{"type":"GET_HEALTH"}"#, 200, "get_health"),
        (r#"{"type":"GET_VERSION"}"#, 200, "get_version"),
        (r#"{"type":"GET_FLAGS"}"#, 200, "get_flags"),
        (r#"{"type":"GET_MASTER"}"#, 200, "get_master"),
        (r#"{"type":"GET_METRICS","get_metrics":{}}"#, 200, "get_metrics"),
        (r#"{"type":"GET_AGENTS"}"#, 200, "get_agents"),
        (r#"{"type":"GET_EXECUTORS"}"#, 200, "get_executors"),
        (r#"{"type":"GET_FRAMEWORKS"}"#, 200, "get_frameworks"),
        (r#"{"type":"GET_ROLES"}"#, 200, "get_roles"),
        (r#"{"type":"GET_STATE"}"#, 200, "get_state"),
        (r#"{"type":"GET_TASKS"}"#, 200, "get_tasks"),
        (r#"{"type":"GET_WEIGHTS"}"#, 200, "get_weights"),
        (r#"{"type":"GET_MAINTENANCE_SCHEDULE"}"#, 200, "get_maintenance_schedule"),
        (r#"{"type":"GET_MAINTENANCE_STATUS"}"#, 200, "get_maintenance_status"),
        (r#"{"type":"DRAIN_AGENT"}"#, 400, ""),
        (r#"{"type":"DRAIN_AGENT","drain_agent":{"agent_id":{"value":"nobody"}}}"#, 400, ""),
        (r#"{"type":"MARK_AGENT_GONE","mark_agent_gone":{"agent_id":{"value":"x"}}}"#, 404, ""),
        (r#"{"type":"START_MAINTENANCE","start_maintenance":{}}"#, 400, ""),
        (r#"{"type":"GROW_VOLUME"}"#, 400, ""),
        (r#"{"type":"NO_SUCH_CALL"}"#, 400, ""),
        ("{}", 400, ""),
        (r#"{"type":"TEARDOWN","teardown":{"framework_id":{"value":"nobody"}}}"#, 400, ""),
    ] {
        let answer =
            http::send(master.address, "POST", "/api/v1", &json_type, call.as_bytes()).await;
        assert_eq!(answer.status, status, "{call}: {}", answer.text());
        if !field.is_empty() {
            assert!(answer.json()[field].is_object(), "{call}: {}", answer.text());
        }
    }
    master.stop().await;
}

#[tokio::test]
async fn an_operator_removes_a_framework_and_sets_weights() {
    let master = TestMaster::start().await;
    let mut stream = subscribe(master.address, json!({"user": "u", "name": "fw"})).await;
    let id = stream.framework_id().await;
    let weights = br#"[{"role": "web", "weight": 2.5}]"#;
    let answer = http::send(master.address, "PUT", "/weights", &[], weights).await;
    assert_eq!(answer.status, 200, "{}", answer.text());
    let weights = http::get(master.address, "/weights").await.json();
    assert_eq!(weights, json!([{"role": "web", "weight": 2.5}]));

    let form = format!("frameworkId={id}");
    for (body, status) in
        [("", 400), ("frameworkId=nobody", 400), (form.as_str(), 200), (&form, 400)]
    {
        let answer =
            http::send(master.address, "POST", "/master/teardown", &[], body.as_bytes()).await;
        assert_eq!(answer.status, status, "{body}: {}", answer.text());
    }
    while stream.event().await.is_some() {}
    let state = http::get(master.address, "/state").await.json();
    assert_eq!(state["frameworks"], json!([]));
    assert_eq!(state["completed_frameworks"][0]["id"], id.as_str());
    master.stop().await;
}
