//! Several masters: the cluster survives the loss of the leader.

use std::time::Duration;

use meros_sdk::http::Method;
use meros_test_kit::until;
use rustix::process::Signal;
use serde_json::{Value, json};

use crate::app_waiting::check;
use crate::cluster::{RECOVERY_TIMEOUT, Role, registered};
use crate::home::Home;
use crate::http::{list, text};
use crate::marathon::{deploy, deployed, ids, running, sleeper};
use crate::marathons;
use crate::process::Process;
use crate::scheduler::{Scheduler, user};

/// Warnings that a master may log while another one is away or takes over.
pub(crate) const CHANGING: &[&str] =
    &["this master leads no more", "the agent's link", "did not take"];

/// Masters, and the tokens to join them.
pub(crate) struct Masters {
    pub(crate) all: Vec<Role>,
    pub(crate) for_masters: String,
    pub(crate) for_agents: String,
}

/// Starts three masters with a vote, using the commands that the first one prints.
pub(crate) async fn three(home: &Home) -> Masters {
    three_with(home, &[]).await
}

/// The same with additional arguments.
pub(crate) async fn three_with(home: &Home, more: &[&str]) -> Masters {
    let work_dir = home.join("master-1");
    let line = [&["--init", "--work-dir", &work_dir], more].concat();
    let mut first = Role::start(home, "master", &line).await;
    let for_masters = first.process.says("    meros master --join ").await;
    let for_agents = first.process.says("    meros agent --join ").await;
    let mut masters = vec![first];
    for number in 2..=3 {
        let work_dir = home.join(&format!("master-{number}"));
        let line = [&["--work-dir", &work_dir, "--join", &for_masters], more].concat();
        masters.push(Role::start(home, "master", &line).await);
    }
    until("three masters with a vote", async || {
        let shown = masters[leader(&masters).await].api.send(Method::GET, "/masters", "").await;
        let shown = if shown.status == 200 { shown.json() } else { Value::Null };
        let with_vote = list(&shown["masters"]).iter().filter(|one| one["role"] != "observer");
        if with_vote.count() == 3 { Ok(()) } else { Err(shown) }
    })
    .await;
    Masters { all: masters, for_masters, for_agents }
}

/// Waits until all masters name the same leader. Returns its index.
pub(crate) async fn leader(masters: &[Role]) -> usize {
    let mut found = None;
    until("a leader", async || {
        let mut said = Vec::new();
        for master in masters {
            let url = format!("http://{}/redirect", master.api.address);
            let answer =
                master.api.http.get(&url).await.map_err(|error| json!(error.to_string()))?;
            said.push(answer.header("Location").unwrap_or_default().to_owned());
        }
        found = masters.iter().position(|master| said[0] == format!("//{}", master.address()));
        let agreed = found.is_some() && said.iter().all(|one| *one == said[0]);
        if agreed { Ok(()) } else { Err(json!(said)) }
    })
    .await;
    found.expect("it was waited for")
}

#[tokio::test]
async fn a_killed_leader_is_replaced_and_confirmed_changes_remain() {
    let home = Home::new();
    let Masters { all: mut masters, for_agents, .. } = three(&home).await;
    let work_dir = home.join("agent");
    let line = ["--join", &for_agents, "--work-dir", &work_dir, "--hostname", "127.0.0.1"];
    let more = ["--recovery-timeout", RECOVERY_TIMEOUT, "--resources", "cpus:4;mem:2048"];
    let agent = Role::start(&home, "agent", &[&line[..], &more].concat()).await;
    let leads = leader(&masters).await;
    registered(&masters[leads].api, 1).await;

    let info =
        json!({"user": user(), "name": "foreign", "failover_timeout": 600.0, "checkpoint": true});
    let mut scheduler = Scheduler::subscribe(masters[leads].api.address, info.clone()).await;
    let offer = scheduler.offer().await;
    scheduler.launch(&offer, "stays", "sleep 1000").await;
    scheduler.status_of("TASK_RUNNING").await;
    let before = scheduler.processes_of("stays");
    let weights = json!([{"role": "important", "weight": 2.0}]);
    masters[leads].api.put("/weights", &weights).await.expect(200);
    let agents = async |master: &Role| -> Value {
        let slaves = master.api.get("/slaves").await;
        list(&slaves["slaves"]).iter().map(|one| one["id"].clone()).collect()
    };
    let known = agents(&masters[leads]).await;

    let mut killed = masters.remove(leads);
    killed.process.signal(Signal::KILL);
    killed.process.ended().await;
    let leads = leader(&masters).await;
    registered(&masters[leads].api, 1).await;
    assert_eq!(agents(&masters[leads]).await, known, "the agent has its id");
    let shown = masters[leads].api.get("/weights").await;
    assert_eq!(text(&shown[0]["role"]), "important", "{shown}");

    let address = masters[leads].api.address;
    let mut scheduler = Scheduler::resubscribe(address, &scheduler.framework, &info).await;
    scheduler.accepted(json!({"type": "RECONCILE", "reconcile": {"tasks": []}})).await;
    assert_eq!(scheduler.status().await["state"], "TASK_RUNNING");
    assert_eq!(scheduler.processes_of("stays").len(), before.len(), "no task was started anew");
    scheduler.accepted(json!({"type": "TEARDOWN"})).await;

    // The remaining masters are still a majority, and take over from each other.
    masters.swap(0, leads);
    let last = masters.pop().expect("there are two");
    agent.stop_allowing(crate::cluster::AWAY).await;
    last.stop_allowing(CHANGING).await;
    masters.pop().expect("there is one").stop_allowing(CHANGING).await;
}

#[tokio::test]
async fn a_standby_redirects_to_the_leader() {
    let home = Home::new();
    let masters = three(&home).await.all;
    let leads = leader(&masters).await;
    let (there, standby) = (masters[leads].address(), &masters[(leads + 1) % 3]);
    for (path, location) in [
        ("/state?jsonp=f", format!("//{there}/state?jsonp=f")),
        ("/master/state", format!("//{there}/master/state")),
        ("/redirect", format!("//{there}")),
    ] {
        let answer = standby.api.send(Method::GET, path, "").await;
        assert_eq!((answer.status, answer.header("Location")), (307, location.as_str()), "{path}");
    }
    let call =
        json!({"type": "SUBSCRIBE", "subscribe": {"framework_info": {"user": "u", "name": "n"}}});
    let answer = standby.api.post("/api/v1/scheduler", &call).await;
    assert_eq!(answer.status, 307);
    assert_eq!(answer.header("Location"), format!("//{there}/api/v1/scheduler"));
    standby.api.send(Method::GET, "/health", "").await.expect(200);
    assert_eq!(standby.api.get("/version").await["version"], "1.11.0");
    assert_eq!(standby.api.get("/metrics/snapshot").await["master/elected"], 0.0);
    assert_eq!(masters[leads].api.get("/metrics/snapshot").await["master/elected"], 1.0);
    let text = standby.api.send(Method::GET, "/metrics", "").await.text;
    assert!(text.contains("\nmeros_master_elected 0\n"), "{text}");
    assert!(standby.api.get("/flags").await["flags"]["port"].is_string());

    let answer = standby.api.post("/api/v1", &json!({"type": "GET_STATE"})).await;
    assert_eq!(answer.header("Location"), format!("//{there}/api/v1"));

    let to = json!({"master": standby.address()});
    masters[leads].api.post("/masters/transfer", &to).await.expect(202);
    until("another leader", async || {
        let now = leader(&masters).await;
        if now == (leads + 1) % 3 { Ok(()) } else { Err(json!(now)) }
    })
    .await;
    until("that it leads the store, too", async || {
        // A new client each time, which knows no other master.
        let store = crate::state::store(&standby.address(), "test").patient_for(Duration::ZERO);
        store.get("k").await.map_err(|error| error.to_string())
    })
    .await;
    let gone = json!({"master": there});
    standby.api.post("/masters/remove", &gone).await.expect(202);
    until("two masters", async || {
        let shown = standby.api.get("/masters").await;
        if list(&shown["masters"]).len() == 2 { Ok(()) } else { Err(shown) }
    })
    .await;
    for master in masters {
        master.stop_allowing(CHANGING).await;
    }
}

#[tokio::test]
async fn clients_are_redirected_to_the_leaders_hostname() {
    let home = Home::new();
    let line = ["--init", "--hostname", "localhost", "--work-dir", &home.join("master-1")];
    let mut leads = Role::start(&home, "master", &line).await;
    let for_masters = leads.process.says("    meros master --join ").await;
    let line = ["--join", &for_masters, "--work-dir", &home.join("master-2")];
    let standby = Role::start(&home, "master", &line).await;
    let there = format!("//localhost:{}", leads.api.address.port());
    until("a master that stands by", async || {
        let answer = standby.api.send(Method::GET, "/state", "").await;
        if answer.status == 307 { Ok(()) } else { Err(json!(answer.status)) }
    })
    .await;
    for path in ["/redirect", "/master/redirect"] {
        for master in [&leads, &standby] {
            let answer = master.api.send(Method::GET, path, "").await;
            assert_eq!(answer.header("Location"), there, "{path}");
        }
    }
    let answer = standby.api.send(Method::GET, "/master/slaves?slave_id=a", "").await;
    assert_eq!(answer.header("Location"), format!("{there}/master/slaves?slave_id=a"));
    let info = &leads.api.get("/state").await["leader_info"];
    assert_eq!(info["hostname"], "localhost", "{info}");
    standby.stop_allowing(CHANGING).await;
    leads.stop_allowing(CHANGING).await;
}

#[tokio::test]
async fn a_cluster_is_recovered_from_one_master_or_from_a_backup() {
    let home = Home::new();
    let Masters { all: mut masters, for_agents, .. } = three(&home).await;
    let leads = leader(&masters).await;
    let weights = json!([{"role": "important", "weight": 2.0}]);
    masters[leads].api.put("/weights", &weights).await.expect(200);
    let (at, copy) = (masters[leads].address(), home.join("copy"));
    let made = Process::run(&home, &["master", "backup", &copy, "--master", &at]).await;
    assert_eq!(made.code, Some(0), "{made:?}");

    for mut lost in masters.drain(1..) {
        lost.process.signal(Signal::KILL);
        lost.process.ended().await;
    }
    let mut last = masters.pop().expect("there is one");
    last.process.signal(Signal::KILL);
    last.process.ended().await;
    let work_dir = home.join("master-1");
    // As after `meros init`, the master isn't the operator's user.
    let has_other_owner = rustix::process::geteuid().is_root();
    let shell = |script: &str| {
        let mut command = std::process::Command::new("sh");
        let output = command.args(["-ec", script, &work_dir]).output().expect("a shell");
        assert!(output.status.success(), "{output:?}");
        String::from_utf8_lossy(&output.stdout).into_owned()
    };
    if has_other_owner {
        shell(r#"chmod o+x "$0/.."; chown -R 12345:12345 "$0""#);
    }
    let asked = Process::run(&home, &["master", "recover", "--work-dir", &work_dir]).await;
    assert_eq!(asked.code, Some(1), "nobody agreed: {asked:?}");
    let order = ["master", "recover", "--others-are-lost", "--work-dir", &work_dir];
    let recovered = Process::run(&home, &order).await;
    assert_eq!(recovered.code, Some(0), "{recovered:?}");
    if has_other_owner {
        assert_eq!(shell(r#"find "$0" ! -uid 12345; chown -R 0:0 "$0""#), "");
    }

    let restored = home.join("restored");
    let order = ["master", "restore", &copy, "--work-dir", &restored];
    let done = Process::run(&home, &order).await;
    assert_eq!(done.code, Some(0), "{done:?}");
    let again = Process::run(&home, &order).await;
    assert!(again.stderr.contains("has a registry already"), "{again:?}");

    for (number, work_dir) in [work_dir, restored].iter().enumerate() {
        let master = Role::start(&home, "master", &["--work-dir", work_dir]).await;
        let shown = master.api.get("/weights").await;
        assert_eq!(text(&shown[0]["role"]), "important", "{shown}");
        assert_eq!(list(&master.api.get("/masters").await["masters"]).len(), 1);
        let first_page = master.api.send(meros_sdk::http::Method::GET, "/ui", "").await.text;
        assert!(first_page.contains("meros master resume"), "{first_page}");
        // The certificate authority is still the same.
        let (token, _) = for_agents.split_once('@').expect("it was printed so");
        let (join, agent) = (format!("{token}@{}", master.address()), format!("agent-{number}"));
        let line = ["--join", &join, "--work-dir", &home.join(&agent), "--hostname", "127.0.0.1"];
        let agent = Role::start(&home, "agent", &line).await;
        registered(&master.api, 1).await;
        agent.stop().await;
        master.stop().await;
    }
}

#[tokio::test]
async fn a_marathon_keeps_its_apps_when_the_leading_master_is_lost() {
    let home = Home::new();
    let Masters { all: mut masters, for_agents, .. } = three(&home).await;
    let work_dir = home.join("agent");
    let line = ["--join", &for_agents, "--work-dir", &work_dir, "--hostname", "127.0.0.1"];
    let more = ["--recovery-timeout", RECOVERY_TIMEOUT, "--resources", "cpus:4;mem:2048"];
    let agent = Role::start(&home, "agent", &[&line[..], &more].concat()).await;
    let leads = leader(&masters).await;
    registered(&masters[leads].api, 1).await;
    let work_dir = home.join("marathon");
    // It knows only the master that will be lost.
    let only = masters[leads].address();
    let line = ["--master", &only, "--work-dir", &work_dir, "--hostname", "127.0.0.1"];
    let marathon = Role::start(&home, "marathon", &line).await;
    let kept = ids(&deploy(&marathon.api, &sleeper("/app", 2)).await);

    let mut killed = masters.remove(leads);
    killed.process.signal(Signal::KILL);
    killed.process.ended().await;
    let leads = leader(&masters).await;
    registered(&masters[leads].api, 1).await;
    let wanted = json!({"instances": 4});
    let scaled = until("a change that is taken", async || {
        let answer = marathon.api.send(Method::PUT, "/v2/apps/app", &wanted.to_string()).await;
        if answer.status == 200 { Ok(answer) } else { Err(answer.text) }
    });
    deployed(&marathon.api, &scaled.await).await;
    let tasks = ids(&running(&marathon.api, "app", 4).await);
    assert!(kept.iter().all(|task| tasks.contains(task)), "{kept:?} in {tasks:?}");
    drop(marathon);
    let marathon = Role::start(&home, "marathon", &line).await;
    crate::marathons::leader(&marathon.api, "").await;
    let removed = marathon.api.delete("/v2/apps/app").await;
    deployed(&marathon.api, &removed).await;

    let lost = [
        "disconnected from the master",
        "no master takes the subscription",
        "lost the lease",
        "nobody can be elected",
    ];
    marathon.stop_allowing(&[CHANGING, crate::cluster::AWAY, &lost].concat()).await;
    agent.stop_allowing(crate::cluster::AWAY).await;
    for master in masters {
        master.stop_allowing(CHANGING).await;
    }
}

#[tokio::test]
async fn without_a_majority_masters_report_no_leader() {
    let home = Home::new();
    let mut masters = three(&home).await.all;
    let leads = leader(&masters).await;
    let mut killed = vec![masters.remove(leads), masters.remove(0)];
    for master in &mut killed {
        master.process.signal(Signal::KILL);
        master.process.ended().await;
    }
    let last = masters.pop().expect("one is left");
    until("no leader", async || {
        let answer = last.api.send(Method::GET, "/state", "").await;
        if answer.status == 503 { Ok(()) } else { Err(json!(answer.status)) }
    })
    .await;
    let call = json!({"type": "GET_STATE"});
    let refused = last.api.post("/api/v1", &call).await;
    assert_eq!((refused.status, refused.header("meros-error")), (503, "no-leader"));
    last.api.send(Method::GET, "/health", "").await.expect(200);
    let (lost, left) = (killed[0].address(), last.address());
    let status = Process::run(&home, &["status", "--master", &format!("{lost},{left}")]).await;
    check(&status, 1, &[&format!("start {lost}, or follow the runbook")]);
    last.stop_allowing(&[CHANGING, &["no leader"]].concat()).await;
}

#[tokio::test]
async fn hosts_without_a_valid_token_are_refused() {
    let home = Home::new();
    let mut master =
        Role::start(&home, "master", &["--init", "--work-dir", &home.join("master")]).await;
    let for_masters = master.process.says("    meros master --join ").await;
    let for_agents = master.process.says("    meros agent --join ").await;
    let at = master.address();
    let changed = Process::run(&home, &["master", "tokens", "--change", "--master", &at]).await;
    assert_eq!(changed.code, Some(0), "{changed:?}");
    assert!(!changed.stdout.contains(&for_agents), "{changed:?}");
    for (role, token, why) in [
        ("agent", &for_agents, "its token is invalid"),
        ("master", &for_masters, "its token is invalid"),
        ("agent", &for_masters, "--join has a token for masters"),
        ("master", &for_agents, "--join has a token for agents"),
    ] {
        let work_dir = home.join(&format!("{role}-out"));
        let line = [role, "--ip", "127.0.0.1", "--port", "0", "--work-dir", &work_dir];
        let refused = Process::run(&home, &[&line[..], &["--join", token]].concat()).await;
        assert_eq!(refused.code, Some(3), "{refused:?}");
        assert!(refused.stderr.contains(why), "{refused:?}");
    }
    let line = ["--master", &at, "--work-dir", &home.join("agent")];
    let mut stranger = Role::start(&home, "agent", &line).await;
    stranger.process.logs("start it with --join and a token").await;
    assert_eq!(list(&master.api.get("/slaves").await["slaves"]).len(), 0);
    stranger.stop_allowing(crate::cluster::AWAY).await;
    master.stop_allowing(&["invalid join token"]).await;
}

/// A paused process keeps its connections and accepts new ones. `tests/production` drops packets instead.
#[tokio::test]
async fn agents_frameworks_and_commands_leave_a_silent_leader_for_its_successor() {
    let home = Home::new();
    let Masters { all: mut masters, for_agents, .. } = three(&home).await;
    let silent = masters.remove(leader(&masters).await);
    let line = ["--join", &for_agents, "--work-dir", "agent", "--hostname", "127.0.0.1"];
    let more = ["--recovery-timeout", RECOVERY_TIMEOUT, "--resources", "cpus:4;mem:2048"];
    let mut agent = Role::start(&home, "agent", &[&line[..], &more].concat()).await;
    // Each knows only the leader, and has to learn the others.
    let first = silent.address();
    // After a slow election, a framework with a short lease would lose that before it hears of the successor.
    let line = |folder| ["--master", &first, "--leader-timeout", "30000", "--work-dir", folder];
    let mut marathon = Role::start(&home, "marathon", &line("m")).await;
    let mut batch = Role::start(&home, "batch", &line("b")).await;
    marathons::leader(&marathon.api, "").await;
    let kept = ids(&deploy(&marathon.api, &sleeper("/kept", 1)).await);
    let all = format!("{first},{},{}", masters[0].address(), masters[1].address());
    let variables = [
        ("MEROS_MASTER", &*all),
        ("MEROS_MARATHON", &marathon.address()),
        ("MEROS_BATCH", &batch.address()),
    ];
    let start = |line: &[&str]| Process::start_with(&home, line, &variables);
    check(&start(&["job", "run", "--", "echo", "before"]).ended().await, 0, &["before"]);
    let mut events = start(&["events", "--from", "master"]);
    events.logs("listening to").await;

    silent.process.signal(Signal::STOP);
    let mut change = start(&["weights", "set", "a=2"]);
    // A standby asks the leader whether the name is in use.
    let mut creation = start(&["namespace", "create", "shop", "--master", &masters[0].address()]);
    for role in [&mut agent, &mut marathon, &mut batch] {
        role.process.logs("another master leads").await;
    }
    check(&change.ended().await, 0, &[]);
    check(&creation.ended().await, 0, &[]);
    let successor = &masters[leader(&masters).await];
    assert_eq!(successor.api.get("/weights").await[0]["weight"], 2.0);
    registered(&successor.api, 1).await;
    events.logs(" again").await;
    deploy(&marathon.api, &sleeper("/new", 1)).await;
    check(&start(&["job", "run", "--", "echo", "after"]).ended().await, 0, &["after"]);

    // The former leader resumes, and for a moment believes that it leads. Nobody returns to it.
    silent.process.signal(Signal::CONT);
    masters.push(silent);
    leader(&masters).await;
    assert_eq!(ids(&running(&marathon.api, "kept", 1).await), kept);
    assert_eq!(agent.process.stderr().matches("lost the master").count(), 1);
    agent.process.left().await;
}
