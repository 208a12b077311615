//! Ordered apps: their names, volumes and hooks, and the example with etcd.

use std::path::Path;

use hickory_proto::rr::RecordType;
use meros_test_kit::until;
use serde_json::{Value, json};

use crate::clients::resolves_to;
use crate::containers::prints;
use crate::http::{list, text};
use crate::lan::{Lan, Plan, shell};
use crate::marathon::deployed;
use crate::members;

const ETCD: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/examples/etcd.yaml");
/// Notes each write that etcd has acknowledged.
const WRITER: &str = "export ETCDCTL_ENDPOINTS=http://etcd-0:2379,http://etcd-1:2379,http://etcd-2:2379; \
    while [ ! -e /tmp/stop ]; do n=$((n + 1)); \
    etcdctl --command-timeout 2s put key$n $n && echo key$n >> /tmp/written; sleep 0.2; done; \
    touch /tmp/stopped; exec sleep 1000";

/// Waits for a running task of this number that `is_meant`.
async fn task(lan: &Lan, app: &str, number: u32, is_meant: impl Fn(&Value) -> bool) -> Value {
    until(&format!("a task of {app}/{number}"), async || {
        let shown = lan.marathon.api.get(&format!("/v2/apps{app}?embed=numbers")).await;
        let mut running =
            list(&shown["app"]["tasks"]).iter().filter(|it| it["state"] == "TASK_RUNNING");
        running
            .find(|it| it["number"] == number && is_meant(it))
            .cloned()
            .ok_or(shown["app"]["tasks"].clone())
    })
    .await
}

fn is_healthy(task: &Value) -> bool {
    task["healthCheckResults"][0]["alive"] == true
}

async fn says(lan: &Lan, command: &str, part: &str) {
    until(&format!("{part} from {command}"), async || {
        let output = lan.cli(command).await;
        if output.contains(part) { Ok(()) } else { Err(output) }
    })
    .await;
}

async fn succeeds(lan: &Lan, command: &str) {
    let output = lan.cli(&format!("{command} 2>&1 && echo succeeded")).await;
    assert!(output.ends_with("succeeded"), "{command}: {output}");
}

#[tokio::test]
async fn each_number_has_a_name_before_it_is_healthy_and_the_next_one_waits_for_that() {
    let Some(lan) = Lan::start(Plan { agents: 2, ..Plan::default() }).await else { return };
    let (marathon, host) = (&lan.marathon.api, &lan.hosts[0]);
    let name = |first: &str| format!("{first}.shop.marathon.meros.internal.");
    let app = json!({
        "id": "/shop/db", "ordered": true, "instances": 2, "cpus": 0.1, "mem": 32, "cmd": "exec sleep 1000",
        "constraints": [["hostname", "UNIQUE"]],
        "healthChecks": [{
            "protocol": "COMMAND", "intervalSeconds": 1, "delaySeconds": 0, "maxConsecutiveFailures": 0,
            "command": {"value": format!("test -e {}/$MARATHON_INSTANCE_NAME", lan.home.path().display())},
        }],
    });
    let created = marathon.post("/v2/apps", &app).await;
    let mut hosts = Vec::new();
    for number in 0..2 {
        hosts.push(text(&task(&lan, "/shop/db", number, |_| true).await["host"]).to_owned());
        let (healthy, own) = hosts.split_at(hosts.len() - 1);
        resolves_to(host, &name(&format!("db-{number}")), RecordType::A, own).await;
        resolves_to(host, &name("tasks.db"), RecordType::A, &hosts).await;
        resolves_to(host, &name("db"), RecordType::A, healthy).await;
        lan.home.write(&format!("db-{number}"), "");
    }
    deployed(marathon, &created).await;
    resolves_to(host, &name("db"), RecordType::A, &hosts).await;
    lan.stop(&[]).await;
}

#[tokio::test]
async fn a_number_gets_its_volume_back_and_leaves_only_when_its_hook_succeeds() {
    let Some(lan) = Lan::start(Plan { agents: 2, ..Plan::default() }).await else { return };
    let hook = "echo $MARATHON_STOP_REASON >> /data/log; test -e /tmp/may-leave";
    let volumes = json!([
        {"containerPath": "data", "mode": "RW", "persistent": {"size": 10}},
        {"containerPath": "/data", "mode": "RW", "hostPath": "data"},
    ]);
    let app = json!({
        "id": "/shop/db", "role": "shop", "ordered": {"beforeStop": {"cmd": hook}}, "instances": 2,
        "cpus": 0.1, "mem": 32, "taskKillGracePeriodSeconds": 0, "networks": [{"mode": "container/bridge"}],
        "cmd": "hostname >> /data/log; exec sleep 1000",
        "container": {"type": "DOCKER", "docker": {"image": "busybox"}, "volumes": volumes},
    });
    deployed(&lan.marathon.api, &lan.marathon.api.post("/v2/apps", &app).await).await;
    let id = async |number, other_than: &str| {
        text(&task(&lan, "/shop/db", number, |it| it["id"] != other_than).await["id"]).to_owned()
    };
    let (zero, one) = (id(0, "").await, id(1, "").await);
    prints(&lan, &zero, "cat /data/log", "db-0").await;
    prints(&lan, &one, "cat /data/log", "db-1").await;
    says(&lan, "app show shop/db", &format!(" 1 {one} TASK_RUNNING")).await;
    says(&lan, "app tasks shop/db", "NUMBER").await;

    succeeds(&lan, "app scale shop/db=1 --no-wait").await;
    says(&lan, "app show shop/db", "beforeStop has failed in db-1").await;
    prints(&lan, &one, "touch /tmp/may-leave; uniq /data/log", "db-1 scale-down").await;
    until("the end of the scale-down", async || {
        match lan.marathon.api.get("/v2/deployments").await {
            all if all == json!([]) => Ok(()),
            all => Err(all),
        }
    })
    .await;
    succeeds(&lan, "app scale shop/db=2 --monitor 0s").await;
    let one = id(1, &one).await;
    prints(&lan, &one, "uniq /data/log", "db-1 scale-down db-1").await;

    succeeds(&lan, "app update shop/db --env NEW=1 --partition 1 --monitor 0s").await;
    let one = id(1, &one).await;
    prints(&lan, &one, "tail -n 2 /data/log; echo $NEW", "update db-1 1").await;
    assert_eq!(id(0, "").await, zero);
    says(&lan, "why shop/db", "2 of 2 instances are up").await;
    succeeds(&lan, "app update shop/db --partition 0 --monitor 0s").await;
    prints(&lan, &id(0, &zero).await, "cat /data/log", "db-0 update db-0").await;

    assert!(lan.cli("app replace shop/db/1").await.contains("nothing was changed"));
    succeeds(&lan, "app replace shop/db/1 --yes").await;
    prints(&lan, &id(1, &one).await, "cat /data/log", "db-1").await;
    lan.stop(&members::WARNINGS).await;
}

#[tokio::test]
async fn etcd_loses_no_acknowledged_write_while_its_members_are_killed_and_updated() {
    const APP: &str = "/etcd/etcd";
    let Some(images) = std::env::var_os("MEROS_TEST_IMAGES") else {
        return eprintln!("skipped: needs MEROS_TEST_IMAGES");
    };
    let Some(lan) = members::start(Plan { agents: 2, ..Plan::default() }, &[]).await else {
        return;
    };
    std::os::unix::fs::symlink(Path::new(&images).join("etcd.tar"), lan.home.join("etcd.tar"))
        .unwrap();
    let up = async |snapshot_count: u32| {
        let variables = format!("ETCD_IMAGE=etcd\nETCD_SNAPSHOT_COUNT={snapshot_count}\n");
        let variables = lan.home.write("variables", variables);
        succeeds(&lan, &format!("compose -f {ETCD} --env-file {variables} up --no-wait")).await;
    };
    let successor = async |number: u32, before: &Value| {
        task(&lan, APP, number, |it| is_healthy(it) && it["id"] != before["id"]).await
    };
    let writes_go_on = async || {
        let count = async || lan.cli("exec writer -- wc -l /tmp/written").await;
        let before = count().await;
        until("another write", async || match count().await {
            now if now != before && now.starts_with(char::is_numeric) => Ok(()),
            now => Err(now),
        })
        .await;
    };

    up(100_000).await;
    let mut all = Vec::new();
    for number in 0..3 {
        all.push(successor(number, &Value::Null).await);
    }
    let writer = "app run --name writer --network etcd_default --stop-grace-period 0s --monitor 0s";
    succeeds(&lan, &format!("{writer} etcd sh -c '{WRITER}'")).await;
    writes_go_on().await;

    // Without their volumes, the members would begin a new cluster.
    for member in &all {
        let usage = members::usage(&lan, &json!({"task": member["id"]})).await;
        shell(&format!("kill -KILL {}", usage["status"]["executor_pid"]));
    }
    for (number, member) in (0..).zip(&mut all) {
        *member = successor(number, member).await;
    }
    writes_go_on().await;

    up(50_000).await;
    for number in [2, 1, 0] {
        let member = &mut all[number as usize];
        *member = successor(number, member).await;
    }
    assert!(all.is_sorted_by(|a, b| text(&a["startedAt"]) > text(&b["startedAt"])), "{all:?}");
    writes_go_on().await;

    prints(&lan, "writer", "touch /tmp/stop; ls /tmp/stopped", "/tmp/stopped").await;
    for number in 0..3 {
        let own = format!(
            "etcdctl --endpoints http://etcd-{number}:2379 get key --prefix --keys-only --consistency s"
        );
        let lost = format!(
            "{own} | grep key > /tmp/kept && echo lost: $(grep -vxFf /tmp/kept /tmp/written)"
        );
        prints(&lan, "writer", &lost, "lost:").await;
    }
    members::stop(lan, &[]).await;
}
