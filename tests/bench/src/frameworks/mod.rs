//! Benchmark of the SDKs: launches without offers in Rust and Python, and what an identity adds to a start.

mod identity;

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Instant;

use anyhow::ensure;
use meros_proto::v1::TaskState;
use meros_sdk::context::Context;
use meros_sdk::framework::{Change, Framework, Plan, Planner};
use meros_sdk::scheduler::{HandlerResult, Scheduler};
use meros_sdk::task::Task;

use crate::cluster::{Cluster, Place};
use crate::launch::{Frameworks, agent_resources, shape};
use crate::report::{Figure, Must, Report};

const REPOSITORY: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../..");

#[derive(Debug, clap::Args)]
pub(crate) struct Flags {
    /// Simulated agents
    #[arg(long, default_value_t = 1_000, value_parser = clap::value_parser!(u32).range(1..=15_000))]
    agents: u32,
    /// Tasks of the one framework
    #[arg(long, default_value_t = 20_000, value_parser = clap::value_parser!(u32).range(1..=1_000_000))]
    tasks: u32,
    /// A Python that has pymesos, as tests/conformance/pymesos/install prints it
    #[arg(long, value_name = "FILE")]
    python: PathBuf,
    /// Runs, each with fresh clusters
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u32).range(1..=100))]
    runs: u32,
}

pub(crate) async fn run(flags: &Flags, place: &Place, report: &mut Report) -> anyhow::Result<()> {
    let resources = agent_resources(flags.agents, flags.tasks);
    let fresh = async || place.with_hollow(flags.agents, &resources).await;
    let per_accept = flags.tasks.div_ceil(flags.agents) as usize * 2;
    let [mut bare, mut rust, mut stored, mut pymesos, mut python, mut python_stored] =
        [const { Vec::new() }; 6];
    for _ in 0..flags.runs {
        let (cluster, rate) = (fresh().await?, |seconds: f64| f64::from(flags.tasks) / seconds);
        let frameworks = Frameworks::subscribe(&cluster, 1).await?;
        let (seconds, frameworks) = frameworks.launch(flags.tasks, per_accept, &shape(0)).await?;
        bare.push(rate(seconds));
        drop((cluster, frameworks));
        rust.push(rate(in_rust(fresh().await?, flags.tasks, false).await?));
        stored.push(rate(in_rust(fresh().await?, flags.tasks, true).await?));
        pymesos.push(rate(in_python(fresh().await?, flags, "pymesos")?));
        python.push(rate(in_python(fresh().await?, flags, "ephemeral")?));
        python_stored.push(rate(in_python(fresh().await?, flags, "durable")?));
    }
    for (name, runs, limit, must) in [
        ("rust_tasks_per_s", rust, &bare, Must::RatioAtLeast(0.8)),
        ("rust_stored_tasks_per_s", stored, &bare, Must::Nothing),
        ("python_tasks_per_s", python, &pymesos, Must::RatioAtLeast(2.0)),
        ("python_stored_tasks_per_s", python_stored, &pymesos, Must::Nothing),
    ] {
        report.add(Figure { name, unit: "1/s", runs, limit: limit.clone(), must });
    }
    report.note(
        "limits, which store nothing: one framework of `launch` for Rust, and pymesos for Python",
    );
    report
        .note(format!("{} hollow agents, {} tasks until TASK_RUNNING", flags.agents, flags.tasks));
    identity::run(flags.runs, place, report).await
}

struct Counting {
    wanted: usize,
    running: usize,
    ended: Option<Instant>,
}

impl Planner for Counting {
    async fn woken(&mut self, plan: &mut Plan) -> HandlerResult {
        let task = Task::command("").arguments(["/bin/sleep", "1000"]).mem(shape(0).mem);
        Ok(plan.want("sleeper", &task, self.wanted)?)
    }

    async fn changed(&mut self, plan: &mut Plan, change: Change<'_>) -> HandlerResult {
        self.running += usize::from(change.status.state() == TaskState::TaskRunning);
        if self.running == self.wanted {
            self.ended.get_or_insert_with(Instant::now);
            plan.finish();
        }
        Ok(())
    }
}

/// The seconds until all run, with the subscription.
async fn in_rust(cluster: Cluster, tasks: u32, is_stored: bool) -> anyhow::Result<f64> {
    let context = Context::open(&cluster.address.to_string());
    let scheduler = match is_stored {
        true => Scheduler::elected(&context, "bench").await?,
        false => Scheduler::ephemeral_in(&context, "bench")?,
    };
    let (mut planner, began) =
        (Counting { wanted: tasks as usize, running: 0, ended: None }, Instant::now());
    Framework::new(scheduler).run(&mut planner).await?;
    Ok((planner.ended.expect("it has finished") - began).as_secs_f64())
}

fn in_python(cluster: Cluster, flags: &Flags, kind: &str) -> anyhow::Result<f64> {
    let (repository, mut command) = (Path::new(REPOSITORY), Command::new(&flags.python));
    command.env("PYTHONPATH", repository.join("frameworks/python")).arg("-B");
    command.arg(repository.join("tests/bench/launch.py")).arg(kind);
    let done = command.args([cluster.address.to_string(), flags.tasks.to_string()]).output()?;
    drop(cluster);
    ensure!(done.status.success(), "{kind}: {}", String::from_utf8_lossy(&done.stderr));
    Ok(String::from_utf8(done.stdout)?.trim().parse()?)
}
