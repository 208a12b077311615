//! Unreachable agents: depending on the app, its tasks are kept or replaced.

use meros_test_kit::until;
use rustix::process::Signal;
use serde_json::{Value, json};

use crate::cluster::{Roles, registered};
use crate::daily_commands::run;
use crate::home::Home;
use crate::http::{Api, text};
use crate::marathon::{deploy, ids, running, sleeper, tasks};

/// A master that gives up a silent agent after half a second, and one agent.
async fn start_with_short_timeouts() -> Roles {
    let line = ["--agent-ping-timeout", "250ms", "--max-agent-ping-timeouts", "2"];
    let mut roles = Roles::with_master(Home::new(), &line).await;
    let agent = roles.agent(1, &[]).await;
    roles.agents.push(agent);
    registered(&roles.master.api, 1).await;
    roles
}

/// Waits until the tasks of an app are in these states on these hosts, in any order.
async fn reach_states(marathon: &Api, app: &str, wanted: &[(&str, &str)]) -> Vec<Value> {
    until(&format!("{wanted:?} of {app}"), async || {
        let tasks = tasks(marathon, app).await;
        let mut found: Vec<(&str, &str)> =
            tasks.iter().map(|task| (text(&task["state"]), text(&task["host"]))).collect();
        found.sort_unstable();
        if found == wanted { Ok(tasks.clone()) } else { Err(json!(tasks)) }
    })
    .await
}

#[tokio::test]
async fn tasks_of_a_silent_agent_are_kept_or_replaced_as_their_apps_define() {
    let mut roles = start_with_short_timeouts().await;
    let marathon = roles.marathon().await;
    let with = |id: &str, strategy: Value| {
        let mut app = sleeper(id, 1);
        app["unreachableStrategy"] = strategy;
        app
    };
    let waiting = deploy(&marathon.api, &with("/waits", json!("disabled"))).await;
    let after = json!({"inactiveAfterSeconds": 1, "expungeAfterSeconds": 3600});
    let replaced = deploy(&marathon.api, &with("/replaced", after)).await;
    let at_once = json!({"inactiveAfterSeconds": 0, "expungeAfterSeconds": 0});
    let dropped = deploy(&marathon.api, &with("/dropped", at_once)).await;
    let second = roles.agent(2, &[]).await;
    roles.agents.push(second);
    registered(&roles.master.api, 2).await;

    roles.agents[0].process.signal(Signal::STOP);
    let (lost, there) = (("TASK_UNREACHABLE", "127.0.0.1"), ("TASK_RUNNING", "127.0.0.2"));
    let elsewhere = reach_states(&marathon.api, "dropped", &[there]).await;
    assert_ne!(ids(&elsewhere), ids(&dropped));
    reach_states(&marathon.api, "replaced", &[there, lost]).await;
    reach_states(&marathon.api, "waits", &[lost]).await;
    let shown = &marathon.api.get("/v2/apps/waits").await["app"];
    assert_eq!((&shown["tasksRunning"], &shown["deployments"]), (&json!(0), &json!([])));

    let master = roles.master.address();
    let printed = async |line: &str| {
        let line = format!("{line} --master {master} --marathon {}", marathon.address());
        run(&roles.home, &line).await
    };
    let (listed, why) = (printed("agent list").await, printed("app why waits").await);
    assert!(
        listed.lines().any(|row| row.contains("-S0 ") && row.contains(" unreachable ")),
        "{listed}"
    );
    assert!(
        why.contains("1 task unreachable on 127.0.0.1; ") && why.contains("agent remove"),
        "{why}"
    );

    roles.agents[0].process.signal(Signal::CONT);
    registered(&roles.master.api, 2).await;
    let back = running(&marathon.api, "waits", 1).await;
    assert_eq!(ids(&back), ids(&waiting), "the same task");
    // There is one instance too many. The app's kill selection decides which one is stopped.
    let left = running(&marathon.api, "replaced", 1).await;
    assert_eq!(ids(&left), ids(&replaced), "the youngest goes first");
    let still = running(&marathon.api, "dropped", 1).await;
    assert_eq!(ids(&still), ids(&elsewhere), "what was given up is killed");
    until("three tasks in all", async || {
        let all = roles.master.api.get("/tasks").await;
        let live = all["tasks"].as_array().expect("a list").iter();
        let count = live.filter(|task| task["state"] == "TASK_RUNNING").count();
        if count == 3 { Ok(()) } else { Err(all) }
    })
    .await;
    marathon.stop().await;
    // The paused agent received nothing from the master either.
    roles.agents.remove(0).stop_allowing(&["lost the master; connecting again"]).await;
    roles.stop_allowing(&["is unreachable"]).await;
}
