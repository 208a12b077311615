//! Details of Mesos and Marathon that unmodified clients depend on, and requests of browsers.

use meros_sdk::http::Method;
use serde_json::{Value, json};

use crate::cluster::{Dev, Roles};
use crate::http::{Api, list, text};
use crate::marathon::sleeper;
use crate::scheduler::{Scheduler, user};

/// Sends JSON with one more header. Returns status and body.
async fn send(
    api: &Api,
    method: Method,
    path: &str,
    header: (&str, &str),
    body: &[u8],
) -> (u16, String) {
    let (url, headers) =
        (format!("http://{}{path}", api.address), [("Content-Type", "application/json"), header]);
    let answer = api.http.request(method, &url, &headers, body.to_vec()).await.expect("it answers");
    (answer.status.as_u16(), answer.text())
}

async fn operator_call(api: &Api, kind: &str) -> Value {
    // A path below the endpoint, as mae sends it.
    api.post("/api/v1/state", &json!({"type": kind})).await.expect(200)[kind.to_lowercase()].take()
}

#[tokio::test]
async fn every_role_refuses_foreign_pages_and_takes_compressed_bodies_with_a_byte_order_mark() {
    let dev = Dev::start(&["--agents", "1"]).await;
    let call = json!({"type": "GET_HEALTH"});
    for (api, path, body, status) in [
        (&dev.master, "/api/v1", &call, 200),
        (&dev.agents[0], "/api/v1", &call, 200),
        (&dev.marathon, "/v2/apps", &sleeper("/a", 0), 201),
    ] {
        let body = format!("\u{feff}{body}").into_bytes();
        let foreign =
            send(api, Method::POST, path, ("Origin", "http://other.example"), &body).await;
        assert_eq!(foreign.0, 403, "{foreign:?}");
        let body = meros_runtime::http::gzip(&body);
        let packed = send(api, Method::POST, path, ("Content-Encoding", "gzip"), &body).await;
        assert_eq!(packed.0, status, "{packed:?}");
    }
    for (accept, status, body) in
        [("application/json", 200, "\"pong\""), ("*/*", 200, "pong"), ("image/png", 204, "")]
    {
        assert_eq!(
            send(&dev.marathon, Method::GET, "/ping", ("Accept", accept), b"").await,
            (status, body.to_owned())
        );
    }
    dev.stop().await;
}

#[tokio::test]
async fn an_old_framework_and_its_tools_find_what_mesos_shows() {
    let roles = Roles::start(1).await;
    let (master, agent) = (&roles.master.api, &roles.agents[0].api);
    assert_eq!(operator_call(master, "GET_TASKS").await["tasks"], json!([]));
    assert_eq!(operator_call(agent, "GET_STATE").await["get_tasks"]["launched_tasks"], json!([]));

    let info = json!({"user": user(), "name": "old", "failover_timeout": -1});
    let mut scheduler = Scheduler::subscribe(master.address, info).await;
    let offer = scheduler.offer().await;
    assert!(!offer.to_string().contains("allocation_info"), "{offer}");
    scheduler.launch_with(&offer, "one", "echo 1 > a.json; exec sleep 1000", 0.5).await;
    scheduler.status_of("TASK_RUNNING").await;
    let uuid = "AAAAAAAAAAAA\r\nAAAAAAAAAA==\n";
    let acknowledge = json!({"agent_id": {"value": ""}, "task_id": {"value": "one"}, "uuid": uuid});
    scheduler.accepted(json!({"type": "ACKNOWLEDGE", "acknowledge": acknowledge})).await;

    let executors = operator_call(agent, "GET_EXECUTORS").await;
    assert_eq!(executors["executors"][0]["executor_info"]["executor_id"]["value"], "one");
    assert_eq!(agent.get("/containers?executor_id=other").await, json!([]));
    for (api, path, pointer, value) in [
        (agent, "/containers?executor_id=one", "/0/statistics/cpus_soft_limit", json!(0.5)),
        (agent, "/state", "/unreserved_resources_allocated/cpus", json!(0.5)),
        (agent, "/state", "/unreserved_resources_full/0/role", json!("*")),
        (agent, "/metrics/snapshot", "/gc~1path_removals_failed", json!(0.0)),
        (agent, "/metrics/snapshot", "/containerizer~1fetcher~1cache_size_used_bytes", json!(0.0)),
        (agent, "/version", "/build_time", master.get("/version").await["build_time"].take()),
        (master, "/state-summary", "/slaves/0/TASK_UNREACHABLE", json!(0)),
        (master, "/state", "/frameworks/0/offer_constraints", json!({})),
        (master, "/tasks?limit=abc&order=any", "/tasks/0/id", json!("one")),
        (master, "/metrics/snapshot", "/master~1operator_event_stream_subscribers", json!(0.0)),
    ] {
        assert_eq!(api.get(path).await.pointer(pointer), Some(&value), "{path} {pointer}");
    }
    for (api, path, key) in [
        (agent, "/system/stats.json", "cpus_total"),
        (agent, "/metrics/snapshot", "slave/recovery_time_secs"),
        (master, "/metrics/snapshot", "registrar/registry_size_bytes"),
        (master, "/metrics/snapshot", "allocator/mesos/allocation_run_latency_ms/count"),
    ] {
        assert!(api.get(path).await[key].as_f64() > Some(0.0), "{key}");
    }
    let state = agent.get("/state").await;
    let sandbox = text(&list(&state["frameworks"])[0]["executors"][0]["directory"]);
    let download =
        agent.send(Method::GET, &format!("/files/download?path={sandbox}/a.json"), "").await;
    assert_eq!(download.header("content-type"), "application/json");
    let attach = br#"{"type": "ATTACH_CONTAINER_OUTPUT"}"#;
    let (status, text) =
        send(agent, Method::POST, "/api/v1", ("Accept", "application/recordio"), attach).await;
    assert!(status == 400 && text.contains("attach_container_output"), "{status} {text}");
    scheduler.accepted(json!({"type": "TEARDOWN"})).await;
    roles.stop_allowing(&["ACKNOWLEDGE"]).await;
}
