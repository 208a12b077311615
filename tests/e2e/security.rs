//! The set-up of docs/reference/hosts.md: what it permits and hides, how it is reloaded, and what stops a start.

use std::fs;
use std::path::Path;

use meros_sdk::driver::Credential;
use meros_sdk::http::{Method, Streaming};
use meros_test_kit::{until, within_patience};
use rustix::process::Signal;
use serde_json::{Value, json};

use crate::cluster::{Role, Roles, registered};
use crate::home::Home;
use crate::http::{Api, list, text};
use crate::marathon::sleeper;
use crate::process::Process;
use crate::scheduler::user;

const ACLS: &str = include_str!("../../examples/security/acls.json");
const USERS: &str = "ops pw\nmarathon pw\nbatch pw\nprometheus pw\nalice pw\n";
const LOOPBACK: [&str; 6] = ["--ip", "127.0.0.1", "--port", "0", "--hostname", "127.0.0.1"];

/// All four roles with the example's ACLs. They share the master's variables.
struct Guarded {
    batch: Role,
    marathon: Role,
    agent: Role,
    master: Role,
    home: Home,
}

impl Guarded {
    async fn start() -> Self {
        let home = Home::new();
        // Alice may view all tasks, since the tests have only one user to run them as.
        let own = format!(r#""users": {{"values": ["{}"]}}"#, user());
        let acls = home.write("acls.json", ACLS.replace(r#""users": {"values": ["alice"]}"#, &own));
        let users = home.write("users", format!("{USERS}bob pw\n"));
        let start = async |verb: &str, more: String| {
            let line = format!("{verb} --work-dir {} {more}", home.join(verb));
            let line = Vec::from_iter(line.split(' ').chain(LOOPBACK));
            let variables = [("MEROS_ACLS", &*acls), ("MEROS_CREDENTIALS", &*users)];
            Role::listening(Process::start_with(&home, &line, &variables)).await
        };
        let realms = "--authenticate-http-readonly --authenticate-http-readwrite";
        let mut master =
            start("master", format!("--init {realms} --authenticate-http-frameworks")).await;
        let token = master.process.says("    meros agent --join ").await;
        let resources = "--resources cpus:4;mem:2048;disk:4096";
        let agent = start("agent", format!("--join {token} {realms} {resources}")).await;
        let framework = |name: &str| {
            let (at, principal) = (master.address(), "--mesos-authentication-principal");
            format!("--master {at} {principal} {name} --mesos-authentication-secret pw")
        };
        let marathon = start("marathon", framework("marathon") + " --mesos-role db").await;
        let batch = start("batch", framework("batch")).await;
        for api in [&marathon.api, &batch.api] {
            answers(api, "ops", "GET /metrics", 200).await;
        }
        Self { batch, marathon, agent, master, home }
    }

    /// Runs a command as a user. Returns its output, or its error.
    async fn run(&self, user: &str, line: &[&str]) -> Result<String, String> {
        let variables = [
            ("MEROS_CREDENTIAL", &*format!("{user}:pw")),
            ("MEROS_MASTER", &*self.master.address()),
            ("MEROS_MARATHON", &*self.marathon.address()),
            ("MEROS_BATCH", &*self.batch.address()),
        ];
        let ended = Process::start_with(&self.home, line, &variables).ended().await;
        if ended.code == Some(0) { Ok(ended.stdout) } else { Err(ended.stderr) }
    }

    async fn stop(self, allowed: &[&str]) {
        for role in [self.batch, self.marathon, self.agent, self.master] {
            role.stop_allowing(allowed).await;
        }
    }
}

async fn open(api: &Api, user: &str, request: &str, body: &Value) -> Streaming {
    let (method, path) = request.split_once(' ').expect("two words");
    let basic = Credential { principal: user.into(), secret: "pw".into() }.basic();
    let accept = if path.ends_with("events") { "text/event-stream" } else { "application/json" };
    let headers =
        [("Authorization", &*basic), ("Content-Type", "application/json"), ("Accept", accept)];
    let (method, url) = (method.parse::<Method>(), format!("http://{}{path}", api.address));
    let body = if body.is_null() { String::new() } else { body.to_string() };
    api.http.stream(method.expect("a method"), &url, &headers, body).await.expect("an answer")
}

async fn send(api: &Api, user: &str, request: &str, body: &Value) -> (u16, String) {
    let answer = open(api, user, request, body).await;
    (answer.status.as_u16(), answer.whole(usize::MAX).await.expect("a body").text())
}

async fn answers(api: &Api, user: &str, request: &str, status: u16) {
    until(&format!("{status} for {user}: {request}"), async || {
        let (found, body) = send(api, user, request, &Value::Null).await;
        if found == status { Ok(()) } else { Err(format!("{found} {body}")) }
    })
    .await;
}

async fn read_until(stream: &mut Streaming, part: &str) -> String {
    let mut seen = String::new();
    let reading = async {
        while !seen.contains(part) {
            seen += &String::from_utf8_lossy(&stream.chunk().await.expect("read").expect("open"));
        }
    };
    within_patience(part, reading).await;
    seen
}

#[tokio::test]
async fn the_example_lets_everybody_work_and_hides_the_reservations_of_other_roles() {
    let mut cluster = Guarded::start().await;
    let (master, agent) = (cluster.master.api.clone(), cluster.agent.api.clone());
    let subscribe = json!({"type": "SUBSCRIBE"});
    let mut events = open(&master, "alice", "POST /api/v1", &subscribe).await;
    let mut db = sleeper("/bob/db", 1);
    let volume = json!({"containerPath": "data", "mode": "RW", "persistent": {"size": 10}});
    db["container"] = json!({"type": "MESOS", "volumes": [volume]});
    let db = cluster.home.write("db.json", db);
    let refusal = cluster.run("alice", &["app", "deploy", &db]).await.expect_err("Bob's group");
    assert!(refusal.contains("Not Authorized"), "{refusal}");
    cluster.run("bob", &["app", "deploy", &db]).await.expect("his group");

    let shows_reservation =
        |body: &str| body.contains("marathon_task_id") || body.contains("#data#");
    let seen = read_until(&mut events, "TASK_RUNNING").await;
    assert!(seen.contains("TASK_ADDED") && !shows_reservation(&seen), "{seen}");
    let call = |kind: &str| json!({"type": kind});
    for (api, request, body) in [
        (&master, "POST /api/v1", call("GET_STATE")),
        (&master, "POST /api/v1", call("GET_FRAMEWORKS")),
        (&master, "POST /api/v1", call("GET_TASKS")),
        (&master, "POST /api/v1", call("GET_AGENTS")),
        (&master, "POST /api/v1", call("GET_ROLES")),
        (&master, "GET /slaves", Value::Null),
        (&agent, "POST /api/v1", call("GET_STATE")),
        (&agent, "GET /state", Value::Null),
    ] {
        for (user, sees) in [("ops", true), ("alice", false)] {
            let (status, shown) = send(api, user, request, &body).await;
            assert_eq!((status, shows_reservation(&shown)), (200, sees), "{user} {body}: {shown}");
        }
    }
    let tasks = send(&master, "alice", "POST /api/v1", &call("GET_TASKS")).await.1;
    let tasks: Value = serde_json::from_str(&tasks).expect("JSON");
    let resources = list(&tasks["get_tasks"]["tasks"][0]["resources"]);
    assert!(resources.iter().any(|it| text(&it["name"]) == "mem" && it["scalar"]["value"] == 32.0));

    for (user, line, works) in [
        ("ops", "status", true),
        ("ops", "masters", true),
        ("ops", "quota set alice --limit cpus:2", true),
        ("ops", "job run -- true", true),
        ("alice", "logs /bob/db", true),
        ("alice", "exec /bob/db true", true),
        ("alice", "quota set alice --limit cpus:9", false),
        ("alice", "master tokens", false),
        ("prometheus", "master backup all", false),
    ] {
        let ran = cluster.run(user, &Vec::from_iter(line.split(' '))).await;
        let is_refused = ran.as_ref().is_err_and(|why| why.to_lowercase().contains("authorized"));
        assert_eq!((ran.is_ok(), is_refused), (works, !works), "{user}: {line}: {ran:?}");
    }
    for api in [&master, &agent, &cluster.marathon.api, &cluster.batch.api] {
        answers(api, "prometheus", "GET /metrics", 200).await;
        answers(api, "eve", "GET /metrics", 401).await;
    }

    let mut forged = sleeper("/alice/x", 1);
    forged["user"] = json!("x\nFAKE");
    assert_eq!(send(&cluster.marathon.api, "alice", "POST /v2/apps", &forged).await.0, 201);
    cluster.agent.process.logs(r"x\nFAKE").await;
    for role in [&cluster.master, &cluster.agent, &cluster.marathon] {
        assert!(!role.process.stderr().contains("\nFAKE"), "{}", role.process.stderr());
    }
    cluster.stop(&["FAKE"]).await;
}

#[tokio::test]
async fn all_roles_follow_changes_of_credentials_and_acls() {
    let mut cluster = Guarded::start().await;
    let roles = [&cluster.master, &cluster.agent, &cluster.marathon, &cluster.batch];
    let apis = roles.map(|role| role.api.clone());
    let all_answer = async |user: &str, status| {
        for api in &apis {
            answers(api, user, "GET /metrics", status).await;
        }
    };
    let (master, marathon, subscribe) = (&apis[0], &apis[2], json!({"type": "SUBSCRIBE"}));
    let mut alices = open(marathon, "alice", "GET /v2/events", &Value::Null).await;
    let bobs = [
        open(master, "bob", "POST /api/v1", &subscribe).await,
        open(marathon, "bob", "GET /v2/events", &Value::Null).await,
        open(&apis[3], "bob", "GET /v1/batch/events", &Value::Null).await,
    ];
    all_answer("bob", 403).await;
    all_answer("carol", 401).await;

    let new = cluster.home.write("new", format!("{USERS}#bob pw\ncarol pw\n"));
    fs::rename(new, cluster.home.join("users")).expect("it is ours");
    all_answer("bob", 401).await;
    all_answer("#bob", 401).await;
    all_answer("carol", 403).await;
    for mut stream in bobs {
        assert_eq!(stream.status, 200);
        let end = async { while let Ok(Some(_)) = stream.chunk().await {} };
        within_patience("the end of a removed user's stream", end).await;
    }
    assert_eq!(send(marathon, "alice", "POST /v2/apps", &sleeper("/alice/x", 0)).await.0, 201);
    read_until(&mut alices, "/alice/x").await;

    cluster.home.write("acls.json", format!("// New.\n{}", ACLS.replace("prometheus", "carol")));
    all_answer("carol", 200).await;
    all_answer("prometheus", 403).await;

    cluster.home.write("acls.json", "");
    cluster.home.write("users", r#"{"credentials": [{"principal": "eve", "password": "pw"}]}"#);
    let Guarded { master, agent, marathon, batch, .. } = &mut cluster;
    for role in [master, agent, marathon, batch] {
        role.process.logs("version stays: principal 'eve' has no secret").await;
        role.process.logs("version stays: it is empty").await;
        role.process.signal(Signal::HUP);
        role.process.logs("SIGHUP").await;
    }
    all_answer("carol", 200).await;
    all_answer("prometheus", 403).await;
    all_answer("eve", 401).await;
    cluster.stop(&["is not used"]).await;
}

#[tokio::test]
async fn a_mistake_in_a_security_setting_stops_the_start() {
    let home = Home::new();
    home.write("typo", r#"{"credentials":[{"principal":"ops","password":"s3cret"}]}"#);
    home.write("users", "ops s3cret");
    home.write("blank", "\n");
    let silent = std::net::TcpListener::bind("127.0.0.1:0").expect("a free port");
    let master = silent.local_addr().expect("it is bound").to_string();
    let no_secret = "principal 'ops' has no secret; unknown key 'password'";
    for (line, error) in [
        ("master --credentials typo --authenticate-http-readwrite", no_secret),
        ("agent --http-credentials typo --authenticate-http-readonly", no_secret),
        ("marathon --credentials typo", no_secret),
        ("batch --credentials blank", "--credentials: it is empty"),
        ("master --acls file://blank", "--acls: it is empty"),
        ("master --credentials users", "--credentials has no effect"),
        ("agent --authenticate-http-readonly", "need --http-credentials"),
        ("agent --authenticate-http-executors --jwt-secret-key blank", "an empty key"),
        ("agent --jwt-secret-key users", "has no effect"),
        ("agent --isolation linux/seccomp,namespace/pid", "did you mean 'namespaces/pid'?"),
        ("marathon --http-credentials s3cret", "write it as USER:PASSWORD"),
        ("master --join meros1.x.master.s3cret", "it has the form TOKEN@HOST:PORT"),
        ("marathon --http-credentials ops:", "the password is empty"),
    ] {
        let mut line =
            Vec::from_iter(line.split(' ').chain(LOOPBACK).chain(["--work-dir", "work"]));
        if line[0] != "master" {
            line.extend(["--master", &master]);
        }
        let ended = Process::run(&home, &line).await;
        assert!(ended.code != Some(0) && ended.stderr.contains(error), "{line:?}: {ended:?}");
        assert!(!ended.stderr.contains("s3cret"), "{ended:?}");
    }
    let line = [&["master", "--work-dir", "work"][..], &LOOPBACK].concat();
    let ended = Process::start_with(&home, &line, &[("MEROS_ACL", "acls.json")]).ended().await;
    assert!(ended.code == Some(3) && ended.stderr.contains("mean MEROS_ACLS?"), "{ended:?}");
    let mut master = Process::start_with(&home, &line, &[("MEROS_CLUSTR", "x")]);
    assert!(master.logs("MEROS_CLUSTR is ignored").await.contains(" WARN "));
}

#[tokio::test]
async fn an_agent_without_a_token_is_told_which_acl_it_needs() {
    let home = Home::new();
    let acls = home.write("acls.json", ACLS);
    let line = ["--work-dir", &home.join("master"), "--acls", &format!("file://{acls}")];
    let mut master = Role::start(&home, "master", &line).await;
    let line = ["--work-dir", &home.join("agent"), "--master", &master.address()];
    let mut agent = Role::start(&home, "agent", &line).await;
    for role in [&mut master, &mut agent] {
        role.process.logs("`register_agents` must permit the principals ANY").await;
    }
    let rule = json!([{"principals": {"type": "ANY"}, "agents": {"type": "ANY"}}]);
    home.write("acls.json", json!({"permissive": false, "register_agents": rule}));
    registered(&master.api, 1).await;
    agent.process.left().await;
}

#[tokio::test]
async fn join_tokens_stay_out_of_the_log() {
    let home = Home::new();
    // As under systemd, where both outputs go to the journal.
    let script = format!(
        "MEROS_LOG=debug exec '{}' master --init --work-dir master {} >&2",
        env!("CARGO_BIN_EXE_meros"),
        LOOPBACK.join(" ")
    );
    let shell = Process::start_program(&home, Path::new("/bin/sh"), &["-c", &script]);
    let mut master = Role::listening(shell).await;
    master.process.logs("    meros master tokens --master ").await;
    let tokens = master.api.post("/masters/tokens", &json!({})).await.expect(200);
    let line = ["--work-dir", &home.join("agent"), "--join", text(&tokens["agent"])];
    let line = [&["agent"][..], &line, &LOOPBACK].concat();
    let agent = Process::start_with(&home, &line, &[("MEROS_LOG", "debug")]);
    let mut agent = Role::listening(agent).await;
    registered(&master.api, 1).await;
    let mut shown = format!("{}{}", master.api.get("/flags").await, agent.api.get("/flags").await);
    shown += &agent.process.left().await.stderr;
    shown += &master.process.terminated().await.stderr;
    for party in ["master", "agent"] {
        let (token, _) = text(&tokens[party]).split_once('@').expect("an address");
        let (_, secret) = token.rsplit_once('.').expect("a secret");
        assert!(!shown.contains(secret), "{shown}");
    }
}

#[tokio::test]
async fn requests_without_a_credential_cannot_fill_the_audit_log() {
    let roles = Roles::start(0).await;
    let log = roles.home.join("audit");
    let marathon =
        roles.marathon_with(&["--http-credentials", "ops:pw", "--audit-log", &log]).await;
    answers(&marathon.api, "ops", "GET /v2/apps", 200).await;
    let long = "x".repeat(60_000);
    for _ in 0..30 {
        assert_eq!(marathon.api.send(Method::GET, &format!("/{long}"), "").await.status, 401);
        marathon.api.send(Method::POST, &format!("/ping?{long}"), "").await;
    }
    assert_eq!(send(&marathon.api, "ops", "POST /v2/apps", &sleeper("/app", 0)).await.0, 201);
    marathon.stop().await;
    let log = fs::read_to_string(log).expect("written");
    assert!(log.len() < 10_000 && log.contains(r#""created":"/app""#), "{log}");
    let lines = log.lines().map(|line| serde_json::from_str::<Value>(line).expect("JSON"));
    assert_eq!(lines.map(|line| line["omitted"].as_u64().unwrap_or(1)).sum::<u64>(), 61, "{log}");
    roles.stop().await;
}
