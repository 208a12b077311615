//! What real agents measure.

use meros_link::usage::TaskUsage;
use meros_test_kit::until;
use serde_json::{Value, json};

use super::{Watcher, recorded, start, values};
use crate::cluster::Roles;
use crate::http::{list, text};
use crate::marathon::{deploy, deployed, sleeper};
use crate::scheduler::{Scheduler, user};

/// Keeps 8 MiB, and computes in children that end.
const BUSY: &str =
    "kept=$(yes | head -c 8388608); while :; do yes | head -c 3000000 >/dev/null; done";
/// `top` then has nothing but the leader's samples.
const NO_STATISTICS: [&str; 2] =
    ["--firewall-rules", r#"{"disabled_endpoints":{"paths":["/monitor/statistics"]}}"#];

fn is_busy(task: &TaskUsage) -> bool {
    (0.01..3.0).contains(&task.cpus()) && (8 << 20..64 << 20).contains(&task.memory_bytes)
}

fn is_idle(task: &TaskUsage) -> bool {
    task.cpus == Some(0.0) && (1..8 << 20).contains(&task.memory_bytes)
}

async fn watch(roles: &Roles, app: &str) -> Watcher {
    Watcher::open(&roles.master.api, "", "default", app).await.expect("anybody may")
}

async fn top(roles: &Roles, line: &str) -> Value {
    until("top without a warning", async || {
        let ended = roles.run("127.0.0.1:1", line).ended().await;
        let rows = serde_json::from_str::<Value>(&ended.stdout).ok();
        rows.filter(|_| ended.stderr.is_empty()).ok_or(ended.stderr)
    })
    .await
}

#[tokio::test]
async fn apps_and_pods_are_measured_with_and_without_cgroups() {
    for more in [&[][..], &["--no-cgroups"]] {
        let (roles, marathon) = start(&[&NO_STATISTICS, more].concat()).await;
        let container = |name, shell| json!({"name": name, "exec": {"command": {"shell": shell}}, "resources": {"cpus": 1, "mem": 128}});
        let containers = [container("busy", BUSY), container("idle", "exec sleep 1000")];
        let pod = json!({"id": "/a/pod", "containers": containers, "executorResources": {"cpus": 0.1, "mem": 32}});
        deployed(&marathon.api, &marathon.api.post("/v2/pods", &pod).await).await;
        let tasks = deploy(&marathon.api, &sleeper("/idle", 1)).await;

        let mut watcher = watch(&roles, "/idle").await;
        let idle = watcher.until("an idle task", |it| it.tasks.iter().any(is_idle)).await;
        assert_eq!((&*idle.tasks[0].task_id, idle.requests), (text(&tasks[0]["id"]), None));
        let mut watcher = watch(&roles, "/a/pod").await;
        watcher
            .until("both", |it| matches!(&it.tasks[..], [a, b] if is_busy(a) && is_idle(b)))
            .await;

        let rows = top(&roles, "top --sort mem --json").await;
        let allocated = |it: &Value| json!([it["cpus_allocated"], it["mem_allocated"]]);
        assert_eq!(
            Value::from_iter(list(&rows).iter().map(allocated)),
            json!([[2.1, 288.0], [0.1, 32.0]])
        );
        assert!(rows[0]["mem"].as_f64() > Some(8.0), "{rows}");
        assert_eq!(top(&roles, "top --agents --json").await[0]["mem_allocated"], 320.0);

        let pod = recorded(&roles.master.api, "app=a/pod", "cpus", 0.0).await;
        assert!(values(&pod, "instances").iter().all(|it| *it <= 1.0), "{pod}");
        let agent = format!("agent={}&range=24h", text(&tasks[0]["slaveId"]));
        recorded(&roles.master.api, &agent, "host_cpus", 0.0).await;
        marathon.stop().await;
        roles.stop().await;
    }
}

#[tokio::test]
async fn a_container_of_docker_is_measured_without_its_inactive_cache() {
    let socket = std::env::var("MEROS_TEST_DOCKER").unwrap_or_default();
    if socket.is_empty() {
        return eprintln!("skipped: MEROS_TEST_DOCKER names no daemon's socket");
    }
    let (roles, marathon) =
        start(&["--containerizers", "docker,mesos", "--docker-socket", &socket]).await;
    let mut app = sleeper("/box", 1);
    app["container"] = json!({"type": "DOCKER", "docker": {"image": "busybox"}});
    app["cmd"] = format!("head -c 70000000 /dev/zero >/file; {BUSY}").into();
    (app["cpus"], app["mem"], app["taskKillGracePeriodSeconds"]) = (1.into(), 256.into(), 0.into());
    deploy(&marathon.api, &app).await;
    until("the memory that it takes after writing", async || {
        let all = roles.agents[0].api.get("/monitor/statistics").await;
        if all[0]["statistics"]["mem_rss_bytes"].as_u64() > Some(8 << 20) {
            Ok(())
        } else {
            Err(all)
        }
    })
    .await;
    watch(&roles, "/box").await.until("a busy task", |it| it.tasks.iter().any(is_busy)).await;
    marathon.stop().await;
    roles.stop().await;
}

#[tokio::test]
async fn the_tasks_of_a_custom_executor_share_what_it_uses() {
    let (roles, marathon) = start(&[]).await;
    marathon.stop().await;
    let info = json!({"user": user(), "name": "foreign"});
    let mut scheduler = Scheduler::subscribe(roles.master.api.address, info).await;
    let offer = scheduler.offer().await;
    crate::executors::launch(&scheduler, &offer, &["a", "b"]).await;
    let tasks = until("two samples", async || {
        let tasks = roles.master.api.get("/usage/tasks").await["tasks"].take();
        if list(&tasks).len() == 2 { Ok(tasks) } else { Err(tasks) }
    })
    .await;
    assert!(tasks[0]["mem"].as_f64() > Some(0.0) && tasks[0]["mem"] == tasks[1]["mem"], "{tasks}");
    assert_eq!(
        list(&tasks).iter().filter_map(|it| it["mem_allocated"].as_f64()).sum::<f64>(),
        96.0
    );
    recorded(&roles.master.api, "framework=foreign&app=b", "mem_allocated", 0.0).await;
    scheduler.accepted(json!({"type": "TEARDOWN"})).await;
    roles.stop().await;
}
