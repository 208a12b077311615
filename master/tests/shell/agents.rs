//! Agent links: Hello and invalid messages. Also the refusal of old releases.

use bytes::Bytes;
use meros_proto::link::{self, from_agent, from_master};
use meros_test_kit::until_true;
use serde_json::json;

use crate::agent::{FakeAgent, registration};
use crate::http;
use crate::master::TestMaster;

#[tokio::test]
async fn both_sides_say_hello_first() {
    let master = TestMaster::start().await;
    let mut agent = FakeAgent::connect(master.address).await;
    let from_master::Message::Hello(hello) = agent.next_message().await else {
        panic!("the master says hello first");
    };
    assert_eq!((hello.protocol_min, hello.protocol_max), (1, 1));
    master.stop().await;
}

#[tokio::test]
async fn a_marathon_of_an_old_release_is_refused_and_stays_known() {
    let master = TestMaster::start().await;
    let info = |announcement: &str| {
        let labels = json!({"labels": [{"key": "meros.api", "value": announcement}]});
        json!({"user": "u", "name": "marathon", "failover_timeout": 3600, "labels": labels})
    };
    let mut current =
        http::subscribe(master.address, info("marathon 127.0.0.1:1 plain 0.4.0")).await;
    let subscribed = current.wait_for("SUBSCRIBED").await.subscribed.expect("it has a body");
    let id = subscribed.framework_id.expect("it has an id").value().to_owned();

    let mut old = info("marathon 127.0.0.1:1 plain");
    old["id"] = json!({"value": id});
    let mut stream = http::subscribe(master.address, old).await;
    let error = stream.wait_for("ERROR").await.error.expect("it has a body");
    assert!(error.message().contains("upgrade all hosts to 0.4.0 first"), "{error:?}");
    let known = http::get(master.address, "/frameworks").await.json();
    assert_eq!(known["frameworks"][0]["id"], id);
    master.stop().await;
}

#[tokio::test]
async fn an_agent_with_invalid_messages_is_disconnected() {
    let master = TestMaster::start().await;
    let (good, _) = FakeAgent::register(master.address, "cpus:1;mem:128").await;
    let hello = || {
        from_agent::Message::Hello(link::Hello {
            protocol_min: 1,
            protocol_max: 1,
            ..Default::default()
        })
    };
    let garbage = Bytes::from_static(b"\xff\xff\xff");
    let register = |agent_info| link::Register { agent_info, ..registration("cpus:1") };
    for (messages, reason) in [
        (vec![from_agent::Message::Pong(link::Pong { sequence: 1 })], "not a hello"),
        (
            vec![from_agent::Message::Hello(link::Hello {
                protocol_min: 9,
                protocol_max: 12,
                ..Default::default()
            })],
            "protocol versions 9 to 12",
        ),
        (
            vec![
                from_agent::Message::Hello(link::Hello {
                    version: "0.3.0".to_owned(),
                    ..meros_proto::versions::hello()
                }),
                from_agent::Message::Register(registration("cpus:1")),
            ],
            "upgrade all hosts to 0.4.0 first",
        ),
        (vec![hello(), hello()], "hello twice"),
        (vec![hello(), from_agent::Message::Register(register(garbage.clone()))], "agent_info"),
        (vec![hello(), from_agent::Message::Register(register(Bytes::new()))], "agent_info"),
        (
            vec![
                hello(),
                from_agent::Message::Update(link::StatusUpdate {
                    framework_id: "f".to_owned(),
                    status: garbage.clone(),
                    latest_state: 1,
                }),
            ],
            "status of its status update",
        ),
    ] {
        let mut agent = FakeAgent::connect(master.address).await;
        for message in messages {
            agent.send(message).await;
        }
        let refused = loop {
            match agent.next().await {
                Some(from_master::Message::Refused(refused)) => break refused,
                Some(_) => {}
                None => panic!("it was not told why: {reason}"),
            }
        };
        assert!(refused.reason.contains(reason), "{reason}: {}", refused.reason);
        assert!(agent.next().await.is_none(), "the link ends: {reason}");
    }
    let slaves = http::get(master.address, "/slaves").await.json();
    assert_eq!(slaves["slaves"].as_array().map(Vec::len), Some(1));
    good.send(from_agent::Message::Pong(link::Pong { sequence: 1 })).await;
    let metrics = http::get(master.address, "/metrics/snapshot").await.json();
    assert_eq!(metrics["master/invalid_agent_links"], 7.0);
    drop(good);
    master.stop().await;
}

#[tokio::test]
async fn invalid_grpc_ends_only_the_request() {
    let master = TestMaster::start().await;
    let grpc = [("Content-Type", "application/grpc")];
    let path = "/meros.agent.v1.AgentLink/Connect";
    let mut connection = http::request(master.address, "POST", path, &grpc, &[0xff; 4096]).await;
    let head = connection.head().await;
    while connection.piece(&head).await.is_some() {}
    assert_eq!(http::get(master.address, "/health").await.status, 200);
    master.stop().await;
}

#[tokio::test]
async fn a_closed_link_disconnects_the_agent() {
    let master = TestMaster::start().await;
    let (agent, id) = FakeAgent::register(master.address, "cpus:1;mem:128").await;
    let slaves = http::get(master.address, "/slaves").await.json();
    assert_eq!(slaves["slaves"][0]["id"], id.as_str());
    assert_eq!(slaves["slaves"][0]["attributes"]["rack"], "r1");
    assert_eq!(slaves["slaves"][0]["pid"], "slave(1)@127.0.0.1:5051");
    drop(agent);
    until_true("an inactive agent", async || {
        let metrics = http::get(master.address, "/metrics/snapshot").await.json();
        metrics["master/slaves_active"] == 0.0
    })
    .await;
    master.stop().await;
}
