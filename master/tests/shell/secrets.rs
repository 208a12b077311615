//! Which agents get which values.

use meros_proto::link::{SecretAnswer, SecretRequest, from_agent, from_master};
use meros_proto::trust::KeyExchange;
use meros_proto::trust::secret_peers_client::SecretPeersClient;
use serde_json::json;

use crate::agent::FakeAgent;
use crate::http;
use crate::master::TestMaster;

async fn store(master: &TestMaster, text: &str) {
    let body = json!({"spec": {"text": text}}).to_string();
    let answer =
        http::send(master.address, "PUT", "/objects/secrets/db", &[], body.as_bytes()).await;
    assert!(answer.status < 300, "{}", answer.text());
}

async fn ask(agent: &mut FakeAgent, reference: &str) -> SecretAnswer {
    let request = SecretRequest { id: 1, reference: reference.into(), ..Default::default() };
    agent.send(from_agent::Message::SecretRequest(request)).await;
    loop {
        if let from_master::Message::SecretAnswer(answer) = agent.next_message().await {
            return answer;
        }
    }
}

#[tokio::test]
async fn an_agent_gets_only_the_version_that_its_task_was_launched_with() {
    let master = TestMaster::start().await;
    store(&master, "first").await;
    let (mut agent, id) = FakeAgent::register(master.address, "cpus:1;mem:128").await;
    let mut scheduler = http::subscribe(master.address, json!({"user": "u", "name": "n"})).await;
    let framework = scheduler.framework_id().await;
    let offers = scheduler.wait_for("OFFERS").await.offers.expect("it has a body").offers;
    let task = |name: &str| {
        let secret = json!({"type": "REFERENCE", "reference": {"name": name}});
        json!({
            "name": name, "task_id": {"value": name}, "agent_id": {"value": id},
            "resources": [{"name": "cpus", "type": "SCALAR", "scalar": {"value": 0.1}, "allocation_info": {"role": "*"}}],
            "command": {"value": "true", "environment": {"variables": [{"name": "A", "type": "SECRET", "secret": secret}]}},
        })
    };
    let accept = json!({"type": "ACCEPT", "framework_id": {"value": framework}, "accept": {
        "offer_ids": [{"value": offers[0].id.as_ref().map(|it| it.value())}],
        "operations": [{"type": "LAUNCH", "launch": {"task_infos": [task("none"), task("db")]}}],
    }});
    assert_eq!(http::call(master.address, Some(scheduler.stream_id()), &accept).await.status, 202);
    let refusal =
        scheduler.wait_for("UPDATE").await.update.and_then(|it| it.status).expect("a status");
    assert_eq!(
        meros_proto::phrase::MISSING_SECRET.after(refusal.message()),
        Some("there is no secret none in namespace default")
    );

    let (_, launched) = agent.task().await;
    let found = meros_secrets::places::of_task(&launched);
    let granted = found[0].1.reference.as_ref().expect("a reference").name();
    store(&master, "second").await;
    assert_eq!(ask(&mut agent, granted).await.value, "first");
    let (mut other, _) = FakeAgent::register(master.address, "cpus:1;mem:128").await;
    for answer in [
        ask(&mut other, granted).await,
        ask(&mut agent, "db").await,
        ask(&mut agent, &granted.replacen("db", "db?signal=HUP", 1)).await,
    ] {
        assert!(
            answer.value.is_empty() && answer.error().contains("no task of this agent"),
            "{answer:?}"
        );
    }
    master.stop().await;
}

#[tokio::test]
async fn only_masters_get_keys() {
    let master = TestMaster::start().await;
    let channel = tonic::transport::Channel::from_shared(format!("http://{}", master.address));
    let channel = channel.expect("a URI").connect().await.expect("it listens");
    let refusal = SecretPeersClient::new(channel).exchange_keys(KeyExchange::default()).await;
    assert_eq!(refusal.expect_err("it has no certificate").code(), tonic::Code::PermissionDenied);
    master.stop().await;
}
