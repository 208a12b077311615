//! Marathon's own checks over real sockets: a master that runs tasks only in name, and a server of
//! the test in their place.

use std::sync::Arc;
use std::sync::atomic::{AtomicU16, Ordering};

use meros_proto::v1::TaskState::TaskKilled;
use meros_proto::v1::scheduler::call::Type;
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpListener;

use crate::cluster::{FakeCluster, OFFERED};
use crate::http_client::open;
use crate::role::read_until;

/// The agent, by its id and by its host name.
const HOST: &str = "127.0.0.1";

/// Answers every request with a status that can be changed.
struct Task {
    port: u16,
    status: Arc<AtomicU16>,
}

impl Task {
    async fn start(status: u16) -> Self {
        let listener = TcpListener::bind((HOST, 0)).await.expect("a port is free");
        let port = listener.local_addr().expect("it is bound").port();
        let status = Arc::new(AtomicU16::new(status));
        let task = Self { port, status: Arc::clone(&status) };
        tokio::spawn(async move {
            while let Ok((mut stream, _)) = listener.accept().await {
                let status = status.load(Ordering::SeqCst);
                let answer = format!(
                    "HTTP/1.1 {status} x\r\nContent-Type: text/plain\r\nContent-Length: 4\r\n\r\nhere"
                );
                let mut request = [0; 4_096];
                let _ = stream.read(&mut request).await;
                let _ = stream.write_all(answer.as_bytes()).await;
            }
        });
        task
    }

    fn answers(&self, status: u16) {
        self.status.store(status, Ordering::SeqCst);
    }
}

/// Starts a Marathon that is offered all that `app` needs.
async fn launch(app: &Value) -> FakeCluster {
    let cluster = FakeCluster::with_app(&app.to_string()).await;
    cluster.offer("offer-1", HOST, OFFERED).await;
    cluster
}

fn app(port: u16, field: &str, check: Value) -> Value {
    let mut app = json!({
        "id": "/web", "cmd": "sleep 100", "cpus": 0.5,
        "portDefinitions": [{"port": port, "name": "http"}], "requirePorts": false,
    });
    app[field] = json!([check]);
    app
}

#[tokio::test(flavor = "multi_thread")]
async fn a_task_that_answers_is_healthy_and_one_that_fails_too_often_is_killed_and_told_of() {
    let task = Task::start(200).await;
    let check = json!({
        "port": task.port, "path": "/up", "intervalSeconds": 1, "timeoutSeconds": 1,
        "gracePeriodSeconds": 600, "maxConsecutiveFailures": 1,
    });
    let cluster = launch(&app(0, "healthChecks", check)).await;
    let healthy = |answer: &Value| answer["app"]["tasksHealthy"] == 1;
    let deployed = |answer: &Value| answer["app"]["deployments"] == json!([]);
    let app = cluster.until("/v2/apps/web", deployed).await["app"].take();
    let tasks = (&app["tasksRunning"], &app["tasksHealthy"], &app["tasksUnhealthy"]);
    assert_eq!(tasks, (&json!(1), &json!(1), &json!(0)), "it was waited for");
    let result = &app["tasks"][0]["healthCheckResults"][0];
    let first_success = result["firstSuccess"].as_str().expect("a time").to_owned();
    assert_eq!((&result["alive"], &result["consecutiveFailures"]), (&json!(true), &json!(0)));
    assert!(app["tasks"][0]["id"].to_string().contains(result["instanceId"].as_str().unwrap()));
    assert!(result.get("lastFailure").is_none() && result.get("lastFailureCause").is_none());
    let listed = cluster.get("/v2/apps?embed=apps.taskStats").await;
    let stats = &listed["apps"][0]["tasksStats"]["totalSummary"]["stats"]["counts"];
    assert_eq!(*stats, json!({"staged": 0, "running": 1, "healthy": 1, "unhealthy": 0}));

    let accept = [("Accept".to_owned(), "text/event-stream".to_owned())];
    let path =
        "/v2/events?event_type=unhealthy_instance_kill_event&event_type=event_stream_attached";
    let mut stream = open(&cluster.marathon.address, "GET", path, &accept, "").await;
    read_until(&mut stream, "event_stream_attached").await;
    task.answers(503);
    let unhealthy = |answer: &Value| answer["app"]["tasksUnhealthy"] == 1;
    let app = cluster.until("/v2/apps/web", unhealthy).await["app"].take();
    let result = &app["tasks"][0]["healthCheckResults"][0];
    assert_eq!(result["alive"], false);
    assert_eq!(result["lastFailureCause"], "503 Service Unavailable");
    assert_eq!(result["firstSuccess"], first_success.as_str());

    let kill = cluster.master.next_call(Type::Kill).await;
    let killed = kill.kill.and_then(|kill| kill.task_id?.value).expect("a task");
    let text = read_until(&mut stream, "\"eventType\":\"unhealthy_instance_kill_event\"").await;
    assert!(text.contains("\"reason\":\"503 Service Unavailable\""), "{text}");
    assert!(text.contains(&format!("\"taskId\":\"{killed}\"")), "{text}");
    task.answers(200);
    cluster.master.update(&killed, HOST, TaskKilled);
    cluster.offer("offer-2", HOST, OFFERED).await;
    let next = killed.replace("._app.1", "._app.2");
    let replaced =
        |answer: &Value| healthy(answer) && answer["app"]["tasks"][0]["id"] == next.as_str();
    cluster.until("/v2/apps/web", replaced).await;
    cluster.marathon.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_port_that_takes_connections_is_healthy() {
    let task = Task::start(500).await;
    let check = json!({"protocol": "TCP", "port": task.port, "intervalSeconds": 1});
    let cluster = launch(&app(0, "healthChecks", check)).await;
    cluster.until("/v2/apps/web", |answer| answer["app"]["tasksHealthy"] == 1).await;
    cluster.marathon.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_deployment_waits_until_its_task_says_that_it_is_ready() {
    let task = Task::start(503).await;
    let check = json!({
        "portName": "http", "path": "/ready", "intervalSeconds": 2, "timeoutSeconds": 1,
        "preserveLastResponse": true, "httpStatusCodesForReady": [200, 204],
    });
    let mut app = app(task.port, "readinessChecks", check);
    app["requirePorts"] = json!(true);
    let cluster = FakeCluster::with_app(&app.to_string()).await;
    cluster.offer("offer-1", HOST, &format!("cpus:4;mem:4096;ports:[{0}-{0}]", task.port)).await;

    let results = |answer: &Value| answer[0]["currentActions"][0]["readinessCheckResults"].clone();
    let asked = |answer: &Value| results(answer)[0]["lastResponse"].is_object();
    let deployments = cluster.until("/v2/deployments", asked).await;
    let shown = cluster.get("/v2/apps/web?embed=app.readiness").await["app"].take();
    assert_eq!(
        results(&deployments),
        json!([{
            "name": "readinessCheck", "taskId": shown["tasks"][0]["id"], "ready": false,
            "lastResponse": {"status": 503, "contentType": "text/plain", "body": "here"},
        }])
    );
    assert_eq!(shown["readinessCheckResults"], results(&deployments));
    assert_eq!(shown["tasksRunning"], 1);
    task.answers(204);
    cluster.until("/v2/deployments", |answer| *answer == json!([])).await;
    let shown = cluster.get("/v2/apps?embed=apps.readiness").await;
    assert_eq!(shown["apps"][0]["readinessCheckResults"], json!([]), "no deployment, no results");
    cluster.marathon.stop().await;
}
