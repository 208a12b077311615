//! Drains and rebalancing keep apps available.

use std::time::Duration;

use meros_sdk::http::HttpClient;
use meros_test_kit::until;
use rustix::process::Signal;
use serde_json::{Value, json};

use crate::app_waiting::check;
use crate::cluster::{AWAY, Dev, Role, Roles, registered};
use crate::http::{Api, list, text};
use crate::marathon::{deploy, ids, running, server, sleeper, tasks};
use crate::process::Process;

fn with(mut app: Value, more: Value) -> Value {
    app.as_object_mut().unwrap().extend(more.as_object().cloned().unwrap());
    app
}

fn host(task: &Value) -> &str {
    text(&task["host"])
}

/// Waits until a task of the only drain waits for this.
async fn waits_for(master: &Api, what: &str) -> Value {
    until(what, async || {
        let drains = master.get("/agents/drains").await;
        let mut tasks = list(&drains["drains"][0]["tasks"]).iter();
        match tasks.any(|task| text(&task["waits_for"]).contains(what)) {
            true => Ok(drains["drains"][0].clone()),
            false => Err(drains),
        }
    })
    .await
}

/// Whether a task of the app answers. A second try covers a task that ended after it was listed.
async fn is_served(marathon: &Api, app: &str) -> bool {
    for _ in 0..2 {
        for task in tasks(marathon, app).await {
            let url = format!("http://{}:{}/", host(&task), task["ports"][0]);
            if HttpClient::new().get(&url).await.is_ok() {
                return true;
            }
        }
    }
    false
}

#[tokio::test]
async fn a_single_instance_serves_throughout_a_drain_and_a_global_app_ends_last() {
    let dev = Dev::start(&["--agents", "2"]).await;
    dev.is_whole().await;
    let slow = json!({"cmd": "sleep 2; exec meros serve"});
    let before = deploy(&dev.marathon, &with(server("/web", 1), slow)).await;
    dev.marathon
        .post("/v2/apps", &with(sleeper("/logs", 1), json!({"global": true})))
        .await
        .expect(201);
    running(&dev.marathon, "logs", 2).await;

    let watch = async {
        loop {
            assert!(is_served(&dev.marathon, "web").await, "no instance answers");
            let loggers = tasks(&dev.marathon, "logs").await.len();
            let is_there = ids(&tasks(&dev.marathon, "web").await).contains(&ids(&before)[0]);
            assert!(loggers == 2 || !is_there, "the global app has left first");
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    };
    let line = ["agent", "drain", host(&before[0])];
    let drained = tokio::select! {
        drained = dev.verb(&line) => drained,
        () = watch => unreachable!(),
    };
    check(
        &drained,
        0,
        &["web (marathon): its replacement isn't healthy yet", "is killed", "is drained"],
    );
    assert_ne!(host(&running(&dev.marathon, "web", 1).await[0]), host(&before[0]));
    running(&dev.marathon, "logs", 1).await;
    check(&dev.verb(&["agent", "reactivate", host(&before[0])]).await, 0, &[]);
    running(&dev.marathon, "logs", 2).await;
    dev.stop().await;
}

#[tokio::test]
async fn a_drain_that_is_stuck_can_be_cancelled_or_ends_at_its_deadline() {
    let dev = Dev::start(&["--agents", "2"]).await;
    dev.is_whole().await;
    let pinned = json!({"constraints": [["hostname", "IS", "127.0.0.1"]]});
    let before = deploy(&dev.marathon, &with(sleeper("/pinned", 1), pinned)).await;
    check(&dev.verb(&["agent", "drain", "127.0.0.1", "--no-wait"]).await, 0, &["draining"]);
    let drain = waits_for(&dev.master, "waits for an agent with room").await;
    assert!((500.0..=600.0).contains(&drain["remaining_seconds"].as_f64().unwrap()), "{drain}");
    check(
        &dev.verb(&["agent", "reactivate", "127.0.0.1"]).await,
        1,
        &["meros agent drain --cancel"],
    );

    check(&dev.verb(&["agent", "drain", "127.0.0.1", "--cancel"]).await, 0, &["offered again"]);
    until("an empty queue", async || {
        let queue = dev.marathon.get("/v2/queue").await;
        if list(&queue["queue"]).is_empty() { Ok(()) } else { Err(queue) }
    })
    .await;
    assert_eq!(ids(&running(&dev.marathon, "pinned", 1).await), ids(&before));

    check(
        &dev.verb(&["agent", "drain", "127.0.0.1", "--deadline", "2s"]).await,
        0,
        &["is drained"],
    );
    running(&dev.marathon, "pinned", 0).await;
    check(&dev.verb(&["agent", "reactivate", "127.0.0.1"]).await, 0, &[]);
    assert_ne!(ids(&running(&dev.marathon, "pinned", 1).await), ids(&before));
    dev.stop().await;
}

#[tokio::test]
async fn a_drain_outlasts_master_and_marathon_and_ends_when_an_agent_joins() {
    let mut roles = Roles::start(1).await;
    let mut marathon = roles.marathon().await;
    let before = deploy(&marathon.api, &sleeper("/one", 1)).await;
    let master = roles.master.api.clone();
    let drain = json!({"agent_id": before[0]["slaveId"], "deadline_seconds": 3_600});
    master.post("/agents/drain", &drain).await.expect(200);
    waits_for(&master, "waits for an agent with room").await;

    for role in [&mut marathon, &mut roles.master] {
        role.process.signal(Signal::KILL);
        role.process.ended().await;
    }
    let line =
        ["--work-dir", &roles.home.join("master"), "--port", &master.address.port().to_string()];
    roles.master = Role::start(&roles.home, "master", &line).await;
    waits_for(&master, "its framework is not connected").await;
    let marathon = roles.marathon().await;
    waits_for(&master, "waits for an agent with room").await;
    assert_eq!(ids(&running(&marathon.api, "one", 1).await), ids(&before));

    let second = roles.agent(2, &[]).await;
    roles.agents.push(second);
    let line = ["agent", "drain", "127.0.0.1", "--master", &roles.master.address()];
    check(&Process::run(&roles.home, &line).await, 0, &["is drained"]);
    assert_eq!(host(&running(&marathon.api, "one", 1).await[0]), "127.0.0.2");
    marathon.stop().await;
    roles.agents.remove(0).stop_allowing(AWAY).await;
    roles.stop().await;
}

#[tokio::test]
async fn a_job_may_finish_during_a_drain_and_is_repeated_after_the_deadline() {
    let (dev, batch) = crate::jobs::start().await;
    let (log, go) = (dev.home.join("log"), dev.home.join("go"));
    let command = format!("echo began >>{log}; until [ -e {go} ]; do sleep 0.1; done");
    let (master, batch) = (dev.master.address.to_string(), batch.address.to_string());
    let line = ["job", "--master", &master, "--batch", &batch, "run", "--", "sh", "-c", &command];
    let mut job = Process::start(&dev.home, &line);
    let began = async |times: usize| {
        until("the job's start", async || {
            let text = std::fs::read_to_string(&log).unwrap_or_default();
            if text.lines().count() == times { Ok(()) } else { Err(text) }
        })
        .await;
        let all = dev.master.get("/tasks").await;
        let task = list(&all["tasks"]).iter().find(|it| it["state"] != "TASK_KILLED");
        text(&task.expect("the job's task")["slave_id"]).to_owned()
    };

    let agent = began(1).await;
    check(&dev.verb(&["agent", "drain", &agent, "--deadline", "0.5s"]).await, 0, &["is drained"]);
    check(&dev.verb(&["agent", "reactivate", &agent]).await, 0, &[]);
    let agent = began(2).await;
    check(&dev.verb(&["agent", "drain", &agent, "--deadline", "1h", "--no-wait"]).await, 0, &[]);
    waits_for(&dev.master, "the job may finish").await;
    std::fs::write(&go, "").unwrap();
    check(&job.ended().await, 0, &[]);
    assert_eq!(std::fs::read_to_string(&log).unwrap().lines().count(), 2);
    dev.stop().await;
}

#[tokio::test]
async fn only_an_app_that_opted_in_spreads_to_an_agent_that_joins() {
    let mut roles = Roles::start(1).await;
    let marathon = roles.marathon().await;
    let staying = deploy(&marathon.api, &sleeper("/staying", 4)).await;
    let opted_in = json!({"placement": {"rebalance": true}});
    deploy(&marathon.api, &with(sleeper("/moving", 4), opted_in)).await;
    let packed = json!({"placement": {"rebalance": true, "strategy": "pack"}});
    marathon.api.post("/v2/apps", &with(sleeper("/packed", 4), packed)).await.expect(422);
    let second = roles.agent(2, &[]).await;
    roles.agents.push(second);
    registered(&roles.master.api, 2).await;
    until("an even spread", async || {
        let tasks = tasks(&marathon.api, "moving").await;
        let moved = tasks.iter().filter(|task| host(task) == "127.0.0.2").count();
        if (tasks.len(), moved) == (4, 2) { Ok(()) } else { Err(json!(tasks)) }
    })
    .await;
    assert_eq!(ids(&tasks(&marathon.api, "staying").await), ids(&staying));
    marathon.stop().await;
    roles.stop().await;
}
