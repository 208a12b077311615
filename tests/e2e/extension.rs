//! A framework without the SDK uses Meros's extension of the scheduler API, in JSON.

use meros_proto::extension::{self, Feature, call, event::Message};
use meros_proto::v1;
use meros_proto::wire::{self, Encoding};
use meros_test_kit::until;
use serde_json::{Value, json};

use crate::cluster::{Roles, registered};
use crate::home::Home;
use crate::http::{list, text};
use crate::scheduler::{Scheduler, user};

fn opted_in(features: &str) -> Value {
    let labels = json!({"labels": [{"key": "MEROS_EXTENSIONS", "value": features}]});
    json!({"user": user(), "name": "own", "labels": labels})
}

async fn next(scheduler: &mut Scheduler) -> Message {
    let event = scheduler.event("MESSAGE").await.to_string();
    let event: v1::scheduler::Event = wire::decode(Encoding::Json, event.as_bytes()).unwrap();
    extension::unwrap_event(event.message.unwrap().data.unwrap()).unwrap().unwrap()
}

fn request(message: call::Message) -> Value {
    serde_json::from_slice(&wire::encode(Encoding::Json, &extension::wrap_call(message))).unwrap()
}

#[tokio::test]
async fn the_feed_of_agents_hides_roles_that_the_framework_may_not_view() {
    let home = Home::new();
    let rule = json!({"principals": {"type": "ANY"}, "roles": {"type": "NONE"}});
    let acls = format!("file://{}", home.write("acls.json", json!({"view_roles": [rule]})));
    let mut roles = Roles::with_master(home, &["--acls", &acls]).await;
    let agent = roles.agent(1, &["--resources", "cpus:1;cpus(secret):2;mem:64"]).await;
    roles.agents.push(agent);
    registered(&roles.master.api, 1).await;

    let mut scheduler = Scheduler::subscribe(roles.master.api.address, opted_in("agents")).await;
    let Message::Hello(hello) = next(&mut scheduler).await else { panic!("no greeting") };
    assert!(hello.features().any(|feature| feature == Feature::Agents));
    let Message::Agents(listed) = next(&mut scheduler).await else { panic!("no list") };
    let info: v1::AgentInfo =
        wire::decode(Encoding::Protobuf, &listed.agents[0].agent_info).unwrap();
    let cpus = info.resources.iter().filter(|it| it.name() == "cpus");
    assert_eq!(cpus.map(|it| it.scalar.as_ref().unwrap().value()).sum::<f64>(), 3.0);
    assert!(!format!("{info:?}").contains("secret"), "{info:?}");
    scheduler.accepted(json!({"type": "TEARDOWN"})).await;
    roles.stop().await;
}

#[tokio::test]
async fn a_drain_asks_a_framework_that_opted_in_and_kills_the_tasks_of_others_at_once() {
    let roles = Roles::start(1).await;
    let master = &roles.master.api;
    let mut foreign =
        Scheduler::subscribe(master.address, json!({"user": user(), "name": "foreign"})).await;
    let offer = foreign.offer().await;
    foreign.accepted(json!({"type": "SUPPRESS"})).await;
    foreign.launch(&offer, "f", "exec sleep 1000").await;
    foreign.status_of("TASK_RUNNING").await;
    let mut own = Scheduler::subscribe(master.address, opted_in("evictions")).await;
    let offer = own.offer().await;
    own.launch(&offer, "t", "exec sleep 1000").await;
    own.status_of("TASK_RUNNING").await;

    let agent = text(&offer["agent_id"]["value"]);
    let drain = async |seconds: f64| {
        let body = json!({"agent_id": agent, "deadline_seconds": seconds});
        master.post("/agents/drain", &body).await.status
    };
    assert_eq!([drain(-1.0).await, drain(1e9).await, drain(600.0).await], [400, 400, 200]);
    assert_eq!(foreign.status_of("TASK_KILLED").await["reason"], "REASON_AGENT_DRAINING");
    let Message::Evictions(asked) = next(&mut own).await else { panic!("no request") };
    assert_eq!(asked.requested[0].task_id, "t");

    let message = format!("busy\x1b{}", "é".repeat(600));
    let answer = extension::EvictionAnswer { task_id: "t".into(), refused: true, message };
    let answers = |count| {
        let answers = vec![answer.clone(); count];
        request(call::Message::EvictionAnswers(extension::EvictionAnswers { answers }))
    };
    assert_eq!(own.call(answers(4_097)).await.status, 400);
    own.accepted(answers(1)).await;
    let shown = format!("its framework refuses to move it: busy {}", "é".repeat(253));
    until("the answer", async || {
        let drains = master.get("/agents/drains").await;
        match list(&drains["drains"][0]["tasks"]) {
            [task] if task["waits_for"] == *shown => Ok(()),
            _ => Err(drains),
        }
    })
    .await;
    let page =
        master.send(meros_sdk::http::Method::GET, &format!("/ui/agent?id={agent}"), "").await;
    assert!(page.text.contains(&shown) && page.text.contains("Cancel drain"), "{page:?}");
    assert!(!own.processes_of("t").is_empty());

    assert_eq!(drain(0.2).await, 200);
    assert_eq!(own.status_of("TASK_KILLED").await["reason"], "REASON_AGENT_DRAINING");
    for scheduler in [own, foreign] {
        scheduler.accepted(json!({"type": "TEARDOWN"})).await;
    }
    roles.stop().await;
}
