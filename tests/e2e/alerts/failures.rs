//! Alerts and heartbeats while masters and agents fail.

use std::time::Duration;

use meros_test_kit::until;
use rustix::process::Signal;
use serde_json::json;

use super::listeners::{Hook, Mode, SECRET};
use super::{run, shows, too_large};
use crate::app_waiting::check;
use crate::cluster::{AWAY, Role, Roles, subscribed};
use crate::home::Home;
use crate::masters::{CHANGING, leader, three};

#[tokio::test]
async fn a_failover_repeats_nothing_and_a_lost_quorum_is_told() {
    let home = Home::new();
    let mut masters = three(&home).await.all;
    let (all, work_dir) =
        (Vec::from_iter(masters.iter().map(Role::address)).join(","), home.join("marathon"));
    let line =
        ["--master", &all, "--work-dir", &work_dir, "--hostname", "127.0.0.1", "--state", "file"];
    let marathon = Role::start(&home, "marathon", &line).await;
    let [hook, late, monitor] = [Mode::Takes, Mode::Refuses, Mode::Takes].map(Hook::start);
    let first = &masters[leader(&masters).await].api;
    for line in [
        format!("alert create chat --webhook {} --after 2s", hook.url()),
        format!("alert create late --webhook {} --after 1s --kinds app", late.url()),
        format!("alert create monitor --heartbeat {} --every 1s", monitor.url()),
    ] {
        check(&run(&home, first, &line).await, 0, &[]);
    }
    subscribed(first).await;
    for id in ["/web", "/brief"] {
        marathon.api.post("/v2/apps", &too_large(id)).await.expect(201);
    }
    hook.gets("/brief", &["firing"]).await;
    shows(&home, first, "alert show late", "/brief").await;
    marathon.api.delete("/v2/apps/brief?force=true").await.expect(200);
    hook.gets("/brief", &["firing", "resolved"]).await;
    hook.gets("late", &["firing"]).await;
    shows(&home, first, "alert show late", "resolved").await;
    shows(&home, first, "alerts --json", "lastSent").await;
    monitor.is_called(1).await;
    assert_eq!(monitor.requests()[0], format!("GET /{SECRET} HTTP/1.1"));

    // The next leader can't ask Marathon for a while, which must end no alert.
    marathon.process.signal(Signal::STOP);
    let mut killed = masters.remove(leader(&masters).await);
    killed.process.signal(Signal::KILL);
    killed.process.ended().await;
    late.set(Mode::Takes);
    late.gets("/brief", &["resolved"]).await;
    hook.gets("late", &["firing", "resolved"]).await;
    hook.gets(&killed.address(), &["firing"]).await;
    marathon.process.signal(Signal::CONT);
    marathon.api.post("/v2/apps", &too_large("/next")).await.expect(201);
    hook.gets("/next", &["firing"]).await;
    assert_eq!(
        [hook.about("/web").len(), late.about("/web").len(), hook.about("/brief").len()],
        [1, 1, 2]
    );

    let leads = leader(&masters).await;
    let (survivor, other) = (&masters[leads], &masters[1 - leads]);
    let told = hook.about(&survivor.address()).len();
    other.process.signal(Signal::STOP);
    // A slow election may have been told before.
    let statuses =
        |more: &[&'static str]| [&["firing", "resolved"].repeat(told / 2), more].concat();
    let lost = hook.gets(&survivor.address(), &statuses(&["firing"])).await;
    assert_eq!(lost[told]["state"], "no quorum");
    let beats = monitor.requests().len();
    tokio::time::sleep(Duration::from_secs(3)).await;
    assert_eq!(monitor.requests().len(), beats, "heartbeats need a leader");
    other.process.signal(Signal::CONT);
    hook.gets(&survivor.address(), &statuses(&["firing", "resolved"])).await;
    monitor.is_called(2).await;
    assert_eq!(hook.about("/web").len(), 1);

    marathon.stop_allowing(&[AWAY, &["master", "subscri"]].concat()).await;
    for master in masters {
        master
            .stop_allowing(
                &[CHANGING, &[super::TAKES_NOTHING, "no leader", "cannot store which"]].concat(),
            )
            .await;
    }
}

#[tokio::test]
async fn a_restored_cluster_sends_only_tests_until_it_is_resumed() {
    let roles = Roles::start(0).await;
    let ok = async |line: &str| check(&run(&roles.home, &roles.master.api, line).await, 0, &[]);
    let pause = json!({"spec": {"reason": "a drill"}});
    roles.master.api.put("/objects/pauses/schedules", &pause).await.expect(201);
    let [hook, monitor] = [Mode::Takes; 2].map(Hook::start);
    ok(&format!("alert create chat --webhook {} --after 1s", hook.url())).await;
    ok(&format!("alert create monitor --heartbeat {} --every 1s", monitor.url())).await;
    shows(&roles.home, &roles.master.api, "alerts", "paused").await;
    // The pause itself needs attention, and would have been sent by then.
    tokio::time::sleep(Duration::from_secs(3)).await;
    ok("alert test chat").await;
    assert_eq!((hook.requests().len(), monitor.requests().len()), (1, 0));
    ok("master resume").await;
    monitor.is_called(2).await;
    roles.stop().await;
}

#[tokio::test]
async fn silent_agents_and_the_brake_on_their_replacement_are_shown_and_sent() {
    let mut roles = Roles::start(0).await;
    // Only an agent that has sent a heartbeat can fall silent. They share an address, whose row shows the last one.
    for number in 1..=2 {
        roles.agents.push(roles.agent(number, &[]).await);
        until("its heartbeat", async || {
            let host = roles.master.api.get("/hosts").await["hosts"][0].take();
            let is_heard =
                host["agents"][number - 1].is_string() && host["clock_skew_seconds"].is_number();
            is_heard.then_some(()).ok_or(host)
        })
        .await;
    }
    let (home, master, hook) = (&roles.home, &roles.master.api, Hook::start(Mode::Takes));
    for line in
        ["host replace-dead on", &format!("alert create chat --webhook {} --after 1s", hook.url())]
    {
        check(&run(home, master, line).await, 0, &[]);
    }
    roles.agents.iter().for_each(|it| it.process.signal(Signal::STOP));
    assert_eq!(hook.gets("dead hosts", &["firing"]).await[0]["state"], "not replaced");
    shows(home, master, "status -o wide", "2 of 2 agents are silent").await;
    roles.agents.iter().for_each(|it| it.process.signal(Signal::CONT));
    shows(home, master, "status", "nothing needs attention").await;
    roles.stop_allowing(AWAY).await;
}

#[tokio::test]
async fn a_marathon_that_refuses_the_master_is_not_taken_for_good_news() {
    let (roles, hook) = (Roles::start(0).await, Hook::start(Mode::Takes));
    let users = json!({"credentials": [{"principal": "ann", "secret": "s3cret"}]});
    let users = roles.home.write("users", users);
    let marathon = roles.marathon_with(&["--state", "file", "--credentials", &users]).await;
    subscribed(&roles.master.api).await;
    let line = format!("alert create chat --webhook {} --after 1s", hook.url());
    check(&run(&roles.home, &roles.master.api, &line).await, 0, &[]);
    let told = hook.gets("marathon", &["firing"]).await.remove(0);
    assert!(told["state"] == "unchecked" && told["detail"].to_string().contains("401"), "{told}");
    marathon.stop().await;
    roles.stop().await;
}
