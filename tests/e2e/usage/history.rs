//! What the history counts, and what it survives.

use std::fs;

use meros_sdk::http::Method;
use meros_test_kit::until;
use rustix::process::Signal;
use serde_json::json;

use super::{INTERVAL, SIMULATED, recorded, start, values};
use crate::cluster::{AWAY, Role};
use crate::home::Home;
use crate::http::{list, text};
use crate::marathon::{deploy, sleeper};
use crate::masters::{CHANGING, Masters, leader, three_with};

#[tokio::test]
async fn restarts_and_deployments_are_counted_and_outlast_the_master() {
    let (roles, marathon) = start(&[]).await;
    let mut app = sleeper("/shaky", 1);
    app["cmd"] = "case $MESOS_TASK_ID in *.3) exec sleep 1000;; esac; exit 1".into();
    app["backoffSeconds"] = 0.into();
    deploy(&marathon.api, &app).await;
    let master = &roles.master.api;
    let cluster = recorded(master, "", "restarts", 1.0).await;
    assert_eq!(
        Vec::from_iter(list(&cluster["deployments"]).iter().map(|it| text(&it["app"]))),
        ["/shaky"]
    );
    for query in ["range=2h", "app=a&agent=b", "namespace=a"] {
        assert_eq!(
            master.send(Method::GET, &format!("/usage/history?{query}"), "").await.status,
            400
        );
    }
    marathon.stop().await;
    for role in roles.agents.into_iter().chain([roles.master]) {
        role.stop().await;
    }

    let work_dir = roles.home.join("master");
    let restarts = async |allowed: &[&str]| {
        let master = Role::start(&roles.home, "master", &["--work-dir", &work_dir]).await;
        let history = master.api.get("/usage/history?app=/shaky").await;
        master.stop_allowing(allowed).await;
        values(&history, "restarts").into_iter().reduce(|sum, it| sum + it)
    };
    assert_eq!(restarts(&[]).await, Some(2.0));
    roles.home.write("master/usage-history", json!("damaged"));
    assert_eq!(restarts(&["the history of usage starts empty"]).await, None);
}

#[tokio::test]
async fn a_new_leader_has_the_history_of_a_killed_one_and_gets_samples() {
    let home = Home::new();
    let Masters { all: mut masters, for_agents, .. } = three_with(&home, &INTERVAL).await;
    let join = async |name: &str| {
        let line = ["--join", &for_agents, "--work-dir", &home.join(name)];
        Role::start(&home, "agent", &[line, SIMULATED].concat()).await
    };
    let (leaving, first) = (join("leaving").await, leader(&masters).await);
    crate::cluster::registered(&masters[first].api, 1).await;
    let id = text(&masters[first].api.get("/slaves").await["slaves"][0]["id"]).to_owned();
    let staying = join("staying").await;
    crate::cluster::registered(&masters[first].api, 2).await;
    for number in 1..=3 {
        until("a copy", async || {
            let bytes = fs::read(home.join(&format!("master-{number}/usage-history")));
            String::from_utf8_lossy(&bytes.unwrap_or_default()).find(&id).ok_or(number)
        })
        .await;
    }
    leaving.stop_allowing(AWAY).await;

    let mut killed = masters.remove(leader(&masters).await);
    killed.process.signal(Signal::KILL);
    killed.process.ended().await;
    let next = &masters[leader(&masters).await].api;
    let history = next.get(&format!("/usage/history?agent={id}")).await;
    assert_eq!(values(&history, "instances").first(), Some(&0.0), "{history}");
    until("samples", async || {
        let count = next.get("/metrics/snapshot").await["master/messages_usage"].take();
        if count.as_f64() > Some(0.0) { Ok(()) } else { Err(count) }
    })
    .await;
    staying.stop_allowing(AWAY).await;
    for master in masters {
        master.stop_allowing(CHANGING).await;
    }
}
