//! Containers that misbehave, and agents that die.

use std::time::{Duration, Instant};

use meros_test_kit::until;
use serde_json::json;

use crate::access::in_image;
use crate::apps::web;
use crate::host::{Host, assert_contains, docker, mesos, shell, with};
use crate::http::text;
use crate::image::{Image, Layer};
use crate::marathon::{deploy, deployed, running};
use crate::process::Process;

#[tokio::test]
async fn fork_bombs_zombies_and_many_files_end_with_their_container() {
    let Some(host) = Host::start(&[]).await else { return };
    // The depth bounds it even if the limit failed.
    let bomb = "b() { if [ $1 -gt 0 ]; then b $(($1 - 1)) & b $(($1 - 1)) & fi; exec sleep 600; }; b 9 & exec sleep 600";
    host.launch("bomb", &docker("busybox", &["pids-limit=50"]), bomb).await.expect(200);
    until("the limit", async || {
        if host.output("bomb").contains("can't fork") { Ok(()) } else { Err("no error") }
    })
    .await;
    host.call("KILL_CONTAINER", "bomb", json!({})).await.expect(200);
    assert_eq!(host.wait("bomb").await["exit_status"], 9);

    let zombies = "(until grep -q zombie /proc/[0-9]*/status; do (setsid sleep 0.1 &); done; echo seen) & exec sleep 2";
    assert_contains(&host.run(&mesos("busybox"), zombies).await, "seen");

    let files = (0..10_000)
        .fold(Layer::default(), |layer, number| layer.file(&format!("old/{number}"), ""));
    Image::busybox().layer(files).save(&host.home, "many");
    let script = "mkdir -p /new $(seq -s / 500); cd /new; ls /old | xargs touch; rm -r /old; ls | wc -l; chmod 0 .";
    assert_eq!(host.run(&mesos("many"), script).await, "10000");
    host.stop().await;
}

#[tokio::test]
async fn only_a_task_that_ignores_its_stop_signal_takes_the_grace_period() {
    let Some(mut host) = Host::start(&[]).await else { return };
    let marathon = host.framework("marathon").await;
    Image::busybox().process(json!({"StopSignal": "SIGUSR1"})).save(&host.home, "usr1");
    for (id, image, script, grace, last_word) in [
        ("default", "busybox", "echo ready; exec sleep 600", 600, "ready"),
        (
            "handler",
            "busybox",
            "trap 'echo saved; exit' TERM; echo ready; sleep 600 & wait; sleep 1",
            600,
            "saved",
        ),
        (
            "other",
            "usr1",
            "trap 'echo saved; exit' USR1; echo ready; sleep 600 & wait",
            600,
            "saved",
        ),
        ("deaf", "busybox", "trap '' TERM; echo ready; exec sleep 600", 2, "ready"),
    ] {
        let mut app = with(in_image(id, script), "taskKillGracePeriodSeconds", grace.into());
        app["container"]["docker"]["image"] = image.into();
        deploy(&marathon, &app).await;
        let mut logs = Process::start(&host.home, &["logs", "-f", id]);
        logs.says("ready").await;
        let began = Instant::now();
        marathon.delete(&format!("/v2/apps/{id}")).await.expect(200);
        assert_eq!(logs.ended().await.stdout.lines().last(), Some(last_word), "{id}");
        assert!(id != "deaf" || began.elapsed() >= Duration::from_secs(2));
    }
    host.stop().await;
}

#[tokio::test]
async fn changes_to_the_image_count_against_the_disk_quota() {
    let Some(mut host) =
        Host::start(&["--enforce_container_disk_quota", "--container_disk_watch_interval=100ms"])
            .await
    else {
        return;
    };
    let marathon = host.framework("marathon").await;
    marathon
        .post(
            "/v2/apps",
            &with(in_image("/a", "fallocate -l 9000000 /large; sleep 600"), "disk", 5.into()),
        )
        .await
        .expect(201);
    until("the failure", async || {
        let app = marathon.get("/v2/apps/a").await;
        if text(&app["app"]["lastTaskFailure"]["message"]).contains("quota") {
            Ok(())
        } else {
            Err(app)
        }
    })
    .await;
    host.stop().await;
}

/// So many wait that the launcher reports them in batches.
#[tokio::test]
async fn each_container_of_a_burst_is_reported() {
    let Some(host) = Host::start(&[]).await else { return };
    let container = mesos("busybox");
    let runs = (0..120).map(|number| host.run(&container, format!("echo {number}")));
    let expected = Vec::from_iter((0..120).map(|number| number.to_string()));
    assert_eq!(futures_util::future::join_all(runs).await, expected);
    host.stop().await;
}

/// Eight containers start or stop together, so each kill meets them at different steps.
#[tokio::test]
async fn an_agent_or_launcher_killed_during_starts_and_stops_leaves_nothing() {
    let Some(mut host) = Host::start(&[]).await else { return };
    let marathon = host.framework("marathon").await;
    let mut app = with(with(web("MESOS"), "healthChecks", json!([])), "backoffSeconds", 0.into());
    (app["tty"], app["container"]["portMappings"][0]["hostPort"]) = (true.into(), 0.into());
    for round in 0..24 {
        let count = if round % 2 == 0 { 8 } else { 0 };
        let before = shell(&format!("ls {}", host.home.join("agent/provisions")));
        let changed = marathon
            .put("/v2/apps/web?force=true", &with(app.clone(), "instances", count.into()))
            .await;
        let deadline = Instant::now() + Duration::from_secs(2);
        while round % 4 == 2
            && shell(&format!("ls {}", host.home.join("agent/provisions"))) == before
            && Instant::now() < deadline
        {}
        tokio::time::sleep(Duration::from_millis(round * round / 8)).await;
        if round % 5 == 4 {
            shell(&format!(
                "read pid rest < {} || true; kill -9 $pid",
                host.home.join("agent/launcher.pid")
            ));
        }
        host.kill_agent().await;
        host.restart_agent().await;
        deployed(&marathon, &changed).await;
        running(&marathon, "/web", count).await;
        until("an answer on each port", async || {
            let tasks = running(&marathon, "/web", count).await;
            tasks.iter().try_for_each(|task| {
                std::net::TcpStream::connect(format!("127.0.0.1:{}", task["ports"][0])).map(drop)
            })
        })
        .await;
    }
    host.stop().await;
}
