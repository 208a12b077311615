//! The measurements, which are the same code for all systems.

use std::time::{Duration, Instant};

use anyhow::{Context, ensure};
use rustix::process::{Pid, Signal, kill_process};
use tokio::time::{sleep, timeout};

use super::flags::{Flags, Sizes};
use super::isolation::Setup;
use super::processes;
use super::progress::{self, Progress};
use super::rows::{Cell, Phase};
use super::systems::{Kubernetes, Meros, Nomad, Orchestrator, Swarm, System};
use super::work::{INSTANCE_MILLICPUS, Kind, SIMULATED_NODE_CPUS, Work};
use crate::pull::LARGE;
use crate::report::since;
use crate::statistics::median;

/// The limit of the steps that can't be extrapolated.
const PATIENCE: Duration = Duration::from_secs(120);
/// Longer than the intervals in which the systems batch their work.
const REST: Duration = Duration::from_millis(1_200);
const SHORT_REST: Duration = Duration::from_millis(100);

/// A cluster that is being measured.
struct Trial<C> {
    cluster: C,
    progress: Progress,
    /// How many instances should have started so far.
    expected: usize,
    is_simulated: bool,
    sizes: Sizes,
    time_limit: Duration,
}

/// Returns a cell for each of [`Phase::titles`].
pub(super) async fn run(setup: &Setup, flags: &Flags) -> anyhow::Result<Vec<Cell>> {
    match setup.system {
        System::Meros | System::MerosInit | System::MerosDocker => {
            run_on::<Meros>(setup, flags).await
        }
        System::Nomad => run_on::<Nomad>(setup, flags).await,
        System::Swarm => run_on::<Swarm>(setup, flags).await,
        System::Kubernetes => run_on::<Kubernetes>(setup, flags).await,
    }
}

async fn run_on<C: Orchestrator>(setup: &Setup, flags: &Flags) -> anyhow::Result<Vec<Cell>> {
    let (sizes, time_limit) = (flags.sizes(), Duration::from_secs(flags.time_limit));
    let simulated_nodes = match (setup.phase, setup.system) {
        (Phase::Simulated, _) => Some(sizes.simulated_nodes),
        (_, System::Kubernetes) => Some(1),
        _ => None,
    };
    let from_containers = progress::from_containers()?;
    let began = Instant::now();
    let mut cluster = C::start(setup).await?;
    let progress = match simulated_nodes {
        Some(count) => cluster.add_simulated_nodes(setup, count).await?,
        None => cluster.add_real_node(setup).await.map(|()| from_containers)?,
    };
    let is_simulated = simulated_nodes.is_some();
    let mut trial = Trial { cluster, progress, expected: 0, is_simulated, sizes, time_limit };

    // For the other phases this is the warm-up.
    let first = Work::app("first", 1);
    trial.start(&first).await?;
    let start_secs = began.elapsed().as_secs_f64();
    trial.confirm(&first).await?;
    Ok(match setup.phase {
        Phase::Start => vec![Cell::Measured(start_secs)],
        Phase::Idle => trial.idle(&first).await?,
        Phase::Submit => vec![trial.submit(REST).await?, trial.submit(SHORT_REST).await?],
        Phase::ColdStart => {
            let _registry = flags.large_image.serve(&setup.images)?;
            vec![trial.start_many(&Work { image: LARGE, ..Work::app("cold", 1) }).await?]
        }
        Phase::Restart => vec![trial.restart(&first).await?],
        Phase::Update => vec![trial.update().await?],
        Phase::Networks => {
            let app = Work { kind: Kind::BridgedApp, ..Work::app("bridged", sizes.bridged) };
            vec![trial.start_many(&app).await?]
        }
        Phase::Jobs => {
            let (kind, at_once) = (Kind::Jobs, sizes.jobs_at_once);
            vec![trial.start_many(&Work { kind, at_once, ..Work::app("jobs", sizes.jobs) }).await?]
        }
        Phase::Simulated => trial.place().await?,
    })
}

impl<C: Orchestrator> Trial<C> {
    async fn idle(&self, app: &Work) -> anyhow::Result<Vec<Cell>> {
        let time = Duration::from_secs(self.sizes.idle_secs as u64);
        sleep(time / 4).await;
        let before = processes::cpu_time();
        sleep(time).await;
        let share = processes::cpu_time().saturating_sub(before).div_duration_f64(time);
        let figures = [processes::memory_mb(), processes::unreclaimable_mb(), share * 100.0];
        self.confirm(app).await?;
        Ok(figures.map(Cell::Measured).into())
    }

    async fn submit(&mut self, rest: Duration) -> anyhow::Result<Cell> {
        let (mut times, mut apps) = (Vec::new(), Vec::new());
        for _ in 0..self.sizes.samples {
            let app = Work::app(&format!("app-{}", self.expected), 1);
            sleep(rest).await;
            let began = Instant::now();
            self.start(&app).await?;
            times.push(since(began));
            apps.push(app);
        }
        for app in &apps {
            self.confirm(app).await?;
        }
        Ok(Cell::Measured(median(&times)))
    }

    async fn restart(&mut self, app: &Work) -> anyhow::Result<Cell> {
        let mut times = Vec::new();
        for _ in 0..self.sizes.samples {
            sleep(REST).await;
            let pid = processes::containers(app).pop().and_then(|it| Pid::from_raw(it as i32));
            let began = Instant::now();
            kill_process(pid.context("find the container")?, Signal::KILL)?;
            ensure!(self.wait_for_starts(1, PATIENCE).await? == 1, "no replacement started");
            times.push(since(began));
            self.confirm(app).await?;
        }
        Ok(Cell::Measured(median(&times)))
    }

    async fn update(&mut self) -> anyhow::Result<Cell> {
        let at_once = self.sizes.updated_at_once;
        // In any other network, even the host's, Swarm waits 2 s before it stops a task.
        let kind = Kind::BridgedApp;
        let old = Work { kind, at_once, ..Work::app("updated", self.sizes.updated) };
        self.start(&old).await?;
        self.confirm(&old).await?;
        let time = self.start_many(&Work { revision: 1, ..old.clone() }).await?;
        let missing = self.progress.borrow().most_missing;
        ensure!(missing <= at_once, "{missing} instances were down at the same time");
        if matches!(time, Cell::Measured(_)) {
            ensure!(processes::containers(&old).is_empty(), "old instances still run");
        }
        Ok(time)
    }

    async fn place(&mut self) -> anyhow::Result<Vec<Cell>> {
        let app = Work::app("placed", self.sizes.simulated_instances);
        let time = self.time_with_limit(&app).await?;
        if !matches!(time, Cell::Measured(_)) {
            return Ok(vec![time, Cell::NotMeasured]);
        }
        // Listing all instances would add to it.
        let memory = Cell::Measured(processes::memory_mb());
        self.confirm(&app).await?;
        Ok(vec![time, memory])
    }

    async fn start(&mut self, work: &Work) -> anyhow::Result<()> {
        self.cluster.submit(work).await?;
        let started = self.wait_for_starts(work.instances, PATIENCE).await?;
        ensure!(started == work.instances, "{started} instances of {} started", work.name);
        Ok(())
    }

    async fn start_many(&mut self, work: &Work) -> anyhow::Result<Cell> {
        let time = self.time_with_limit(work).await?;
        if matches!(time, Cell::Measured(_)) {
            self.confirm(work).await?;
        }
        Ok(time)
    }

    async fn time_with_limit(&mut self, work: &Work) -> anyhow::Result<Cell> {
        sleep(REST).await;
        let began = Instant::now();
        self.cluster.submit(work).await?;
        let started = self.wait_for_starts(work.instances, self.time_limit).await?;
        Ok(Cell::of_step(began.elapsed().as_secs_f64(), started, work.instances))
    }

    /// Waits until `count` more instances have started, or until `limit`. Returns how many did.
    async fn wait_for_starts(&mut self, count: usize, limit: Duration) -> anyhow::Result<usize> {
        let before = self.expected;
        self.expected += count;
        let all_started = self.progress.wait_for(|it| it.started >= self.expected);
        if let Ok(result) = timeout(limit, all_started).await {
            result.context("count the started instances")?;
        }
        Ok(self.progress.borrow().started.saturating_sub(before))
    }

    /// Checks that the API and the kernel agree with the count of starts.
    async fn confirm(&self, work: &Work) -> anyhow::Result<()> {
        let began = Instant::now();
        let mut nodes = self.cluster.list(work).await?;
        while nodes.len() != work.instances {
            ensure!(began.elapsed() < PATIENCE, "the API lists {} of {work:?}", nodes.len());
            sleep(SHORT_REST + began.elapsed() / 4).await;
            nodes = self.cluster.list(work).await?;
        }
        let started = self.progress.borrow().started;
        ensure!(started == self.expected, "{started} starts instead of {}", self.expected);
        if self.is_simulated {
            nodes.sort_unstable();
            let room = SIMULATED_NODE_CPUS * 1_000 / INSTANCE_MILLICPUS;
            ensure!(nodes.chunk_by(String::eq).all(|it| it.len() <= room), "a node is overfull");
        } else if work.kind != Kind::Jobs {
            let pids = processes::containers(work);
            ensure!(pids.len() == work.instances, "{} containers run {work:?}", pids.len());
            let networks = if work.kind == Kind::BridgedApp { work.instances } else { 0 };
            ensure!(processes::own_networks(&pids) == networks, "wrong networks for {work:?}");
        }
        Ok(())
    }
}
