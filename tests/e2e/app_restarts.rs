//! Swarm's restart policy and templates, as `app run` sets them, and what a failing check has said.

use std::fs;

use meros_test_kit::until;
use serde_json::json;

use crate::app_options::shell;
use crate::app_waiting::check;
use crate::cluster::Dev;

async fn until_shown(dev: &Dev, line: &str, part: &str) {
    until(part, async || {
        let ended = shell(dev, line).await;
        if ended.stdout.contains(part) { Ok(()) } else { Err(format!("{ended:?}")) }
    })
    .await;
}

#[tokio::test]
async fn an_app_gives_up_after_its_attempts_says_so_and_can_be_started_again() {
    let dev = Dev::start(&["--agents", "1"]).await;
    dev.is_whole().await;
    let (runs, well) = (dev.home.join("runs"), dev.home.join("well"));
    let run = format!(
        "meros app run --name a --restart-max-attempts 2 --restart-delay 0 --monitor 1h \
         --label MEROS_KILL_DELAY=0s --cmd 'printf x >>{runs}; test -e {well} && exec sleep 600'"
    );
    check(&shell(&dev, &run).await, 1, &[]);
    let says = "/a has given up on 1 instance: its limit of restarts is 2";
    until_shown(&dev, "meros app ps a", &format!("{says}; `meros app restart /a` starts")).await;
    check(&shell(&dev, "meros why a").await, 0, &[says, "status 1"]);
    check(&shell(&dev, "meros app ls").await, 0, &["failed"]);
    assert_eq!(fs::read_to_string(&runs).unwrap(), "xxx");

    let global = "meros app run --name b --mode global --restart-condition none --cmd true";
    check(&shell(&dev, global).await, 0, &["done"]);
    until_shown(&dev, "meros app ls", "completed").await;

    dev.home.write("well", "");
    check(&shell(&dev, "meros app restart a --monitor 0s").await, 0, &["done"]);
    until_shown(&dev, "meros app ls", "running").await;
    dev.stop().await;
}

#[tokio::test]
async fn templates_are_expanded_for_new_apps_and_stay_text_in_those_that_had_them() {
    let dev = Dev::start(&["--agents", "1"]).await;
    dev.is_whole().await;
    let run = "meros app run --name new --replicas 2 --monitor 0s --label MEROS_KILL_DELAY=0s \
        -e 'N={{.Service.Name}}-{{.Task.Slot}}-{{.Name}}' --cmd 'echo $N; exec sleep 600'";
    check(&shell(&dev, run).await, 0, &["done"]);
    for part in ["new-1-{{.Name}}", "new-2-{{.Name}}"] {
        until_shown(&dev, "meros logs new", part).await;
    }

    let old = json!({"id": "old", "cmd": "true", "instances": 0, "env": {"A": "{{.Task.ID}}"}});
    dev.home.write("old.json", old);
    let update = "meros app deploy old.json; meros app update old -e 'B={{.Node.ID}}'";
    check(&shell(&dev, update).await, 0, &["they stay as text"]);
    assert!(dev.marathon.get("/v2/apps/old").await["app"]["labels"]["MEROS_TEMPLATES"].is_null());
    dev.stop().await;
}

#[tokio::test]
async fn why_quotes_the_end_of_a_failing_check_s_output() {
    let dev = Dev::start(&["--agents", "1"]).await;
    dev.is_whole().await;
    // More than a pipe holds.
    let command = "seq 100000; echo the database >&2; echo is away; exit 3";
    let health = json!({
        "protocol": "COMMAND", "command": {"value": command}, "maxConsecutiveFailures": 0,
        "delaySeconds": 0, "gracePeriodSeconds": 0, "intervalSeconds": 2, "timeoutSeconds": 120,
    });
    let app = json!({"id": "a", "cmd": "exec sleep 600", "cpus": 0.1, "healthChecks": [health]});
    dev.marathon.post("/v2/apps", &app).await.expect(201);
    until_shown(&dev, "meros why a", "99999 100000 the database is away").await;
    dev.stop().await;
}
