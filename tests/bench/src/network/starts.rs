//! The rate at which one agent runs short containers in a network, and on its bridge.
//!
//! Unlike a start on the bridge, one in a network waits for the leader and for an `nft` process, which simultaneous
//! starts share.

use std::time::Duration;

use meros_proto::v1::TaskState;

use super::lab::{Lab, Tunnel};
use crate::client::{Scheduler, Shape, Workload};
use crate::cluster::Place;
use crate::report::{Figure, Must, Report};

const TASKS: u32 = 300;
const AT_ONCE: usize = 100;
const RUNS: usize = 3;
/// The kernel removes network namespaces in the background.
const PAUSE: Duration = Duration::from_secs(3);

pub(super) async fn run(place: &Place, report: &mut Report) -> anyhow::Result<()> {
    let lab = Lab::start(place, Tunnel::WireGuard, 1).await?;
    let mut scheduler = Scheduler::subscribe(lab.cluster().address, "starts", 4).await?;
    let (networks, mut rates) = (["default", "mesos-bridge"], [Vec::new(), Vec::new()]);
    for network in networks {
        scheduler.run(&workload(1, network)).await?;
    }
    for side in (0..RUNS).flat_map(|run| [run % 2, 1 - run % 2]) {
        tokio::time::sleep(PAUSE).await;
        let outcome = scheduler.run(&workload(TASKS, networks[side])).await?;
        rates[side].push(f64::from(TASKS) / (outcome.ended - outcome.began).as_secs_f64());
    }
    let ([runs, limit], must) = (rates, Must::RatioAtLeast(0.8));
    report.add(Figure { name: "starts_against_the_bridge", unit: "1/s", runs, limit, must });
    Ok(())
}

fn workload(tasks: u32, network: &'static str) -> Workload {
    let shape = Shape {
        cpus: 0.01,
        mem: 1.0,
        program: "/bin/true",
        arguments: &[],
        labels: 0,
        has_secret: false,
        network: Some(network),
    };
    let (tasks, until) = (tasks as usize, TaskState::TaskFinished);
    Workload { tasks, shape, per_accept: AT_ONCE, at_once: AT_ONCE, until }
}
