//! `meros app run` and `meros app update`: apps from the command line alone.

use meros_test_kit::until;
use serde_json::{Value, json};

use crate::cluster::Dev;
use crate::http::text;
use crate::marathon::{ids, running};
use crate::process::{Ended, Process};

#[track_caller]
fn succeeded(ended: &Ended) -> &str {
    assert_eq!((ended.code, ended.stderr.as_str()), (Some(0), ""), "{ended:?}");
    &ended.stdout
}

/// The errors of a verb that failed.
#[track_caller]
fn failed(ended: &Ended) -> &str {
    assert_eq!((ended.code, ended.stdout.as_str()), (Some(1), ""), "{ended:?}");
    &ended.stderr
}

#[tokio::test]
async fn an_app_is_created_by_one_line_and_an_update_changes_only_what_it_names() {
    let dev = Dev::start(&["--agents", "2"]).await;
    dev.is_whole().await;
    let line = [
        "app",
        "run",
        "--name",
        "shop/web",
        "--cmd",
        "echo up; exec sleep 1000",
        "--replicas",
        "2",
        "--constraint",
        "rack==r1",
        "--env",
        "A=1",
        "--memory",
        "32m",
        "--label",
        "tier=front",
    ];
    let shown = dev.verb(&[&line[..], &["--dry-run"]].concat()).await;
    let definition: Value = serde_json::from_str(succeeded(&shown)).expect("JSON for Marathon");
    assert_eq!(definition["constraints"], json!([["rack", "IS", "r1"]]));
    let shown = dev.verb(&[&line[..], &["--dry-run", "-o", "yaml"]].concat()).await;
    assert!(succeeded(&shown).contains("\ninstances: 2\n"), "{shown:?}");
    assert_eq!(dev.marathon.get("/v2/apps").await, json!({"apps": []}), "nothing was created");

    let created = dev.verb(&line).await;
    assert!(succeeded(&created).contains("    running  shop_web."), "{created:?}");
    let first = running(&dev.marathon, "shop/web", 2).await;
    assert!(first.iter().all(|task| task["host"] == "127.0.0.1"), "on rack r1: {first:?}");
    let shown =
        dev.verb(&["app", "update", "shop/web", "--replicas=3", "--dry-run", "-o", "yaml"]).await;
    assert_eq!(succeeded(&shown), "---\ninstances: 3\n");

    until("the output of both instances", async || {
        let printed = dev.verb(&["logs", "--all", "shop/web"]).await;
        let lines = printed.stdout.lines();
        let are_named =
            lines.clone().all(|line| line.starts_with("shop_web.") && line.ends_with(" | up"));
        if are_named && lines.count() == 2 { Ok(()) } else { Err(format!("{printed:?}")) }
    })
    .await;

    let twice = dev.verb(&line).await;
    assert!(failed(&twice).contains("already exists"), "{twice:?}");
    assert!(twice.stderr.contains("`meros app update /shop/web`"), "{twice:?}");

    let before = dev.marathon.get("/v2/apps/shop/web").await["app"].clone();
    let change = ["--env", "B=2", "--parallelism", "1", "--detach"];
    succeeded(&dev.verb(&[&["app", "update", "shop/web"], &change[..]].concat()).await);
    let after = dev.marathon.get("/v2/apps/shop/web").await["app"].clone();
    assert_eq!(after["env"], json!({"A": "1", "B": "2"}));
    assert_eq!(after["upgradeStrategy"]["minimumHealthCapacity"], 0.5);
    for field in ["cmd", "instances", "mem", "labels", "constraints", "portDefinitions"] {
        assert_eq!(before[field], after[field], "{field}");
    }
    succeeded(&dev.verb(&["app", "remove", "shop/web", "--force"]).await);
    dev.stop().await;
}

#[tokio::test]
async fn what_marathon_refuses_is_shown_as_it_was_typed() {
    let dev = Dev::start(&["--agents", "1"]).await;
    dev.is_whole().await;
    let run = ["app", "run", "--cmd", "exec sleep 1000", "--name"];
    for (words, says) in [
        (&["Web_1"][..], "--name: "),
        (&["x", "--constraint", "rack:LIKE:("], "--constraint rack:LIKE:(: "),
        (&["x", "--cpus", "0"], "--cpus: is too small"),
    ] {
        let ended = dev.verb(&[&run, words].concat()).await;
        assert!(failed(&ended).contains(says), "{words:?}: no {says:?} in {}", ended.stderr);
    }
    let missing = dev.verb(&["app", "update", "x", "--env", "A=1"]).await;
    assert!(failed(&missing).contains("there is no app /x"), "{missing:?}");
    succeeded(&dev.verb(&[&run[..], &["x"]].concat()).await);
    let nothing = dev.verb(&["app", "update", "x"]).await;
    assert!(failed(&nothing).contains("nothing to change was named"), "{nothing:?}");
    dev.stop().await;
}

#[tokio::test]
async fn an_app_that_fits_nowhere_says_what_it_waits_for() {
    let dev = Dev::start(&["--agents", "1"]).await;
    dev.is_whole().await;
    let marathon = dev.marathon.address.to_string();
    let line = [
        "app",
        "run",
        "--name",
        "x",
        "--cmd",
        "exec sleep 1000",
        "--constraint",
        "rack==none",
        "--marathon",
        &marathon,
    ];
    let mut stuck = Process::start(&dev.home, &line);
    let reason = stuck.says("    waiting  ").await;
    assert_eq!(reason, "/x: 1 instance to start: no agent fits: 1 against the constraints");
    // It goes on as soon as something fits.
    succeeded(&dev.verb(&["app", "update", "x", "--constraint-rm", "rack==none", "--force"]).await);
    let task = ids(&running(&dev.marathon, "x", 1).await);
    assert!(text(&json!(task[0])).starts_with("x."), "{task:?}");
    stuck.terminated().await;
    dev.stop().await;
}
