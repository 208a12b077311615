//! Operators drain agents, deactivate them, or mark them gone.

use meros_test_kit::until;
use serde_json::{Value, json};

use crate::cluster::{AWAY, Dev, Role, Roles, registered};
use crate::http::{Api, list, text};
use crate::marathon::{deploy, running, sleeper};
use crate::scheduler::{Scheduler, user};

/// Sends an operator API call about an agent.
async fn order(master: &Api, kind: &str, agent: &str, more: Value) -> (u16, String) {
    let mut body = json!({"agent_id": {"value": agent}});
    body.as_object_mut().expect("an object").extend(more.as_object().cloned().unwrap_or_default());
    let answer = master.post("/api/v1", &json!({"type": kind, kind.to_lowercase(): body})).await;
    (answer.status, answer.text)
}

/// Lists the agents with GET_AGENTS.
async fn agents(master: &Api) -> Vec<Value> {
    let answer = master.post("/api/v1", &json!({"type": "GET_AGENTS"})).await.expect(200);
    list(&answer["get_agents"]["agents"]).to_vec()
}

#[tokio::test]
async fn tasks_leave_a_drained_agent_until_it_is_reactivated() {
    let dev = Dev::start(&["--agents", "2"]).await;
    dev.is_whole().await;
    deploy(&dev.marathon, &sleeper("/moving", 4)).await;
    let drained = dev.verb(&["agent", "drain", "127.0.0.1", "--grace", "1secs"]).await;
    assert_eq!(drained.code, Some(0), "{drained:?}");
    assert!(drained.stdout.contains(" is drained; "), "{drained:?}");
    let on = |tasks: &[Value]| {
        let hosts = tasks.iter().map(|task| text(&task["host"]).to_owned());
        hosts.collect::<std::collections::BTreeSet<_>>()
    };
    let moved = running(&dev.marathon, "moving", 4).await;
    assert_eq!(on(&moved), ["127.0.0.2".to_owned()].into());
    let listed = dev.verb(&["agents"]).await;
    assert!(listed.stdout.contains("drained") && listed.stdout.contains("active"), "{listed:?}");
    let shown = dev.master.get("/slaves").await;
    let drained = list(&shown["slaves"]).iter().find(|one| one["hostname"] == "127.0.0.1");
    let drained = drained.expect("it is still there");
    assert_eq!((&drained["active"], &drained["deactivated"]), (&json!(false), &json!(true)));
    assert_eq!(drained["drain_info"]["state"], "DRAINED");

    let back = dev.verb(&["agent", "reactivate", "127.0.0.1"]).await;
    assert_eq!(back.code, Some(0), "{back:?}");
    registered(&dev.master, 2).await;
    dev.stop().await;
}

#[tokio::test]
async fn an_agent_drained_for_good_exits_and_returns_under_a_new_id() {
    let mut roles = Roles::start(1).await;
    let aware =
        json!({"user": user(), "name": "aware", "capabilities": [{"type": "PARTITION_AWARE"}]});
    let master = roles.master.api.clone();
    let mut scheduler = Scheduler::subscribe(master.address, aware).await;
    let offer = scheduler.offer().await;
    scheduler.launch(&offer, "t", "exec sleep 1000").await;
    scheduler.status_of("TASK_RUNNING").await;
    let agent = text(&offer["agent_id"]["value"]).to_owned();

    let state = master.post("/api/v1", &json!({"type": "GET_STATE"})).await.expect(200);
    let state = &state["get_state"];
    let task = &state["get_tasks"]["tasks"][0];
    assert_eq!((&task["state"], &task["agent_id"]), (&json!("TASK_RUNNING"), &offer["agent_id"]));
    assert_eq!(task["statuses"][0]["state"], "TASK_STARTING", "{task}");
    let framework = &state["get_frameworks"]["frameworks"][0];
    assert_eq!(framework["framework_info"]["id"], task["framework_id"]);

    let terms = json!({"max_grace_period": {"seconds": 1}, "mark_gone": true});
    assert_eq!(order(&master, "DRAIN_AGENT", &agent, terms).await, (200, String::new()));
    let status = scheduler.status_of("TASK_GONE_BY_OPERATOR").await;
    assert_eq!(status["reason"], "REASON_AGENT_DRAINING", "{status}");
    let mut gone = roles.agents.remove(0);
    let ended = gone.process.ended().await;
    assert_eq!(ended.code, Some(0), "{ended:?}");
    assert!(agents(&master).await.is_empty());
    for (kind, status) in
        [("MARK_AGENT_GONE", 200), ("DRAIN_AGENT", 400), ("DEACTIVATE_AGENT", 400)]
    {
        assert_eq!(order(&master, kind, &agent, json!({})).await.0, status, "{kind}");
    }

    let next = roles.agent(1, &[]).await;
    registered(&master, 1).await;
    assert_ne!(agents(&master).await[0]["agent_info"]["id"]["value"], agent);
    roles.agents.push(next);
    scheduler.accepted(json!({"type": "TEARDOWN"})).await;
    roles.stop().await;
}

#[tokio::test]
async fn draining_continues_under_the_next_master() {
    let mut roles = Roles::start(1).await;
    let master = roles.master.api.clone();
    let info = json!({"user": user(), "name": "foreign", "failover_timeout": 600.0});
    let mut scheduler = Scheduler::subscribe(master.address, info.clone()).await;
    let offer = scheduler.offer().await;
    // The task takes some time to end, and gets it.
    let ready = roles.home.join("ready");
    let command =
        format!("trap 'sleep 2; exit 0' TERM; touch {ready}; while :; do sleep 0.1; done");
    scheduler.launch(&offer, "t", &command).await;
    scheduler.status_of("TASK_RUNNING").await;
    until("the trap", async || std::fs::metadata(&ready).map(drop)).await;
    let agent = text(&offer["agent_id"]["value"]).to_owned();
    assert_eq!(order(&master, "DRAIN_AGENT", &agent, json!({})).await.0, 200);

    roles.master.process.signal(rustix::process::Signal::KILL);
    roles.master.process.ended().await;
    let port = master.address.port().to_string();
    let line = ["--work-dir", &roles.home.join("master"), "--port", &port];
    roles.master = Role::start(&roles.home, "master", &line).await;
    let mut scheduler = Scheduler::resubscribe(master.address, &scheduler.framework, &info).await;
    let status = scheduler.status_of("TASK_KILLED").await;
    assert_eq!(status["reason"], "REASON_AGENT_DRAINING", "{status}");
    let state = until("the end of draining", async || {
        let agents = agents(&master).await;
        match agents.first().map(|agent| &agent["drain_info"]["state"]) {
            Some(state) if *state == "DRAINED" => Ok(agents[0].clone()),
            _ => Err(json!(agents)),
        }
    })
    .await;
    assert_eq!((&state["active"], &state["deactivated"]), (&json!(false), &json!(true)));
    assert!(state["estimated_drain_start_time"]["nanoseconds"].is_number(), "{state}");
    assert_eq!(order(&master, "REACTIVATE_AGENT", &agent, json!({})).await.0, 200);
    scheduler.offer().await;
    scheduler.accepted(json!({"type": "TEARDOWN"})).await;
    roles.agents.remove(0).stop_allowing(AWAY).await;
    roles.stop().await;
}
