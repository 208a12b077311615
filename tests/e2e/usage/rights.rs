//! Who may report, watch and read.

use futures_util::stream;
use meros_link::usage::history_copies_client::HistoryCopiesClient;
use meros_link::usage::sampling_client::SamplingClient;
use meros_link::usage::{AgentSamples, FollowRequest, TaskSample, task_key};
use meros_sdk::driver::Credential;
use meros_test_kit::until;
use rustix::process::Signal;
use serde_json::{Value, json};
use tonic::{Code, Status};

use super::{INTERVAL, SIMULATED, Watcher, connect, start, values};
use crate::access::{self, admin, send};
use crate::cluster::{AWAY, Role, Roles, registered};
use crate::home::Home;
use crate::http::{Api, list, text};
use crate::marathon::{deploy, sleeper};

/// Sends one report, and returns the salt.
async fn report(master: &Api, agent: &str, samples: AgentSamples) -> Result<u64, Status> {
    let first = AgentSamples { agent_id: agent.to_owned(), ..AgentSamples::default() };
    let mut client = SamplingClient::new(connect(master).await);
    let mut answers = client.report(stream::iter([first, samples])).await?.into_inner();
    let salt = answers.message().await?.expect("settings").salt;
    while let Ok(Some(_)) = answers.message().await {}
    Ok(salt)
}

/// Whether the caller finds samples in the app's history, and in the list of tasks.
async fn reads(master: &Api, authorization: &str, app: &str) -> [bool; 2] {
    let history = send(master, authorization, &format!("GET /usage/history?app={app}"), "").await;
    let history: Value = serde_json::from_str(&history.1).expect("JSON");
    let tasks = send(master, authorization, "GET /usage/tasks", "").await.1;
    [values(&history, "mem").iter().any(|it| *it > 0.0), tasks.contains(".instance-")]
}

/// `watchers` and `readers` are each one who may, and one who may not.
async fn check(
    master: &Api,
    (namespace, app): (&str, &str),
    watchers: [&str; 2],
    readers: [&str; 2],
) {
    let open = async |authorization| Watcher::open(master, authorization, namespace, app).await;
    assert_eq!(open("").await.err().map(|it| it.code()), Some(Code::Unauthenticated));
    open(watchers[0]).await.expect("valid").until("a sample", |it| it.tasks.len() == 1).await;
    assert_eq!(
        open(watchers[1]).await.expect("valid").until("an update", |_| true).await.tasks,
        []
    );
    until("a history", async || {
        (reads(master, readers[0], app).await == [true; 2]).then_some(()).ok_or("none")
    })
    .await;
    assert_eq!(reads(master, readers[1], app).await, [false; 2]);
}

#[tokio::test]
async fn tenants_see_only_their_own_and_hosts_need_certificates() {
    let home = Home::new();
    let mut master =
        access::start(&home, "master", "master", &format!("--init {}", INTERVAL.join(" "))).await;
    let server = master.process.says("    meros master --join ").await;
    let join = master.process.says("    meros agent --join ").await;
    let line = ["--join", &join, "--work-dir", &home.join("agent")];
    let agent = Role::start(&home, "agent", &[line, SIMULATED].concat()).await;
    let tenant = async |name| {
        admin(&home, &master, &format!("namespace create {name} --allow host")).await;
        format!(
            "Bearer {}",
            admin(&home, &master, &format!("token create t -n {name} --policy admin")).await
        )
    };
    let (shop, blog) = (tenant("shop").await, tenant("blog").await);
    let token = admin(&home, &master, "token create marathon --policy system-framework").await;
    let (at, file) = (master.address(), home.write("token", &token));
    let more = format!(
        "--master {at} --join {server} --mesos-authentication-principal marathon --mesos-authentication-secret-file {file}"
    );
    let marathon = access::start(&home, "marathon", "marathon", &more).await;
    until("the app", async || {
        let app = sleeper("/shop/web", 1).to_string();
        let (status, text) = send(&master.api, &shop, "PUT /v2/apps/shop/web", &app).await;
        if status < 300 { Ok(()) } else { Err(text) }
    })
    .await;
    for watcher in [&Credential { principal: "marathon".into(), secret: token }.basic(), &shop] {
        check(&master.api, ("shop", "/shop/web"), [watcher, &blog], [&shop, &blog]).await;
    }

    let agents: Value =
        serde_json::from_str(&send(&master.api, &shop, "GET /slaves", "").await.1).expect("JSON");
    let reported =
        report(&master.api, text(&agents["slaves"][0]["id"]), AgentSamples::default()).await;
    assert_eq!(reported.map_err(|it| it.code()), Err(Code::Unauthenticated));
    let copied =
        HistoryCopiesClient::new(connect(&master.api).await).follow(FollowRequest {}).await;
    assert_eq!(copied.err().map(|it| it.code()), Some(Code::PermissionDenied));
    for role in [marathon, agent, master] {
        role.stop().await;
    }
}

#[tokio::test]
async fn with_acls_a_framework_watches_its_own_tasks_and_users_read_theirs() {
    let home = Home::new();
    let acls = json!({"view_tasks": [
        {"principals": {"values": ["ann"]}, "users": {"values": ["www"]}},
        {"principals": {"type": "ANY"}, "users": {"type": "NONE"}},
    ]});
    let line = format!(
        "--acls {acls} --credentials {} --authenticate-http-frameworks --authenticate-http-readonly",
        home.write("users", "marathon pw\nann pw\nbob pw\n"),
    );
    let mut roles =
        Roles::with_master(home, &Vec::from_iter(line.split(' ').chain(INTERVAL))).await;
    roles.agents.push(roles.agent(1, &SIMULATED).await);
    let line =
        "--state file --mesos-authentication-principal marathon --mesos-authentication-secret pw";
    let marathon = roles.marathon_with(&Vec::from_iter(line.split(' '))).await;
    let mut app = sleeper("/web", 1);
    app["user"] = "www".into();
    deploy(&marathon.api, &app).await;
    let [own, ann, bob] = ["marathon", "ann", "bob"]
        .map(|it| Credential { principal: it.into(), secret: "pw".into() }.basic());
    check(&roles.master.api, ("default", "/web"), [&own, &bob], [&ann, &bob]).await;
    for (user, sees_deployment) in [(ann, true), (bob, false)] {
        let (status, cluster) = send(&roles.master.api, &user, "GET /usage/history", "").await;
        assert_eq!((status, cluster.contains("/web")), (200, sees_deployment));
    }
    marathon.stop().await;
    roles.stop_allowing(&["authenticat"]).await;
}

#[tokio::test]
async fn an_agent_reports_only_for_its_own_tasks() {
    let (mut roles, marathon) = start(&SIMULATED).await;
    roles.agents.push(roles.agent(2, &SIMULATED).await);
    let master = &roles.master.api;
    registered(master, 2).await;
    let mut app = sleeper("/web", 2);
    app["constraints"] = json!([["hostname", "UNIQUE"]]);
    deploy(&marathon.api, &app).await;
    let tasks = master.get("/tasks").await["tasks"].take();
    // The test takes the place of one agent.
    roles.agents.iter().for_each(|it| it.process.signal(Signal::STOP));
    let unknown = report(master, "unknown", AgentSamples::default()).await;
    assert_eq!(unknown.map_err(|it| it.code()), Err(Code::FailedPrecondition));
    let agent = text(&tasks[0]["slave_id"]);
    let salt = report(master, agent, AgentSamples::default()).await.expect("it is registered");
    let sample = |task: &Value| TaskSample {
        key: task_key(salt, text(&task["framework_id"]), text(&task["id"])),
        memory_mib: 777.0,
        ..TaskSample::default()
    };
    let both = AgentSamples {
        tasks: list(&tasks).iter().map(sample).collect(),
        ..AgentSamples::default()
    };
    let taken = until("the report", async || {
        report(master, agent, both.clone()).await.expect("it is registered");
        let all = master.get("/usage/tasks").await;
        let taken = list(&all["tasks"]).iter().filter(|it| it["mem"] == 777.0);
        Some(Vec::from_iter(taken.map(|it| it["id"].clone())))
            .filter(|it| !it.is_empty())
            .ok_or(all)
    })
    .await;
    assert_eq!(taken, [tasks[0]["id"].clone()]);
    roles.agents.iter().for_each(|it| it.process.signal(Signal::CONT));
    marathon.stop().await;
    roles.stop_allowing(AWAY).await;
}
