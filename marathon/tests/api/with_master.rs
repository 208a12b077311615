//! What a master brings about: launches, kills, failures, and coming back after a restart.

use meros_proto::v1::TaskState::{TaskFailed, TaskKilled};
use meros_proto::v1::scheduler::call::Type;
use serde_json::Value;

use crate::cluster::{FakeCluster, OFFERED};
use crate::http_client::{open, send};
use crate::role::{read_until, start};
use crate::transcript;

/// Starts a Marathon and its master, with the app `/web` of two instances running.
async fn with_web() -> FakeCluster {
    let app = r#"{"id": "/web", "cmd": "sleep 100", "cpus": 0.5, "instances": 2}"#;
    let cluster = FakeCluster::with_app(app).await;
    cluster.offer("offer-1", "agent-1", OFFERED).await;
    cluster.settled(|app| app["tasksRunning"] == 2).await;
    cluster
}

impl FakeCluster {
    /// Waits until no deployment changes `/web` and it is as wanted; gives it.
    async fn settled(&self, wanted: impl Fn(&Value) -> bool) -> Value {
        let is_settled =
            |app: &Value| app["deployments"] == Value::Array(Vec::new()) && wanted(app);
        self.until("/v2/apps/web", |answer| is_settled(&answer["app"])).await["app"].take()
    }

    /// The ids of the tasks of `/web`.
    async fn tasks(&self) -> Vec<String> {
        let app = self.settled(|_| true).await;
        let tasks = app["tasks"].as_array().expect("a list");
        tasks.iter().map(|task| task["id"].as_str().expect("text").to_owned()).collect()
    }

    async fn delete(&self, path: &str) -> Value {
        let answer = send(&self.marathon.address, "DELETE", path, &[], "").await;
        assert_eq!(answer.status, 200, "{}", answer.text());
        serde_json::from_slice(&answer.body).expect("JSON")
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn running_tasks_are_shown_everywhere_in_the_contracts_shape() {
    let cluster = with_web().await;
    let transcript = include_str!("transcripts/running.txt");
    transcript::play("running.txt", transcript, &cluster.marathon.address).await;
    cluster.marathon.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_killed_task_is_replaced_by_the_next_incarnation_of_its_instance() {
    let cluster = with_web().await;
    let task = cluster.tasks().await.remove(0);
    let killed =
        cluster.delete(&format!("/v2/apps//web/tasks/{task}?scale=False&wipe=False")).await;
    assert_eq!(killed["task"]["id"], task.as_str());
    let call = cluster.master.next_call(Type::Kill).await;
    let named = call.kill.and_then(|kill| kill.task_id?.value);
    assert_eq!(named.as_deref(), Some(task.as_str()));
    cluster.master.update(&task, "agent-1", TaskKilled);
    cluster.offer("offer-2", "agent-1", OFFERED).await;
    let next = task.replace("._app.1", "._app.2");
    cluster
        .settled(|app| app["tasksRunning"] == 2 && app["tasks"].to_string().contains(next.as_str()))
        .await;
    cluster.marathon.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_docker_app_is_launched_on_the_ports_that_its_task_then_shows() {
    let app = r#"{
        "id": "/web", "cpus": 0.5,
        "container": {"docker": {"image": "nginx", "network": "BRIDGE", "portMappings": [
            {"containerPort": 80, "servicePort": 10080}, {"containerPort": 443, "hostPort": 31005}
        ]}}
    }"#;
    let cluster = FakeCluster::with_app(app).await;
    cluster.offer("offer-1", "agent-1", OFFERED).await;
    let call = cluster.master.next_call(Type::Accept).await;
    let operations = call.accept.expect("its body").operations;
    let launched = operations.into_iter().filter_map(|operation| operation.launch);
    let tasks: Vec<_> = launched.flat_map(|launch| launch.task_infos).collect();
    let docker = tasks[0].container.as_ref().and_then(|container| container.docker.as_ref());
    let docker = docker.expect("it runs in Docker");
    assert_eq!(docker.image(), "nginx");
    let ports: Vec<_> =
        docker.port_mappings.iter().map(|port| (port.container_port(), port.host_port())).collect();
    assert_eq!((ports[0].0, ports[1]), (80, (443, 31_005)));

    let app = cluster.settled(|app| app["tasksRunning"] == 1).await;
    assert_eq!(app["tasks"][0]["ports"], serde_json::json!([ports[0].1, 31_005]));
    let tasks = send(&cluster.marathon.address, "GET", "/v2/tasks", &[], "").await;
    assert!(tasks.text().contains("\"servicePorts\":[10080,10000]"), "{}", tasks.text());
    cluster.marathon.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_kill_with_scale_leaves_one_less() {
    let cluster = with_web().await;
    let task = cluster.tasks().await.remove(0);
    let result = cluster.delete(&format!("/v2/apps/web/tasks/{task}?scale=true")).await;
    assert!(result["deploymentId"].is_string() && result["version"].is_string(), "{result}");
    cluster.master.next_call(Type::Kill).await;
    cluster.master.update(&task, "agent-1", TaskKilled);
    let app = cluster.settled(|app| app["tasksRunning"] == 1).await;
    assert_eq!(app["instances"], 1);
    cluster.marathon.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_failure_is_shown_and_told_and_delays_the_next_launch() {
    let cluster = with_web().await;
    let accept = [("Accept".to_owned(), "text/event-stream".to_owned())];
    let mut stream = open(&cluster.marathon.address, "GET", "/v2/events", &accept, "").await;
    read_until(&mut stream, "event_stream_attached").await;
    let task = cluster.tasks().await.remove(0);
    cluster.master.update(&task, "agent-1", TaskFailed);
    let text = read_until(&mut stream, "\"taskStatus\":\"TASK_FAILED\"").await;
    assert!(text.contains("event: status_update_event\r\ndata: {"), "{text}");
    let app = cluster.settled(|app| app["tasksRunning"] == 1).await;
    assert_eq!(app["lastTaskFailure"]["taskId"], task.as_str());
    assert_eq!(app["lastTaskFailure"]["state"], "TASK_FAILED");
    let queue = send(&cluster.marathon.address, "GET", "/v2/queue", &[], "").await;
    assert!(queue.text().contains("\"overdue\":false"), "{}", queue.text());
    cluster.marathon.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_launch_that_the_master_refuses_is_tried_again() {
    let app = r#"{"id": "/web", "cmd": "sleep 100", "cpus": 0.5, "backoffSeconds": 0}"#;
    let cluster = FakeCluster::with_app(app).await;
    cluster.master.next_call(Type::Revive).await;
    cluster.master.answer_call(400, "no such offer");
    cluster.master.offer("offer-1", "agent-1", OFFERED);
    cluster.master.next_call(Type::Accept).await;
    cluster.offer("offer-2", "agent-1", OFFERED).await;
    cluster.settled(|app| app["tasksRunning"] == 1).await;
    cluster.marathon.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stop_leaves_the_tasks_alone_and_a_start_comes_back_as_the_same_framework() {
    let cluster = with_web().await;
    let tasks = cluster.tasks().await;
    let first = cluster.master.next_call(Type::Subscribe).await;
    assert_eq!(first.framework_id, None);
    cluster.marathon.stop().await;
    cluster.master.unsubscribed().await;
    for kind in [Type::Teardown, Type::Kill] {
        assert_eq!(cluster.master.count(kind), 0, "{kind:?}");
    }

    let marathon = start(&cluster.work_dir, &cluster.master.address()).await;
    let second = cluster.master.next_call(Type::Subscribe).await;
    assert!(second.framework_id.is_some(), "it has an id by now");
    let cluster = FakeCluster { marathon, ..cluster };
    cluster.settled(|app| app["tasksRunning"] == 2).await;
    assert_eq!(cluster.tasks().await, tasks);
    cluster.marathon.stop().await;
}
