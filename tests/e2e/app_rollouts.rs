//! Updates that pause or go back by themselves, global apps, labels and rebalancing.

use std::collections::BTreeMap;

use serde_json::{Value, json};

use crate::app_waiting::{check, deploy_with};
use crate::cluster::Dev;
use crate::http::{list, text};
use crate::marathon::{deploy, ids, running, sleeper};

/// A cluster with instances of /shop/web, and their ids.
async fn with_app(instances: u32) -> (Dev, Vec<String>) {
    let dev = Dev::start(&[]).await;
    dev.is_whole().await;
    let tasks = deploy(&dev.marathon, &sleeper("/shop/web", instances)).await;
    (dev, ids(&tasks))
}

/// How many of `count` running tasks are among the `old`.
async fn kept(dev: &Dev, count: u64, old: &[String]) -> usize {
    ids(&running(&dev.marathon, "shop/web", count).await)
        .iter()
        .filter(|id| old.contains(id))
        .count()
}

fn per_host(tasks: &[Value]) -> Vec<usize> {
    let mut counts = BTreeMap::new();
    tasks.iter().for_each(|task| *counts.entry(text(&task["host"])).or_default() += 1);
    counts.into_values().collect()
}

#[tokio::test]
async fn a_failing_update_goes_back_or_pauses_and_costs_no_old_instance() {
    let (dev, old) = with_app(2).await;
    let crashing = [
        "app",
        "update",
        "shop/web",
        "--cmd",
        "sleep 0.2; exit 1",
        "--update-failure-action",
        "rollback",
    ];
    check(&dev.verb(&crashing).await, 1, &["new instances failed"]);
    assert_eq!(kept(&dev, 2, &old).await, 2);

    let too_large =
        json!({"instances": 2, "cpus": 6400, "rollout": {"progressDeadline": 1, "delay": 0}});
    check(&deploy_with(&dev, too_large, &[]).await, 1, &["paused", "no further instance came up"]);
    check(&dev.verb(&["deployments"]).await, 0, &["paused: /shop/web"]);
    check(&dev.verb(&["deployments", "rollback", "shop/web"]).await, 0, &["done"]);
    assert_eq!(kept(&dev, 2, &old).await, 2);
    dev.stop().await;
}

#[tokio::test]
async fn each_canary_step_waits_for_approval() {
    let (dev, old) = with_app(4).await;
    let canary = json!({"instances": 4, "rollout": {"steps": [1, "50%"]}});
    check(&deploy_with(&dev, canary, &[]).await, 0, &["waits for approval"]);
    assert_eq!(kept(&dev, 4, &old).await, 3);
    for verb in ["deployments", "app list", "app show shop/web", "app why shop/web"] {
        check(&dev.verb(&Vec::from_iter(verb.split(' '))).await, 0, &["1 of 4 updated"]);
    }

    for (says, left) in [("waits for approval", 2), ("done", 0)] {
        check(&dev.verb(&["deployments", "resume", "/shop/web"]).await, 0, &[says]);
        assert_eq!(kept(&dev, 4, &old).await, left);
    }
    dev.stop().await;
}

#[tokio::test]
async fn a_rollback_shows_the_difference_and_keeps_todays_number_of_instances() {
    let (dev, _) = with_app(1).await;
    let app = async |line: &str| {
        dev.verb(&Vec::from_iter(["app"].into_iter().chain(line.split(' ')))).await
    };
    let state = async || {
        let app = dev.marathon.get("/v2/apps/shop/web").await["app"].take();
        json!([app["env"]["V"], app["tasksRunning"], app["labels"]["MEROS_DISRUPTION_BUDGET"]])
    };
    check(&app("rollback shop/web").await, 1, &["no earlier revision", "meros app history"]);
    check(&app("update shop/web -e V=2 --min-available 50% --monitor 0s").await, 0, &["done"]);
    check(&app("scale shop/web 3 --monitor 0s").await, 0, &["done"]);
    let second = json!(["2", 3, r#"{"minAvailable":"50%"}"#]);
    check(&app("rollback shop/web --dry-run").await, 0, &["revision 1", r#"-    "V": "(hidden)""#]);
    assert_eq!(state().await, second);
    check(&app("rollback shop/web --monitor 0s").await, 0, &["revision 1", "done"]);
    assert_eq!(state().await, json!([null, 3, null]));
    check(&app("history shop/web").await, 0, &["superseded", "stable", r#""V": "(hidden)""#]);
    check(&app("rollback shop/web --to 9").await, 1, &["no revision 9"]);
    check(&app("rollback shop/web --to 2 --monitor 0s").await, 0, &["done"]);
    assert_eq!(state().await, second);

    let tasks = ids(&running(&dev.marathon, "shop/web", 3).await);
    check(&app("update shop/web --min-available 1 --rebalance --monitor 0s").await, 0, &["done"]);
    assert_eq!(state().await, json!(["2", 3, r#"{"minAvailable":1}"#]));
    assert_eq!(kept(&dev, 3, &tasks).await, 3, "rules for evictions restart nothing");
    dev.stop().await;
}

#[tokio::test]
async fn blue_green_lists_the_new_tasks_only_after_the_switch() {
    let (dev, old) = with_app(2).await;
    check(
        &deploy_with(&dev, json!({"instances": 2, "rollout": {"blueGreen": true}}), &[]).await,
        0,
        &["approval"],
    );
    assert_eq!(kept(&dev, 2, &old).await, 2);
    let new = ids(list(
        &dev.marathon.get("/v2/deployments?embed=paused").await[0]["paused"][0]["newTasks"],
    ));
    check(&dev.verb(&["deployments", "resume", "shop"]).await, 0, &["done"]);
    assert_eq!(kept(&dev, 2, &new).await, 2);
    dev.stop().await;
}

#[tokio::test]
async fn an_agent_that_gets_a_label_gets_global_apps_and_its_share_on_request() {
    let (dev, _) = with_app(6).await;
    assert_eq!(per_host(&running(&dev.marathon, "shop/web", 6).await), [2, 2, 2]);
    let label = async |agent, label| dev.verb(&["agents", "label", agent, label]).await;
    check(&label("S0", "cloud=a b").await, 1, &["a-z"]);
    check(&label("S0", "cloud=aws").await, 0, &["cloud:aws"]);
    check(
        &deploy_with(&dev, json!({"instances": 6, "constraints": [["cloud", "IS", "aws"]]}), &[])
            .await,
        0,
        &[],
    );
    let global = [
        "app",
        "run",
        "--name",
        "each",
        "--mode",
        "global",
        "--constraint",
        "cloud==aws",
        "--cmd",
        "exec sleep 1000",
    ];
    check(&dev.verb(&global).await, 0, &["done"]);
    running(&dev.marathon, "each", 1).await;

    check(&label("S1", "cloud=aws").await, 0, &[]);
    let first = ids(&running(&dev.marathon, "each", 2).await);
    check(&dev.verb(&["app", "restart", "each"]).await, 0, &["done"]);
    let second = running(&dev.marathon, "each", 2).await;
    assert!(per_host(&second) == [1, 1] && ids(&second).iter().all(|id| !first.contains(id)));

    let crowded = ids(&running(&dev.marathon, "shop/web", 6).await);
    check(&dev.verb(&["app", "rebalance", "shop/web"]).await, 0, &["done"]);
    assert_eq!(per_host(&running(&dev.marathon, "shop/web", 6).await), [3, 3]);
    assert_eq!(kept(&dev, 6, &crowded).await, 3);
    check(&label("S1", "cloud-").await, 0, &["rack:"]);
    assert_eq!(dev.verb(&["agents"]).await.stdout.matches("cloud").count(), 1);
    dev.stop().await;
}
