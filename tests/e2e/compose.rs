//! `meros compose`. Containers need root and a static `/bin/busybox`. They run with the agent's own runtime,
//! and with the daemon that `MEROS_TEST_DOCKER` names.

use std::process::Command;

use meros_test_kit::until;
use serde_json::{Value, json};

use crate::app_docker::with_docker;
use crate::cluster::Dev;
use crate::home::Home;
use crate::marathon::{deploy, ids, running, sleeper};
use crate::process::{Ended, Process};

const EXAMPLE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/examples/compose.yaml");

/// In the host's network, so that the test creates no bridge.
const SHOP: &str = "
name: shop
x-common: &common {image: busybox, network_mode: host, stop_grace_period: 0s}
services:
  my_db:
    <<: *common
    command: sh -c 'printf x >> /data/starts; echo starts=$$(cat /data/starts) >&2; exec sleep 600'
    volumes: [data:/data]
    healthcheck: {test: [CMD, test, -s, /data/starts], interval: 1s}
  web:
    <<: *common
    entrypoint: [sh, -c]
    command: ['head -n 1 /etc/page; /greet; exec sleep 600']
    configs: [{source: page, target: /etc/page}, {source: greet, mode: 0555}]
    depends_on: [my_db]
    deploy: {replicas: '${REPLICAS:-1}', update_config: {monitor: 1ms}}
volumes:
  data: {x-meros-size: 5m}
configs:
  page: {file: page.txt}
  greet: {content: \"#!/bin/sh\\necho hello\\n\"}
";

async fn compose(dev: &Dev, line: &str) -> Ended {
    dev.verb(&Vec::from_iter(["compose"].into_iter().chain(line.split(' ')))).await
}

async fn succeeds(dev: &Dev, line: &str) -> String {
    let ended = compose(dev, line).await;
    assert_eq!(ended.code, Some(0), "{line}: {ended:?}");
    ended.stdout + &ended.stderr
}

async fn logs(dev: &Dev, parts: &[&str]) {
    until("the services' output", async || {
        let text = compose(dev, "logs").await.stdout;
        if parts.iter().all(|part| text.contains(part)) { Ok(()) } else { Err(text) }
    })
    .await;
}

async fn app_ids(dev: &Dev) -> Vec<Value> {
    let apps = dev.marathon.get("/v2/apps").await;
    crate::http::list(&apps["apps"]).iter().map(|app| app["id"].clone()).collect()
}

async fn check_life_cycle(dev: Dev) {
    dev.home.write("compose.yaml", SHOP);
    // Longer than other URIs may be.
    dev.home.write("page.txt", format!("first page\n{}", "-".repeat(500_000)));
    assert!(succeeds(&dev, "up --monitor 0s").await.contains("create /shop/my-db"));
    logs(&dev, &["| first page\n", "| hello\n", "| starts=x\n"]).await;
    let listed = succeeds(&dev, "ps").await;
    assert!(
        listed.lines().any(|it| it.starts_with("my_db") && it.contains(" healthy")),
        "{listed}"
    );
    let mut last = listed.lines().last().expect("a row").split_whitespace().rev();
    assert!(last.next().is_some_and(|age| age.ends_with(['s', 'm'])), "{listed}");
    assert_eq!(last.next(), Some("0"), "no restarts: {listed}");

    let group = dev.marathon.get("/v2/groups/shop").await;
    let first = ids(&running(&dev.marathon, "shop/web", 1).await);
    assert!(succeeds(&dev, "up --monitor 0s").await.starts_with("no differences"));
    assert_eq!(dev.marathon.get("/v2/groups/shop").await, group);

    dev.home.write(".env", "REPLICAS=2");
    succeeds(&dev, "up --monitor 0s").await;
    let scaled = ids(&running(&dev.marathon, "shop/web", 2).await);
    assert!(first.iter().all(|id| scaled.contains(id)), "scaling replaced {first:?}");
    assert_eq!(dev.verb(&["app", "scale", "shop/web", "2"]).await.code, Some(0));
    assert_eq!(ids(&running(&dev.marathon, "shop/web", 2).await), scaled, "its limits stay");

    dev.home.write("page.txt", "second page\n");
    assert!(succeeds(&dev, "up --monitor 0s").await.len() < 10_000);
    logs(&dev, &["| second page\n", "| starts=x\n"]).await;

    assert!(succeeds(&dev, "down --monitor 0s").await.contains("suspend /shop/my-db"));
    assert_eq!(app_ids(&dev).await, ["/shop/my-db"]);
    succeeds(&dev, "up --monitor 0s").await;
    logs(&dev, &["| starts=xx\n"]).await;

    succeeds(&dev, "down --volumes").await;
    assert_eq!(dev.marathon.get("/v2/groups").await["groups"], json!([]));
    dev.stop().await;
}

/// A directory in which agents without Docker find the image `busybox`. `None` skips the test.
pub(crate) fn home_with_busybox() -> Option<Home> {
    if !rustix::process::geteuid().is_root() || std::fs::metadata("/bin/busybox").is_err() {
        eprintln!("skipped: needs root and busybox");
        return None;
    }
    let home = Home::new();
    // An archive as `docker save` writes it.
    let script = r#"mkdir -p image/bin; cd image; cp /bin/busybox bin
        for name in sh cat head sleep test; do ln -s busybox bin/$name; done; tar cf layer.tar bin
        printf '{"os":"linux","rootfs":{"diff_ids":["sha256:%s"]}}' $(sha256sum layer.tar | cut -c-64) > config.json
        echo '[{"Config":"config.json","RepoTags":["busybox:latest"],"Layers":["layer.tar"]}]' > manifest.json
        tar cf ../busybox.tar layer.tar config.json manifest.json"#;
    let made = Command::new("sh").args(["-ec", script]).current_dir(home.path()).status();
    assert!(made.expect("a shell").success());
    Some(home)
}

#[tokio::test]
async fn a_project_is_started_scaled_updated_and_removed_without_docker() {
    let Some(home) = home_with_busybox() else { return };
    check_life_cycle(Dev::start_in(home, &["--agents", "1"]).await).await;
}

#[tokio::test]
async fn a_project_is_started_scaled_updated_and_removed_with_docker() {
    let Some(dev) = with_docker().await else { return };
    check_life_cycle(dev).await;
}

#[tokio::test]
async fn only_a_valid_project_changes_anything_and_only_its_own_apps() {
    let dev = Dev::start(&["--agents", "1"]).await;
    assert!(
        succeeds(&dev, &format!("up --dry-run --strict {EXAMPLE}"))
            .await
            .contains("create /site/web")
    );
    deploy(&dev.marathon, &sleeper("/shop/other", 0)).await;
    let write = |services: &str| {
        let text =
            format!("name: shop\nx-idle: &idle {{image: x, scale: 0}}\nservices: {{{services}}}");
        dev.home.write("compose.yaml", text)
    };
    write(
        "a: {<<: *idle, ports: ['80:80', '53:53/udp'], entrypoint: ''}, b: *idle, c: {<<: *idle, profiles: [p]}",
    );
    succeeds(&dev, "up --profile p").await;
    assert!(succeeds(&dev, "up").await.starts_with("no differences"));

    let before = dev.marathon.get("/v2/groups").await;
    for (services, says) in [
        (
            "d: *idle, e: {build: {ssh: [a]}}",
            "compose.yaml:3: services.e.build.ssh: isn't supported",
        ),
        ("d: {image: x, scale: 2000000000}", "compose.yaml:3: services.d.scale"),
        ("other: *idle", "/shop/other exists, and is not from a Compose file"),
    ] {
        write(services);
        let ended = compose(&dev, "up --prune").await;
        assert!(ended.code == Some(1) && ended.stderr.contains(says), "{ended:?}");
    }
    write("a: *idle, c: {<<: *idle, profiles: [p]}");
    assert!(succeeds(&dev, "up --prune --dry-run").await.contains("remove /shop/b"));
    assert_eq!(dev.marathon.get("/v2/groups").await, before);

    assert!(succeeds(&dev, "up").await.contains("/shop/b is no longer in the files"));
    succeeds(&dev, "up --prune").await;
    assert_eq!(app_ids(&dev).await, ["/shop/a", "/shop/c", "/shop/other"]);
    write("not: [valid");
    succeeds(&dev, "down --project-name shop").await;
    assert_eq!(app_ids(&dev).await, ["/shop/other"]);
    dev.stop().await;
}

#[tokio::test]
async fn options_and_labels_that_agents_would_refuse_are_named_before_a_launch() {
    let dev = Dev::start(&["--agents", "1"]).await;
    let file = "services: {web: {image: busybox, user: nobody, cgroup_parent: slice}}";
    dev.home.write("compose.yaml", file);
    let warning =
        "parameters): agents without Docker can't run its tasks because of 'cgroup-parent'\n";
    let config = Process::run(&dev.home, &["compose", "-p", "shop", "--strict", "config"]).await;
    assert_eq!(config.code, Some(0), "{config:?}");
    for printed in [config.stderr, succeeds(&dev, "-p shop up --dry-run").await] {
        assert_eq!(printed.matches(warning).count(), 1, "{printed}");
    }
    let app = json!({"id": "/a", "cmd": "true", "instances": 0, "labels": {"MEROS_GLOBL": "true"}});
    dev.home.write("app.json", app.to_string());
    let printed = dev.verb(&["app", "deploy", "app.json"]).await.stderr;
    assert!(
        printed.contains("'MEROS_GLOBL' has no effect; did you mean 'MEROS_GLOBAL'?"),
        "{printed}"
    );
    dev.stop().await;
}
