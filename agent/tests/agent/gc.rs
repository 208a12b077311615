//! Sandboxes that nobody needs any more, and those that hold too much.

use std::path::PathBuf;
use std::time::Duration;

use meros_agent::config::{Config, GcSettings, QuotaSettings};
use meros_proto::resources::{ReservationFormat, Resources, Role};
use meros_proto::v1;
use meros_proto::v1::TaskState;
use meros_proto::v1::task_status::Reason;
use meros_test_kit::until_true;

use crate::host::{Host, config, shell};
use crate::master::Master;

#[tokio::test]
async fn a_sandbox_goes_when_its_time_is_up_and_never_before_its_task() {
    let work_dir = tempfile::tempdir().expect("a temporary directory");
    let mut master = Master::start().await;
    let interval = Duration::from_millis(20);
    let gc = GcSettings { delay: Duration::ZERO, interval, ..GcSettings::default() };
    let host = Host::start(Config { gc, ..config(&work_dir, master.address) }).await;
    master.admit().await;
    host.until_registered(true).await;
    for (task, command) in [("long", "sleep 1000"), ("short", "true")] {
        master.run(shell(task, command)).await;
        master.until(TaskState::TaskRunning).await;
    }
    assert_eq!(master.end_of("short").await.state(), TaskState::TaskFinished);
    let state = host.get("/state").await.json();
    let directory = state["frameworks"][0]["executors"][0]["directory"].as_str().map(PathBuf::from);
    let directory = directory.expect("the task that runs has one");
    let executors = directory.ancestors().nth(3).expect("it lies deeper");
    until_true("the removal of its sandbox", async || !executors.join("short").exists()).await;
    assert!(directory.join("stdout").exists());
    host.leave(&mut master).await;
}

#[tokio::test]
async fn who_takes_up_more_disk_than_it_asked_for_is_ended() {
    let work_dir = tempfile::tempdir().expect("a temporary directory");
    let mut master = Master::start().await;
    let quota = QuotaSettings { enforced: true, interval: Duration::from_millis(20) };
    let host = Host::start(Config { quota, ..config(&work_dir, master.address) }).await;
    master.admit().await;
    let fills = |task: &str, megabytes: u32, disk: &str| {
        let command = format!("head -c {megabytes}000000 /dev/zero > filled; exec sleep 1000");
        let resources = Resources::parse(disk, &Role::star()).expect("resources");
        let resources = resources.to_protos(ReservationFormat::Legacy);
        v1::TaskInfo { resources, ..shell(task, &command) }
    };
    master.run(fills("modest", 3, "disk:8")).await;
    master.run(fills("unlimited", 12, "cpus:0.1")).await;
    master.run(fills("greedy", 12, "disk:8")).await;
    let end = master.end_of("greedy").await;
    assert_eq!(
        (end.state(), end.reason()),
        (TaskState::TaskFailed, Reason::ContainerLimitationDisk)
    );
    assert_eq!(end.message(), "Disk usage exceeds quota (8MB)");
    tokio::time::sleep(Duration::from_millis(100)).await;
    let state = host.get("/state").await.json();
    let running = state["frameworks"][0]["executors"].as_array().map(Vec::len);
    assert_eq!(running, Some(2), "{state}");
    host.leave(&mut master).await;
}
