//! Marathon with the master's files of credentials and ACLs, and its audit log.

use meros_sdk::driver::Credential;
use meros_sdk::http::{HttpClient, Method};
use meros_test_kit::within_patience;
use serde_json::{Value, json};

use crate::cluster::{Roles, subscribed};
use crate::marathon::sleeper;

#[tokio::test]
async fn a_team_sees_and_changes_only_its_group_and_attempts_are_logged() {
    let roles = Roles::start(0).await;
    let users = ["admin", "team"].map(|name| json!({"principal": name, "secret": "s3cret"}));
    let rules = json!([
        {"principals": {"values": ["admin"]}, "ids": {"type": "ANY"}},
        {"principals": {"values": ["team"]}, "ids": {"values": ["/shop", "/shop/%"]}},
    ]);
    let acls = json!({
        "permissive": false, "view_apps": rules, "create_apps": rules, "update_apps": rules,
        "view_system": [{"principals": {"type": "ANY"}, "routes": {"values": ["/v2/events"]}}],
    });
    let (users, log) =
        (roles.home.write("users", json!({"credentials": users})), roles.home.join("audit"));
    let marathon = roles
        .marathon_with(&["--credentials", &users, "--acls", &acls.to_string(), "--audit-log", &log])
        .await;
    subscribed(&roles.master.api).await;
    let send = async |user: &str, request: &str, body: Value| {
        let (method, path) = request.split_once(' ').expect("two words");
        let basic = Credential { principal: user.into(), secret: "s3cret".into() }.basic();
        let (url, headers) = (
            format!("http://{}{path}", marathon.address()),
            [("Authorization", &*basic), ("Accept", "text/event-stream")],
        );
        let body = if body.is_null() { String::new() } else { body.to_string() };
        HttpClient::new()
            .stream(method.parse::<Method>().expect("a method"), &url, &headers, body)
            .await
            .expect("an answer")
    };
    let mut events = send("team", "GET /v2/events", Value::Null).await;
    let pod = json!({"id": "/hidden/pod", "containers": [{"name": "a", "resources": {}, "exec": {"command": {"shell": "x"}}}]});
    let requests = [
        ("nobody", "GET /v2/apps", Value::Null, 401),
        ("admin", "POST /v2/apps", sleeper("/hidden/app", 1), 201),
        ("admin", "PUT /v2/pods/hidden/pod", pod, 200),
        ("team", "PUT /v2/groups/shop", json!({"apps": [sleeper("web", 0)]}), 200),
        ("team", "PUT /v2/groups/shop", json!({"apps": []}), 403),
        ("team", "PUT /v2/groups/shop", json!({"id": "../hidden", "scaleBy": 0}), 403),
        ("team", "PUT /v2/apps/shop/web", json!({"labels": {"MEROS_LINKS": "/hidden/app"}}), 403),
        ("team", "PUT /v2/apps/shop/web", json!({"labels": {"MEROS_LINKS": "db"}}), 200),
        ("team", "GET /v2/pods/hidden/pod::status", Value::Null, 403),
        ("team", "POST /logging", Value::Null, 403),
    ];
    for (user, request, body, status) in requests.clone() {
        assert_eq!(send(user, request, body).await.status, status, "{user} {request}");
    }
    let mut seen = String::new();
    while !seen.contains("/shop/web") {
        seen += &String::from_utf8_lossy(
            &within_patience("an event", events.chunk()).await.expect("read").expect("open"),
        );
    }
    for list in ["apps", "groups", "pods", "pods/::status", "queue", "deployments"] {
        let answer = send("team", &format!("GET /v2/{list}"), Value::Null).await;
        assert_eq!(answer.status, 200);
        seen += &answer.whole(usize::MAX).await.expect("read").text();
    }
    assert!(!seen.contains("hidden"), "{seen}");

    let log = std::fs::read_to_string(log).expect("written");
    let entries: Vec<Value> =
        log.lines().map(|line| serde_json::from_str(line).expect("JSON")).collect();
    assert_eq!(
        Value::from_iter(entries.iter().map(|it| it["status"].clone())),
        json!(requests.map(|it| it.3))
    );
    assert_eq!(
        json!(["principal", "address", "created"].map(|key| &entries[1][key])),
        json!(["admin", "127.0.0.1", "/hidden/app"])
    );
    assert!(!log.contains("sleep") && !log.contains("s3cret"), "{log}");
    marathon.stop().await;
    roles.stop().await;
}
