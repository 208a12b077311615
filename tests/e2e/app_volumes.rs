//! Apps, pods, jobs and Compose with volumes of the cluster. Their images need what [`crate::compose`] needs.

use meros_test_kit::until;
use rustix::process::Signal;
use serde_json::{Value, json};

use crate::app_docker::with_docker;
use crate::app_waiting::check;
use crate::cluster::{AWAY, Dev, Roles, registered};
use crate::compose::home_with_busybox;
use crate::http::{Api, list, text};
use crate::marathon::{deploy, deployed, running};
use crate::process::{Ended, Process};

const COUNT_STARTS: &str = "printf x >> /data/starts; exec sleep 600";
/// The default port of the batch framework may be another cluster's.
const NO_BATCH: (&str, &str) = ("MEROS_BATCH", "127.0.0.1:0");

/// Waits until `cat` prints `expected`.
async fn prints(expected: &str, cat: impl AsyncFn() -> Ended) {
    until(&format!("{expected:?} in the volume"), async || {
        let ended = cat().await;
        if ended.stdout == expected { Ok(()) } else { Err(format!("{ended:?}")) }
    })
    .await;
}

/// For a line that ends with a task's command, which [`Dev::verb`] would add its options to.
async fn with_command(dev: &Dev, line: &str, last: &[&str]) -> Ended {
    let (master, marathon) = (dev.master.address.to_string(), dev.marathon.address.to_string());
    let variables = [("MEROS_MASTER", &*master), ("MEROS_MARATHON", &*marathon), NO_BATCH];
    let words = Vec::from_iter(line.split(' ').chain(last.iter().copied()));
    Process::start_with(&dev.home, &words, &variables).ended().await
}

async fn has_starts(dev: &Dev, app: &str, expected: &str) {
    prints(expected, async || with_command(dev, "exec", &[app, "cat", "/data/starts"]).await).await;
}

async fn volume_names(master: &Api) -> Value {
    list(&master.get("/objects/volumes").await).iter().map(|it| it["name"].clone()).collect()
}

#[tokio::test]
async fn data_outlasts_its_task_and_its_app_and_is_waited_for() {
    let Some(home) = home_with_busybox() else { return };
    let mut roles = Roles::with_master(home, &[]).await;
    let flags = ["--anonymous-exec"];
    roles.agents = vec![roles.agent(1, &flags).await, roles.agent(2, &flags).await];
    registered(&roles.master.api, 2).await;
    let marathon = roles.marathon().await;
    let (master, address) = (roles.master.address(), marathon.address());
    let variables = [("MEROS_MASTER", &*master), ("MEROS_MARATHON", &*address), NO_BATCH];
    let meros = async |line: &str, last: &[&str]| {
        let words = Vec::from_iter(line.split(' ').chain(last.iter().copied()));
        Process::start_with(&roles.home, &words, &variables).ended().await
    };
    let create = async || {
        let line = "app run -d --name db --network host --stop-grace-period 0s -v data:/data busybox sh -c";
        check(&meros(line, &[COUNT_STARTS]).await, 0, &[]);
    };
    let cat = async || meros("exec db cat /data/starts", &[]).await;

    create().await;
    prints("x", cat).await;
    let first = running(&marathon.api, "db", 1).await.remove(0);
    marathon.api.delete(&format!("/v2/apps/db/tasks/{}", text(&first["id"]))).await.expect(200);
    prints("xx", cat).await;
    deployed(&marathon.api, &marathon.api.delete("/v2/apps/db?force=true").await).await;

    let (host, at) = (text(&first["host"]), usize::from(first["host"] == "127.0.0.2"));
    let mut away = roles.agents.remove(at);
    away.process.signal(Signal::KILL);
    away.process.ended().await;
    registered(&roles.master.api, 1).await;
    create().await;
    until("the reason", async || {
        let why = meros("why db", &[]).await.stdout;
        let parts = [&*format!("it needs the volume data on {host}"), "1 without its volume"];
        if parts.iter().all(|it| why.contains(it)) { Ok(()) } else { Err(why) }
    })
    .await;
    let back = roles.agent(at + 1, &flags).await;
    roles.agents.push(back);
    prints("xxx", cat).await;
    check(&meros("app update db --env A=1 --update-monitor 1ms", &[]).await, 0, &[]);
    prints("xxxx", cat).await;

    check(&meros("agent remove --yes", &[host]).await, 0, &[]);
    roles.agents.pop().expect("it was back").process.ended().await;
    let removal = "volume remove --namespace default data";
    until("the way to give the data up", async || {
        let why = meros("why db", &[]).await.stdout;
        if why.contains(removal) { Ok(()) } else { Err(why) }
    })
    .await;
    check(&meros(removal, &[]).await, 0, &[]);
    let acceptance = until("the way to start empty", async || {
        let why = meros("why db", &[]).await.stdout;
        let command = why.split('`').find_map(|it| it.strip_prefix("meros volume accept "));
        command.map(|rest| format!("volume accept {rest}")).ok_or(why.clone())
    })
    .await;
    check(&meros(&acceptance, &[]).await, 0, &["which is empty"]);
    prints("x", cat).await;

    marathon.stop().await;
    roles.stop_allowing(AWAY).await;
}

const PROJECT: &str = "
name: NAME
x-common: &common
  {image: busybox, network_mode: host, stop_grace_period: 0s, command: [sh, -c, 'SCRIPT'], restart: always}
services:
  writer: {<<: *common, volumes: ['data:/data']}
  reader: {<<: *common, volumes: ['data:/data:ro'], command: sleep 600}
  members: {<<: *common, volumes: ['own:/data'], x-meros-ordered: true, scale: 2}
volumes: {data: , own: }
";

/// Leaves the project running, with two starts in the volume `NAME_data`.
async fn start_project_twice(dev: &Dev, name: &str) {
    dev.home.write("compose.yaml", PROJECT.replace("NAME", name).replace("SCRIPT", COUNT_STARTS));
    let compose = async |verb| dev.verb(&["compose", verb, "--monitor", "0s"]).await;
    let reader = format!("{name}/reader");
    check(&compose("up").await, 0, &[]);
    has_starts(dev, &reader, "x").await;
    check(&compose("up").await, 0, &["no differences"]);
    let write = with_command(dev, "exec", &[&reader, "sh", "-c", ": > /data/starts"]).await;
    assert!(write.stderr.contains("Read-only"), "{write:?}");

    check(&compose("down").await, 0, &[]);
    check(&compose("up").await, 0, &[]);
    has_starts(dev, &reader, "xx").await;
    for member in running(&dev.marathon, &format!("{name}/members"), 2).await {
        has_starts(dev, text(&member["id"]), "xx").await;
    }
    let names = ["data", "own-0", "own-1"].map(|it| format!("{name}_{it}"));
    assert_eq!(volume_names(&dev.master).await, json!(names));
}

async fn remove_project(dev: &Dev) {
    check(&dev.verb(&["compose", "down", "--volumes"]).await, 0, &["remove volume"]);
    assert_eq!(volume_names(&dev.master).await, json!([]));
    crate::cluster_volumes::empty_trash(&dev.master).await;
}

#[tokio::test]
async fn services_a_job_and_a_pod_share_a_volume_without_docker() {
    let Some(home) = home_with_busybox() else { return };
    let mut dev = Dev::start_in(home, &["--agents", "2", "--batch-port", "0"]).await;
    let batch = dev.process.says("batch     ").await;
    start_project_twice(&dev, "shop").await;

    let master = dev.master.address.to_string();
    let line = format!(
        "job --master {master} --batch {batch} run --image busybox -v shop_data:/d -- cat /d/starts"
    );
    let job = Process::run(&dev.home, &Vec::from_iter(line.split(' '))).await;
    assert_eq!((job.code, job.stdout.trim()), (Some(0), "xx"), "{job:?}");

    let pod = json!({
        "id": "/pod",
        "volumes": [{"name": "v", "external": {"name": "shop_data", "provider": "meros"}}],
        "containers": [{
            "name": "a", "resources": {"cpus": 0.1, "mem": 32},
            "image": {"kind": "DOCKER", "id": "busybox"},
            "exec": {"command": {"shell": COUNT_STARTS}},
            "volumeMounts": [{"name": "v", "mountPath": "/data"}],
        }],
    });
    let shown = dev.marathon.post("/v2/pods", &pod).await.expect(201);
    assert_eq!(shown["volumes"][0]["external"]["name"], "shop_data");
    has_starts(&dev, "shop/reader", "xxx").await;
    check(&dev.verb(&["pods", "remove", "pod"]).await, 0, &["done"]);

    let container = json!({"docker": {"image": "busybox"}});
    let late = json!({
        "id": "late", "cmd": "exec sleep 600", "cpus": 0.1, "taskKillGracePeriodSeconds": 0, "container": container,
    });
    deploy(&dev.marathon, &late).await;
    check(&dev.verb(&["app", "update", "late", "-v", "shop_data:/data"]).await, 0, &[]);
    has_starts(&dev, "late", "xxx").await;
    check(&dev.verb(&["app", "remove", "late"]).await, 0, &[]);
    remove_project(&dev).await;
    dev.stop().await;
}

#[tokio::test]
async fn services_share_a_volume_with_docker_whose_own_volumes_keep_their_data() {
    let Some(dev) = with_docker().await else { return };
    // The daemon is shared with other tests.
    let name = format!("p{}-{}", std::process::id(), dev.master.address.port());
    start_project_twice(&dev, &name).await;
    remove_project(&dev).await;

    let mount = format!("{name}:/data");
    let docker = json!({"image": "busybox", "parameters": [{"key": "volume", "value": mount}]});
    let old = json!({
        "id": "old", "cmd": COUNT_STARTS, "cpus": 0.1, "taskKillGracePeriodSeconds": 0, "container": {"docker": docker},
    });
    let before = deploy(&dev.marathon, &old).await;
    has_starts(&dev, "old", "x").await;
    check(&dev.verb(&["app", "update", "old", "-v", &mount]).await, 0, &[]);
    assert_eq!(running(&dev.marathon, "old", 1).await[0]["id"], before[0]["id"]);
    check(&dev.verb(&["app", "remove", "old"]).await, 0, &[]);

    let line = format!(
        "app run -d --name new --network host --stop-grace-period 0s -v {mount} busybox sh -c"
    );
    check(&with_command(&dev, &line, &[COUNT_STARTS]).await, 0, &[]);
    has_starts(&dev, "new", "xx").await;
    assert_eq!(volume_names(&dev.master).await, json!([name]));
    check(&dev.verb(&["app", "remove", "new"]).await, 0, &[]);
    check(&dev.verb(&["volume", "remove", "--purge", &name]).await, 0, &[]);
    dev.stop().await;
}

#[tokio::test]
async fn a_project_keeps_dockers_volume_while_it_runs_and_the_data_afterwards() {
    let Some(dev) = with_docker().await else { return };
    let name = format!("q{}-{}", std::process::id(), dev.master.address.port());
    let write = |volume: Value| {
        let db = json!({
            "image": "busybox", "network_mode": "host", "stop_grace_period": "0s", "restart": "always",
            "command": ["sh", "-c", COUNT_STARTS], "volumes": ["data:/data"],
        });
        dev.home.write(
            "compose.yaml",
            json!({"name": "old", "services": {"db": db}, "volumes": {"data": volume}}),
        );
    };
    let compose = async |verb| dev.verb(&["compose", verb, "--monitor", "0s"]).await;
    // This gives the service the option that release 0.2.0 gave it for any named volume.
    write(json!({"external": true, "name": format!("{name}_data")}));
    check(&compose("up").await, 0, &[]);
    has_starts(&dev, "old/db", "x").await;

    write(json!({"name": format!("{name}_data")}));
    check(&compose("up").await, 0, &["no differences"]);
    assert_eq!(volume_names(&dev.master).await, json!([]));

    check(&compose("down").await, 0, &[]);
    check(&compose("up").await, 0, &[]);
    has_starts(&dev, "old/db", "xx").await;
    assert_eq!(volume_names(&dev.master).await, json!([format!("{name}_data")]));
    remove_project(&dev).await;
    dev.stop().await;
}
