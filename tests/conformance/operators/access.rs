//! Authentication and authorization of operators and frameworks.

use meros_proto::wire::Encoding;
use meros_sdk::http::{HttpClient, Method};
use meros_test_kit::until;
use serde_json::{Value, json};

use crate::cluster::registered;
use crate::home::Home;
use crate::http::{Api, list};
use crate::operator::Operator;
use crate::process::Process;
use crate::raw_http::header;
use crate::recorded::Recorded;
use crate::scheduler::{Scheduler, user};
use crate::subject::Subject;

const CREDENTIALS: &str =
    r#"{"credentials":[{"principal":"ann","secret":"1"},{"principal":"bob","secret":"2"}]}"#;

/// `ann:1` and `bob:2` in base64.
const ANN: &str = "Authorization: Basic YW5uOjE=\r\n";
const BOB: &str = "Authorization: Basic Ym9iOjI=\r\n";

const READ_WRITE: &str = "--authenticate_http_readwrite";
const READ_ONLY: &str = "--authenticate_http_readonly";

const ACLS: &str = r#"{
    "update_weights": [
        {"principals": {"values": ["ann"]}, "roles": {"type": "ANY"}},
        {"principals": {"type": "NONE"}, "roles": {"type": "ANY"}}],
    "view_roles": [
        {"principals": {"values": ["ann"]}, "roles": {"type": "ANY"}},
        {"principals": {"type": "NONE"}, "roles": {"values": ["secret"]}}]}"#;

async fn read_as(api: &Api, path: &str, authorization: &str) -> (u16, Value) {
    let url = format!("http://{}{path}", api.address);
    let pair = authorization.trim().split_once(": ");
    let headers: Vec<(&str, &str)> = pair.into_iter().collect();
    let answer = HttpClient::new().request(Method::GET, &url, &headers, "").await;
    let answer = answer.expect("an answer");
    (answer.status.as_u16(), serde_json::from_slice(&answer.body).unwrap_or_default())
}

#[tokio::test]
async fn requests_without_credentials_are_refused_where_they_are_required() {
    let home = Home::new();
    let credentials = home.write("credentials.json", CREDENTIALS);
    let cluster = Subject::with_flags(
        home,
        &[&format!("--credentials=file://{credentials}"), "--authenticate_http_readwrite"],
        &[&format!("--http_credentials={credentials}"), "--authenticate_http_readonly"],
    )
    .await;
    registered(&cluster.master, 1).await;
    let (master, agent) = cluster.direct();
    for encoding in [Encoding::Json, Encoding::Protobuf] {
        let operator = Operator::of_master(master.address, encoding);
        let call = json!({"type": "GET_HEALTH"});
        for (headers, status) in [("", 401), (ANN, 200), ("Authorization: Basic YW5uOjI=\r\n", 401)]
        {
            let answer = operator.call_with(headers, &call).await;
            assert_eq!(answer.status, status, "{headers}: {answer:?}");
            let challenge = header(&answer.head, "WWW-Authenticate");
            // With `--access cluster`, tokens are asked for first.
            let wants_token = cluster.own.is_none() && headers.is_empty();
            let realm = if wants_token { "meros" } else { "mesos-master-readwrite" };
            let expected = &*format!("Basic realm=\"{realm}\"");
            assert_eq!(challenge, (status == 401).then_some(expected), "{answer:?}");
        }
    }
    // With `--access cluster`, reading isn't open either.
    let reading = if cluster.own.is_some() { 200 } else { 401 };
    assert_eq!(read_as(&master, "/state", "").await.0, reading);
    assert_eq!(read_as(&agent, "/state", "").await.0, 401);
    assert_eq!(read_as(&agent, "/health", "").await.0, 200);
    assert_eq!(read_as(&agent, "/state", BOB).await.0, 200);
    cluster.stop().await;
}

#[tokio::test]
async fn acls_refuse_calls_and_filter_views() {
    let home = Home::new();
    let credentials = format!("--credentials={}", home.write("credentials", "ann 1\nbob 2\n"));
    let flags = [&*credentials, &format!("--acls={ACLS}"), READ_WRITE, READ_ONLY];
    let cluster = Subject::with_flags(home, &flags, &[]).await;
    let (master, _) = cluster.direct();
    let weights = json!({"weight_infos": [
        {"role": "open", "weight": 2}, {"role": "secret", "weight": 3},
    ]});
    let call = json!({"type": "UPDATE_WEIGHTS", "update_weights": weights});
    for encoding in [Encoding::Json, Encoding::Protobuf] {
        let operator = Operator::of_master(master.address, encoding);
        let refused = operator.call_with(BOB, &call).await;
        assert_eq!(refused.status, 403, "{refused:?}");
        assert!(refused.body.as_str().is_some_and(|why| why.contains("open")), "{refused:?}");
    }
    assert_eq!(read_as(&master, "/weights", ANN).await, (200, json!([])), "nothing changed");
    let operator = Operator::of_master(master.address, Encoding::Json);
    assert_eq!(operator.call_with(ANN, &call).await.status, 200);
    for (who, seen) in [(ANN, &["open", "secret"][..]), (BOB, &["open"])] {
        for path in ["/weights", "/roles"] {
            let (status, answer) = read_as(&master, path, who).await;
            assert_eq!(status, 200, "{answer}");
            let shown = if path == "/roles" { &answer["roles"] } else { &answer };
            let name = if path == "/roles" { "name" } else { "role" };
            let names: Vec<&Value> = list(shown).iter().map(|one| &one[name]).collect();
            assert_eq!(names, seen, "{path}");
        }
    }
    let (home, address) = (Home::new(), format!("http://{}", master.address));
    let verb = async |variables: &[(&str, &str)]| {
        let line = ["roles", "--master", &address];
        Process::start_with(&home, &line, variables).ended().await
    };
    let refused = verb(&[]).await;
    assert!(refused.code == Some(1) && refused.stderr.contains("MEROS_CREDENTIAL"), "{refused:?}");
    let shown = verb(&[("MEROS_CREDENTIAL", "bob:2")]).await;
    assert!(shown.stdout.contains("open") && !shown.stdout.contains("secret"), "{shown:?}");
    cluster.stop().await;
}

#[tokio::test]
async fn a_task_without_a_user_is_authorized_with_its_frameworks_user() {
    let home = Home::new();
    let users = json!({"values": [user()]});
    let acls = json!({"run_tasks": [{"principals": {"type": "NONE"}, "users": users}]}).to_string();
    let credentials = format!("--credentials={}", home.write("credentials", "ann 1\n"));
    let cluster = Subject::with_flags(
        home,
        &[&format!("--acls={acls}"), &credentials, "--authenticate_http_frameworks"],
        &[],
    )
    .await;
    let info = json!({"user": user(), "name": "barred", "principal": "ann"});
    let mut scheduler = Scheduler::subscribe_as(cluster.direct().0.address, ANN, info).await;
    let offer = scheduler.offer().await;
    scheduler.launch(&offer, "t", "exit 0").await;
    let status = scheduler.event("UPDATE").await["update"]["status"].clone();
    assert_eq!(status["state"], "TASK_ERROR", "{status}");
    assert!(
        status["message"].as_str().is_some_and(|why| why.contains("Not authorized")),
        "{status}"
    );
    drop(scheduler);
    cluster.stop().await;
}

/// An ACL for an action that is allowed to Ann alone.
fn allow_only_ann() -> String {
    let objects = [
        ("view_roles", "roles"),
        ("view_frameworks", "users"),
        ("view_tasks", "users"),
        ("view_executors", "users"),
        ("view_containers", "users"),
        ("access_sandboxes", "users"),
        ("view_flags", "flags"),
        ("get_endpoints", "paths"),
        ("get_quotas", "roles"),
        ("get_maintenance_schedules", "machines"),
        ("get_maintenance_statuses", "machines"),
        ("run_tasks", "users"),
        ("register_frameworks", "roles"),
        ("register_agents", "agents"),
    ];
    let open = ["run_tasks", "register_frameworks", "register_agents"];
    let entry = |(action, object): (&str, &str)| {
        let who = match open.contains(&action) {
            true => json!({"type": "ANY"}),
            false => json!({"values": ["ann"]}),
        };
        (action.to_owned(), json!([{"principals": who, object: {"type": "ANY"}}]))
    };
    let mut acls: Value = objects.into_iter().map(entry).collect::<serde_json::Map<_, _>>().into();
    acls["permissive"] = json!(false);
    acls.to_string()
}

/// A master and an agent with credentials for Ann and Bob. Ann may only read, and nobody may change
/// anything.
async fn start_guarded_cluster() -> Subject {
    let home = Home::new();
    let credentials = home.write("credentials", "ann 1\nbob 2\n");
    let both = [&*format!("--acls={}", allow_only_ann()), READ_WRITE, READ_ONLY];
    let master =
        [&*format!("--credentials={credentials}"), &format!("--log_dir={}", home.join("logs"))];
    let agent = [&*format!("--http_credentials={credentials}")];
    Subject::with_flags(home, &[&both[..], &master].concat(), &[&both[..], &agent].concat()).await
}

#[tokio::test]
async fn unauthorized_calls_are_refused_and_change_nothing() {
    let cluster = start_guarded_cluster().await;
    let (master, _) = cluster.direct();
    let operator = Operator::of_master(master.address, Encoding::Json);
    let everything = async || {
        let mut all = Vec::new();
        for kind in ["GET_AGENTS", "GET_QUOTA", "GET_WEIGHTS", "GET_MAINTENANCE_SCHEDULE"] {
            all.push(operator.call_with(ANN, &json!({"type": kind})).await.body);
        }
        all
    };
    let before = until("an agent", async || {
        let all = everything().await;
        let is_there = all[0]["get_agents"]["agents"][0].is_object();
        if is_there { Ok(all) } else { Err(json!(all)) }
    })
    .await;
    let id = before[0]["get_agents"]["agents"][0]["agent_info"]["id"].clone();
    let amount = json!({"value": 1});
    let resource = |name: &str, disk: Value| {
        json!({
            "name": name, "type": "SCALAR", "scalar": amount, "disk": disk,
            "reservations": [{"type": "DYNAMIC", "role": "web", "principal": "ann"}],
        })
    };
    let volume = json!({
        "persistence": {"id": "p", "principal": "ann"},
        "volume": {"container_path": "x", "mode": "RW"},
    });
    let (cpus, volume) = (resource("cpus", Value::Null), resource("disk", volume));
    let machines = json!([{"hostname": "127.0.0.1"}]);
    let window = json!({"machine_ids": machines, "unavailability": {"start": {"nanoseconds": 1}}});
    let duration = json!({"nanoseconds": 1});
    let mut recorded = Recorded::default();
    for (kind, body) in [
        ("SET_LOGGING_LEVEL", json!({"level": 1, "duration": duration})),
        ("LIST_FILES", json!({"path": "/master/log"})),
        ("READ_FILE", json!({"path": "/master/log", "offset": 0})),
        ("UPDATE_WEIGHTS", json!({"weight_infos": [{"role": "web", "weight": 2}]})),
        ("UPDATE_QUOTA", json!({"quota_configs": [{"role": "web", "limits": {"cpus": amount}}]})),
        ("REMOVE_QUOTA", json!({"role": "web"})),
        ("RESERVE_RESOURCES", json!({"agent_id": id, "resources": [cpus]})),
        ("UNRESERVE_RESOURCES", json!({"agent_id": id, "resources": [cpus]})),
        ("CREATE_VOLUMES", json!({"agent_id": id, "volumes": [volume]})),
        ("DESTROY_VOLUMES", json!({"agent_id": id, "volumes": [volume]})),
        (
            "GROW_VOLUME",
            json!({
                "agent_id": id, "volume": volume, "addition": resource("disk", Value::Null),
            }),
        ),
        (
            "SHRINK_VOLUME",
            json!({
                "agent_id": id, "volume": volume, "subtract": {"value": 0.5},
            }),
        ),
        ("UPDATE_MAINTENANCE_SCHEDULE", json!({"schedule": {"windows": [window]}})),
        ("START_MAINTENANCE", json!({"machines": machines})),
        ("STOP_MAINTENANCE", json!({"machines": machines})),
        ("DRAIN_AGENT", json!({"agent_id": id})),
        ("DEACTIVATE_AGENT", json!({"agent_id": id})),
        ("REACTIVATE_AGENT", json!({"agent_id": id})),
        ("MARK_AGENT_GONE", json!({"agent_id": id})),
    ] {
        let call = json!({"type": kind, kind.to_lowercase(): body});
        let answer = operator.call_with(ANN, &call).await;
        recorded.add(kind, answer.status, answer.body.as_str().unwrap_or_default(), &[]);
    }
    for kind in ["GET_FLAGS", "GET_METRICS", "GET_MAINTENANCE_SCHEDULE", "GET_MAINTENANCE_STATUS"] {
        let answer = operator.call_with(BOB, &json!({"type": kind})).await;
        let request = format!("{kind} by Bob");
        recorded.add(&request, answer.status, answer.body.as_str().unwrap_or_default(), &[]);
    }
    recorded.assert_as_in("forbidden_calls.txt");
    assert_eq!(everything().await, before);
    cluster.stop().await;
}

#[tokio::test]
async fn unauthorized_readers_see_nothing() {
    let cluster = start_guarded_cluster().await;
    let (master, agent) = cluster.direct();
    let info = json!({"user": user(), "name": "hidden"});
    let mut scheduler = Scheduler::subscribe(cluster.master.address, info).await;
    let offer = scheduler.offer().await;
    scheduler.launch(&offer, "t", "exec sleep 1000").await;
    scheduler.status_of("TASK_RUNNING").await;
    let state = read_as(&agent, "/state", ANN).await.1;
    let executor = &state["frameworks"][0]["executors"][0];
    let directory = executor["directory"].as_str().expect("a sandbox").to_owned();
    let sandbox = format!("/framework/{}/executor/t/latest", scheduler.framework);
    for (api, path, pointer) in [
        (&master, "/state", "/frameworks/0"),
        (&master, "/state", "/flags"),
        (&master, "/frameworks", "/frameworks/0"),
        (&master, "/tasks", "/tasks/0"),
        (&master, "/state-summary", "/frameworks/0"),
        (&master, "/roles", "/roles/0"),
        (&agent, "/state", "/frameworks/0"),
        (&agent, "/state", "/flags"),
    ] {
        for (who, sees) in [(ANN, true), (BOB, false)] {
            let (status, answer) = read_as(api, path, who).await;
            assert_eq!(
                (status, answer.pointer(pointer).is_some()),
                (200, sees),
                "{path}: {answer}"
            );
        }
    }
    // Access to a sandbox is checked for every spelling of its path.
    for (api, path) in [
        (&master, "/metrics/snapshot".to_owned()),
        (&master, "/metrics".to_owned()),
        (&master, "/logging/toggle".to_owned()),
        (&agent, "/metrics".to_owned()),
        (&agent, "/monitor/statistics.json".to_owned()),
        (&agent, "/containers".to_owned()),
        (&agent, format!("/files/read?path={sandbox}/stdout&offset=0")),
        (&agent, format!("/files/read?path=/{sandbox}//stdout&offset=0")),
        (&agent, format!("/files/browse?path={directory}")),
        (&agent, format!("/files/browse?path={directory}/.././latest")),
        (&agent, format!("/files/download?path={directory}/stdout")),
    ] {
        for (who, wanted) in [(ANN, 200), (BOB, 403)] {
            assert_eq!(read_as(api, &path, who).await.0, wanted, "{path}");
        }
    }
    drop(scheduler);
    cluster.stop().await;
}

#[tokio::test]
async fn a_disabled_endpoint_is_closed_under_all_its_names() {
    let home = Home::new();
    let rules = [r#"--firewall_rules={"disabled_endpoints":{"paths":["/state","/files/browse"]}}"#];
    let cluster = Subject::with_flags(home, &rules, &rules).await;
    let (master, agent) = (&cluster.master, &cluster.agents[0]);
    registered(master, 1).await;
    for (api, path, status) in [
        (master, "/state", 403),
        (master, "/master/state.json", 403),
        (master, "/state-summary", 200),
        (agent, "/slave(1)/state/", 403),
        (agent, "/files/browse?path=/", 403),
        (agent, "/health", 200),
    ] {
        assert_eq!(read_as(api, path, "").await.0, status, "{path}");
    }
    cluster.stop().await;
}
