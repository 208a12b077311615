//! Agents that leave. These tests need a cluster of their own, so they aren't run against an
//! external master.

use meros_proto::wire::Encoding;
use rustix::process::Signal;
use serde_json::json;

use crate::cluster::{AWAY, Roles};
use crate::http::text;
use crate::rule::{Client, launch, task};

#[tokio::test]
async fn an_agent_that_leaves_takes_its_offers_and_tasks_along() {
    if std::env::var_os("MESOS_MASTER").is_some() {
        return;
    }
    for encoding in [Encoding::Json, Encoding::Protobuf] {
        let mut roles = Roles::start(1).await;
        let client = Client { master: roles.master.api.address, encoding, is_secure: false };
        let mut scheduler = client.subscribe(json!({})).await;
        let offer = scheduler.offer().await;
        scheduler.accepted(launch(&offer, &[task("t", &offer, "sleep 100", json!({}))])).await;
        scheduler.status_of("TASK_RUNNING").await;
        let rest = scheduler.offer().await;
        let agent = roles.agents.remove(0);
        agent.stop().await;
        let (mut rescinded, mut failed) = (false, false);
        while !(rescinded && failed) {
            let event = scheduler.next().await.expect("an event");
            match text(&event["type"]) {
                "RESCIND" => rescinded |= event["rescind"]["offer_id"] == rest["id"],
                "FAILURE" => failed |= event["failure"]["agent_id"] == offer["agent_id"],
                _ => {}
            }
        }
        drop(scheduler);
        roles.stop().await;
    }
}

#[tokio::test]
async fn tasks_without_checkpoints_are_lost_with_their_agent_and_killed_when_it_is_back() {
    if std::env::var_os("MESOS_MASTER").is_some() {
        return;
    }
    for encoding in [Encoding::Json, Encoding::Protobuf] {
        let mut roles = Roles::start(1).await;
        let client = Client { master: roles.master.api.address, encoding, is_secure: false };
        let mut scheduler = client.subscribe(json!({"failover_timeout": 1000})).await;
        let offer = scheduler.offer().await;
        scheduler.accepted(launch(&offer, &[task("t", &offer, "sleep 1000", json!({}))])).await;
        scheduler.status_of("TASK_RUNNING").await;

        let mut agent = roles.agents.remove(0);
        let port = agent.api.address.port().to_string();
        agent.process.signal(Signal::KILL);
        agent.process.ended().await;
        let lost = scheduler.status_of("TASK_LOST").await;
        let why = (text(&lost["source"]), text(&lost["reason"]));
        assert_eq!(why, ("SOURCE_MASTER", "REASON_AGENT_DISCONNECTED"), "{lost}");
        assert!(lost["uuid"].is_null(), "nobody waits for an acknowledgement: {lost}");

        let agent = roles.agent(1, &["--port", &port]).await;
        roles.agents.push(agent);
        scheduler.status_of("TASK_KILLED").await;
        assert!(scheduler.processes_of("t").is_empty());
        scheduler.accepted(json!({"type": "TEARDOWN"})).await;
        for agent in std::mem::take(&mut roles.agents) {
            agent.stop_allowing(AWAY).await;
        }
        roles.stop_allowing(AWAY).await;
    }
}
