//! Authentication of executors with tokens.

use meros_sdk::http::{HttpClient, Method};
use meros_test_kit::until;
use serde_json::{Value, json};

use crate::home::Home;
use crate::scheduler::{Scheduler, user};
use crate::subject::Subject;

#[tokio::test]
async fn an_executor_authenticates_with_its_token() {
    let home = Home::new();
    let key = format!("--jwt_secret_key={}", home.write("key", "a secret of the agents"));
    let cluster = Subject::with_flags(home, &[], &["--authenticate_http_executors", &key]).await;
    let info = json!({"user": user(), "name": "tokens"});
    let mut scheduler = Scheduler::subscribe(cluster.master.address, info).await;
    let offer = scheduler.offer().await;
    let task = |name: &str| {
        let resources =
            |cpus: f64| json!([{"name": "cpus", "type": "SCALAR", "scalar": {"value": cpus}}]);
        let command = json!({"value": "env > environment; exec sleep 1000"});
        let executor =
            json!({"type": "CUSTOM", "executor_id": {"value": name}, "command": command});
        json!({
            "name": name, "task_id": {"value": name}, "agent_id": offer["agent_id"],
            "resources": resources(0.1), "executor": executor,
        })
    };
    let launch = json!({"type": "LAUNCH", "launch": {"task_infos": [task("a"), task("b")]}});
    let accept = json!({"offer_ids": [offer["id"]], "operations": [launch]});
    scheduler.accepted(json!({"type": "ACCEPT", "accept": accept})).await;

    let folder = format!("/framework/{}/executor", scheduler.framework);
    let token = until("a token in an executor's environment", async || {
        let path = format!("/files/read?offset=0&path={folder}/a/latest/environment");
        let read = cluster.agents[0].send(Method::GET, &path, "").await;
        let data = if read.status == 200 { read.json()["data"].clone() } else { Value::Null };
        let lines = data.as_str().unwrap_or_default().lines();
        let found =
            lines.filter_map(|line| line.strip_prefix("MESOS_EXECUTOR_AUTHENTICATION_TOKEN="));
        found.map(str::to_owned).next().ok_or(read.text)
    })
    .await;
    let url = format!("http://{}/api/v1/executor", cluster.direct().1.address);
    let call = async |executor: &str, authorization: Option<&str>| {
        let call = json!({
            "type": "MESSAGE", "message": {"data": ""}, "executor_id": {"value": executor},
            "framework_id": {"value": scheduler.framework},
        });
        let mut headers = vec![("Content-Type", "application/json")];
        headers.extend(authorization.map(|value| ("Authorization", value)));
        let answer =
            HttpClient::new().request(Method::POST, &url, &headers, call.to_string()).await;
        let answer = answer.expect("an answer");
        (answer.status.as_u16(), String::from_utf8_lossy(&answer.body).into_owned())
    };
    let own = format!("Bearer {token}");
    until("both executors", async || {
        let (a, b) = (call("a", Some(&own)).await, call("b", Some(&own)).await);
        let expected = (
            (403, "Executor is not subscribed".to_owned()),
            (403, "The token is of another executor".to_owned()),
        );
        if (&a, &b) == (&expected.0, &expected.1) { Ok(()) } else { Err(format!("{a:?}, {b:?}")) }
    })
    .await;
    assert_eq!(call("a", None).await.0, 401);
    assert_eq!(call("a", Some(&format!("{own}x"))).await.0, 401);
    scheduler.accepted(json!({"type": "TEARDOWN"})).await;
    cluster.stop().await;
}
