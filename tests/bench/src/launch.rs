//! Benchmark of launches: tasks of many frameworks until TASK_RUNNING is acknowledged, on simulated
//! agents with real connections.
//!
//! In a profile the master takes two thirds of the CPU time, most of it on its I/O threads. There, writes to sockets
//! are a quarter, the endpoint table is a tenth, and the rest is spread thinly. Another allocator and huge pages change
//! nothing that can be measured.

use std::time::{Duration, Instant};

use anyhow::Context;
use meros_proto::v1::TaskState;
use tokio::task::JoinSet;

use crate::client::{Endpoint, Outcome, Scheduler, Shape, Workload};
use crate::cluster::{Cluster, Place};
use crate::limits::exchanges;
use crate::machine;
use crate::report::{Figure, Must, Report};

/// The least share of the rate of bare exchanges that launches must reach.
const LIMIT_SHARE: f64 = 0.35;
/// The least share of their rate that they must reach with a secret for each task.
const SECRET_SHARE: f64 = 0.8;

/// The extent of the measurements.
#[derive(Debug, clap::Args)]
pub(crate) struct Flags {
    /// Simulated agents
    #[arg(long, default_value_t = 1_000, value_parser = clap::value_parser!(u32).range(1..=15_000))]
    agents: u32,
    /// Frameworks, each with an equal part of the tasks
    #[arg(long, default_value_t = 100, value_parser = clap::value_parser!(u32).range(1..=1_000))]
    frameworks: u32,
    /// Tasks in all
    #[arg(long, default_value_t = 100_000, value_parser = clap::value_parser!(u32).range(1..=1_000_000))]
    tasks: u32,
    /// Tasks that a framework launches on one offer
    #[arg(long, default_value_t = 10, value_parser = clap::value_parser!(u32).range(1..=10_000))]
    per_accept: u32,
    /// Give each task a secret, and compare with the rate without
    #[arg(long)]
    secret: bool,
    /// Runs, each with a fresh cluster
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u32).range(1..=100))]
    runs: u32,
}

/// The CPU time of each part.
#[derive(Debug, Clone, Copy)]
struct CpuTimes {
    master: Duration,
    agents: Duration,
    frameworks: Duration,
}

pub(crate) async fn run(flags: &Flags, place: &Place, report: &mut Report) -> anyhow::Result<()> {
    let (mut rates, mut limit, mut of_master) = (Vec::new(), Vec::new(), Vec::new());
    for _ in 0..flags.runs {
        limit.push(match flags.secret {
            true => once(flags, &shape(0), place, report).await?.0,
            false => exchanges::rate(flags.frameworks as usize, flags.tasks as usize).await?,
        });
        let shape = Shape { has_secret: flags.secret, ..shape(0) };
        let (rate, master) = once(flags, &shape, place, report).await?;
        rates.push(rate);
        of_master.push(master);
    }
    let must = Must::RatioAtLeast(if flags.secret { SECRET_SHARE } else { LIMIT_SHARE });
    report.add(Figure { name: "tasks_per_s", unit: "1/s", runs: rates, limit, must });
    report.note(match flags.secret {
        true => "limit: the same without a secret, before each run",
        false => "limit: an HTTP call and a gRPC message there and back for each task, with nothing behind them",
    });
    report.add(Figure::alone("master_us_per_task", "us", of_master));
    report.note(format!(
        "{} hollow agents, {} frameworks, {} tasks, {} an ACCEPT",
        flags.agents, flags.frameworks, flags.tasks, flags.per_accept
    ));
    Ok(())
}

/// The tasks a second in a new cluster, and the master's microseconds of CPU for each.
async fn once(
    flags: &Flags,
    shape: &Shape,
    place: &Place,
    report: &mut Report,
) -> anyhow::Result<(f64, f64)> {
    let cluster =
        place.with_hollow(flags.agents, &agent_resources(flags.agents, flags.tasks)).await?;
    shape.store_secret(cluster.address).await?;
    let before = CpuTimes::so_far(&cluster)?;
    let frameworks = Frameworks::subscribe(&cluster, flags.frameworks).await?;
    let (seconds, frameworks) =
        frameworks.launch(flags.tasks, flags.per_accept as usize, shape).await?;
    let spent = CpuTimes::so_far(&cluster)?.since(before);
    let per_task = |time: Duration| time.as_secs_f64() * 1e6 / f64::from(flags.tasks);
    report.note(format!(
        "CPU a task{}: master {:.0} us, hollow agents {:.0} us, frameworks {:.0} us",
        if shape.has_secret { " with a secret" } else { "" },
        per_task(spent.master),
        per_task(spent.agents),
        per_task(spent.frameworks),
    ));
    // The frameworks last: the master ends the tasks of frameworks that disconnect.
    drop(cluster);
    drop(frameworks);
    Ok((f64::from(flags.tasks) / seconds, per_task(spent.master)))
}

/// The resources of each simulated agent, so that all tasks fit with some room to spare.
pub(crate) fn agent_resources(agents: u32, tasks: u32) -> String {
    let each = tasks.div_ceil(agents) * 2;
    let shape = shape(0);
    format!("cpus:{};mem:{}", f64::from(each) * shape.cpus, f64::from(each) * shape.mem)
}

/// A task that runs until it is killed.
pub(crate) fn shape(labels: usize) -> Shape {
    Shape {
        cpus: 0.1,
        mem: 32.0,
        program: "/bin/sleep",
        arguments: &["sleep", "1000"],
        labels,
        has_secret: false,
        network: None,
    }
}

/// Subscribed frameworks.
#[derive(Debug)]
pub(crate) struct Frameworks(Vec<Scheduler>);

impl Frameworks {
    /// Subscribes this number of frameworks.
    pub(crate) async fn subscribe(cluster: &Cluster, count: u32) -> anyhow::Result<Self> {
        let mut all = Vec::new();
        let master =
            Endpoint { address: cluster.address, authorization: cluster.masters.admin.clone() };
        for number in 0..count {
            all.push(Scheduler::subscribe(master.clone(), &format!("f{number}"), 1).await?);
        }
        Ok(Self(all))
    }

    /// The first of them.
    pub(crate) fn first(&self) -> anyhow::Result<&Scheduler> {
        self.0.first().context("there is a framework")
    }

    /// Launches `tasks`, divided equally. Returns the seconds until all are acknowledged as
    /// running.
    pub(crate) async fn launch(
        self,
        tasks: u32,
        per_accept: usize,
        shape: &Shape,
    ) -> anyhow::Result<(f64, Self)> {
        let (tasks, frameworks) = (tasks as usize, self.0.len());
        let began = Instant::now();
        let mut running = JoinSet::new();
        for (number, mut scheduler) in self.0.into_iter().enumerate() {
            let workload = Workload {
                tasks: tasks / frameworks + usize::from(number < tasks % frameworks),
                shape: shape.clone(),
                per_accept,
                at_once: usize::MAX,
                until: TaskState::TaskRunning,
            };
            running.spawn(async move {
                let outcome = match workload.tasks {
                    0 => None,
                    _ => Some(scheduler.run(&workload).await?),
                };
                anyhow::Ok((scheduler, outcome))
            });
        }
        let mut all = Vec::new();
        let mut ended = began;
        while let Some(joined) = running.join_next().await {
            let (scheduler, outcome): (_, Option<Outcome>) = joined??;
            ended = outcome.map_or(ended, |outcome| ended.max(outcome.ended));
            all.push(scheduler);
        }
        Ok(((ended - began).as_secs_f64(), Self(all)))
    }
}

impl CpuTimes {
    fn so_far(cluster: &Cluster) -> anyhow::Result<Self> {
        let agents = cluster.agents.as_ref().context("the cluster has agents")?;
        Ok(Self {
            master: cluster.masters.only().cpu_time()?,
            agents: agents.cpu_time()?,
            frameworks: machine::cpu_time(std::process::id())?,
        })
    }

    fn since(self, before: Self) -> Self {
        Self {
            master: self.master.saturating_sub(before.master),
            agents: self.agents.saturating_sub(before.agents),
            frameworks: self.frameworks.saturating_sub(before.frameworks),
        }
    }
}
