//! Benchmark of tasks with an image, namespaces and cgroups, compared with the kernel alone, runc and Docker.
//!
//! Times end when the agent has removed the last container's files.
//!
//! In a profile, master, framework and agent take 17 % of the cores. Most of the rest is the kernel's, in many small
//! parts: loading the seccomp filter takes 3 %, and removing a container's directories 6 %.

use std::path::Path;
use std::time::{Duration, Instant};

use meros_proto::v1::TaskState;
use serde_json::{Value, json};

use crate::client::{Scheduler, Shape, Workload};
use crate::cluster::{Cluster, Place};
use crate::limits::{containers, posix_spawn};
use crate::machine;
use crate::report::{Figure, Must, Report};

const TASKS: u32 = 1_000;
/// The machine on which a thousand tasks may take four seconds started `/bin/true` so often a second.
const REFERENCE_SPAWNS: f64 = 3_353.0;

pub(crate) async fn run(runs: u32, place: &Place, report: &mut Report) -> anyhow::Result<()> {
    let folder = place.folder()?;
    let images = folder.path();
    containers::prepare(images)?;
    let [
        mut rates,
        mut bridged,
        mut bare,
        mut runc,
        mut docker,
        mut cycles,
        mut allowed,
        mut memory,
    ] = [const { Vec::new() }; 8];
    for _ in 0..runs {
        bare.push(containers::bare(images, place.folder()?.path(), TASKS)?);
        rates.push(short_tasks(start(place, images, json!([])).await?).await?);
        allowed.push(
            4.0 * REFERENCE_SPAWNS / posix_spawn::per_second("/bin/true", Duration::from_secs(1))?,
        );
        let (seconds, kilobytes) = long_tasks(start(place, images, json!([])).await?).await?;
        cycles.push(seconds);
        memory.push(kilobytes);
        runc.push(containers::runc(images)?);
        docker.extend(
            std::env::var_os("MEROS_TEST_DOCKER")
                .map(|it| containers::docker(it.as_ref()))
                .transpose()?,
        );
    }
    // Last, since the kernel removes network namespaces in the background.
    bridged
        .push(short_tasks(start(place, images, json!([{"name": "mesos-bridge"}])).await?).await?);
    for (name, limit, must) in [
        ("tasks_per_s", bare, Must::RatioAtLeast(0.6)),
        ("against_runc", runc, Must::RatioAtLeast(5.0)),
        ("against_docker", docker, Must::Nothing),
    ] {
        report.add(Figure { name, unit: "1/s", runs: rates.clone(), limit, must });
    }
    report.add(Figure::alone("bridged_per_s", "1/s", bridged));
    report.add(Figure {
        name: "start_and_stop_1000",
        unit: "s",
        runs: cycles,
        limit: allowed,
        must: Must::RatioAtMost(1.0),
    });
    report.add(Figure {
        must: Must::AtMost(100.0),
        ..Figure::alone("memory_per_task", "KB", memory)
    });
    report.note("limit: cgroups, namespaces and mounts by a C program, without seccomp and sandbox; 4 s scaled by posix_spawn");
    Ok(())
}

/// One task has run, so the image is in the store.
async fn start(
    place: &Place,
    images: &Path,
    networks: Value,
) -> anyhow::Result<(Cluster, Scheduler)> {
    let container = json!({"type": "MESOS", "network_infos": networks, "mesos": {"image": {"type": "DOCKER", "docker": {"name": "busybox"}}}});
    let flags = [
        "--resources=cpus:20;mem:2000",
        &format!("--docker-registry={}", images.display()),
        &format!("--default-container-info={container}"),
    ];
    let cluster = place.with_agent(&flags).await?;
    let mut scheduler = Scheduler::subscribe(cluster.address, "images", 4).await?;
    scheduler.run(&workload(1, &["true"], TaskState::TaskFinished)).await?;
    Ok((cluster, scheduler))
}

fn workload(tasks: u32, arguments: &'static [&'static str], until: TaskState) -> Workload {
    let shape = Shape {
        cpus: 0.01,
        mem: 1.0,
        program: "/bin/busybox",
        arguments,
        labels: 0,
        has_secret: false,
        network: None,
    };
    Workload {
        tasks: tasks as usize,
        shape,
        per_accept: tasks as usize,
        at_once: tasks as usize,
        until,
    }
}

async fn short_tasks((cluster, mut scheduler): (Cluster, Scheduler)) -> anyhow::Result<f64> {
    let outcome = scheduler.run(&workload(TASKS, &["true"], TaskState::TaskFinished)).await?;
    Ok(f64::from(TASKS) / seconds_until_removed(&cluster, outcome.began).await?)
}

/// Returns the seconds to start and stop them, and the kilobytes that agent and launcher need for each.
async fn long_tasks(
    (mut cluster, mut scheduler): (Cluster, Scheduler),
) -> anyhow::Result<(f64, f64)> {
    let pids = [cluster.agents()?.pid(), cluster.agents()?.launcher()?];
    let memory = || pids.into_iter().map(machine::private_bytes).sum::<anyhow::Result<u64>>();
    let before = memory()?;
    let outcome =
        scheduler.run(&workload(TASKS, &["sleep", "600"], TaskState::TaskRunning)).await?;
    let grown = memory()?.saturating_sub(before);
    // The master ends the tasks of a framework that disconnects.
    drop(scheduler);
    Ok((
        seconds_until_removed(&cluster, outcome.began).await?,
        grown as f64 / 1024.0 / f64::from(TASKS),
    ))
}

async fn seconds_until_removed(cluster: &Cluster, began: Instant) -> anyhow::Result<f64> {
    while cluster.dir.path().join("agent/provisions").read_dir()?.next().is_some() {
        anyhow::ensure!(began.elapsed() < Duration::from_secs(300), "containers are left");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    Ok(began.elapsed().as_secs_f64())
}
