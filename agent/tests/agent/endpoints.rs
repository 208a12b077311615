//! What the agent answers over HTTP.

use meros_agent::Config;
use meros_agent::config::SocketSettings;
use meros_proto::v1::TaskState;
use serde_json::json;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use crate::host::{Host, config, post, shell};
use crate::master::Master;

#[tokio::test]
async fn the_usual_endpoints_answer_under_their_old_names_too() {
    let (host, mut master, _dir) = Host::registered().await;
    for path in ["/health", "/slave(1)/health"] {
        let answer = host.get(path).await;
        assert_eq!((answer.status, answer.body.as_str()), (200, ""), "{path}");
        assert!(answer.head.contains("server: meros/"), "{}", answer.head);
    }
    assert_eq!(host.get("/version").await.json()["version"], "1.11.0");
    for path in ["/state", "/state.json", "/slave(1)/state", "/slave(1)/state/"] {
        let state = host.get(path).await.json();
        assert_eq!(state["id"], "m-S0", "{path}");
        assert_eq!(state["pid"], format!("slave(1)@{}", host.address));
        assert_eq!(state["hostname"], "host-1");
        assert_eq!(state["attributes"], json!({ "rack": "r1" }));
        assert_eq!(state["resources"]["ports"], "[31000-31010]");
        assert_eq!(state["flags"]["hostname"], "host-1");
    }
    let wrapped = host.get("/version?jsonp=show").await;
    assert!(wrapped.body.starts_with("show({") && wrapped.body.ends_with("});"), "{wrapped:?}");
    let metrics = host.get("/metrics/snapshot").await.json();
    assert_eq!(metrics["slave/registered"], 1.0);
    assert_eq!(metrics["slave/cpus_total"], 2.0);
    let text = host.get("/metrics").await.body;
    assert!(text.contains("\nmeros_agent_cpus_total 2\n"), "{text}");
    assert_eq!(host.get("/flags").await.json()["flags"]["default_role"], "*");
    assert_eq!(host.get("/containers").await.json(), json!([]));
    assert_eq!(host.get("/files/debug").await.json(), json!({}));
    assert_eq!(host.get("/containerizer/debug").await.json(), json!({"pending": []}));
    master.run(shell("t", "exec sleep 1000")).await;
    master.until(TaskState::TaskRunning).await;
    let attached = host.get("/files/debug").await.json();
    let sandbox = attached["/framework/m-0000/executor/t/latest"].as_str().expect("it is there");
    assert!(std::path::Path::new(sandbox).join("stdout").exists());
    host.leave(&mut master).await;
}

#[tokio::test]
async fn executors_find_what_is_for_them_on_a_socket_and_nothing_else() {
    let work_dir = tempfile::tempdir().expect("a temporary directory");
    let mut master = Master::start().await;
    let executor_socket = SocketSettings { enabled: true, location: None };
    let config = Config { executor_socket, ..config(&work_dir, master.address) };
    let socket = config.work_dir.join("agent.sock");
    let host = Host::start(config).await;
    master.admit().await;
    master.run(shell("t", "test -S \"$MESOS_DOMAIN_SOCKET\" && echo $MESOS_DOMAIN_SOCKET")).await;
    assert_eq!(master.end_of("t").await.state(), TaskState::TaskFinished);
    let call = r#"{"type":"SUBSCRIBE","subscribe":{},"framework_id":{"value":"f"},
        "executor_id":{"value":"e"}}"#;
    for (path, status, says) in [
        ("/api/v1/executor", " 400 ", "Framework cannot be found"),
        ("/slave(1)/api/v1/executor", " 400 ", "Framework cannot be found"),
        ("/api/v1", " 404 ", ""),
        ("/state", " 404 ", ""),
    ] {
        let mut stream = tokio::net::UnixStream::connect(&socket).await.expect("it listens");
        let head = "Host: x\r\nConnection: close\r\nContent-Type: application/json\r\n";
        let length = call.len();
        let request =
            format!("POST {path} HTTP/1.1\r\n{head}Content-Length: {length}\r\n\r\n{call}");
        stream.write_all(request.as_bytes()).await.expect("it reads");
        let mut answer = String::new();
        stream.read_to_string(&mut answer).await.expect("it answers");
        assert!(answer.contains(status) && answer.contains(says), "{path}: {answer}");
    }
    host.leave(&mut master).await;
}

#[tokio::test]
async fn what_is_unknown_or_not_built_is_refused() {
    let (host, mut master, _dir) = Host::registered().await;
    for path in ["/", "/nothing", "/states", "/api/v2", "/files", "/files/delete"] {
        assert_eq!(host.get(path).await.status, 404, "{path}");
    }
    let json = "Content-Type: application/json\r\n";
    for (path, media, body, status) in [
        ("/state", json, "", 405),
        ("/api/v1", json, r#"{"type":"GET_HEALTH"}"#, 200),
        ("/api/v1", json, r#"{"type":"PRUNE_IMAGES"}"#, 200),
        ("/api/v1", json, r#"{"type":"NO_SUCH_CALL"}"#, 400),
        ("/api/v1", json, "{}", 400),
        ("/api/v1", json, "{", 400),
        ("/api/v1", "", "{}", 400),
        ("/api/v1", "Content-Type: text/plain\r\n", "{}", 415),
        ("/api/v1/resource_provider", json, "{}", 501),
    ] {
        let answer = host.ask(&post(path, media, body)).await;
        assert_eq!(answer.status, status, "{path} {body}: {answer:?}");
    }
    for (call, media, status, says) in [
        (r#""type":"HEARTBEAT""#, json, 202, ""),
        (r#""type":"SUBSCRIBE","subscribe":{}"#, json, 400, "Framework cannot be found"),
        (r#""type":"MESSAGE","message":{"data":"YQ=="}"#, json, 400, "Framework cannot be found"),
        (r#""type":"UPDATE""#, json, 400, "Expecting 'update' to be present"),
        (
            r#""type":"UPDATE","update":{"status":{"task_id":{"value":"t"},"state":"TASK_RUNNING",
               "source":"SOURCE_EXECUTOR","uuid":"YQ=="}}"#,
            json,
            400,
            "valid UUID",
        ),
        (r#""type":"NO_SUCH_CALL""#, json, 400, "Expecting 'type' to be present"),
        (r#""type":"HEARTBEAT""#, "", 400, "'Content-Type'"),
        (r#""type":"HEARTBEAT""#, "Content-Type: text/plain\r\n", 415, "application/json"),
    ] {
        let ids = r#""framework_id":{"value":"f"},"executor_id":{"value":"e"}"#;
        let body = format!("{{{ids},{call}}}");
        let answer = host.ask(&post("/api/v1/executor", media, &body)).await;
        assert_eq!(answer.status, status, "{call}: {answer:?}");
        assert!(answer.body.contains(says), "{call}: {answer:?}");
    }
    assert_eq!(host.get("/api/v1/executor").await.status, 405);
    let version = host.ask(&post("/api/v1", json, r#"{"type":"GET_VERSION"}"#)).await.json();
    assert_eq!(version["get_version"]["version_info"]["version"], "1.11.0");
    assert_eq!(host.get("/api/v1").await.status, 405);
    host.leave(&mut master).await;
}
