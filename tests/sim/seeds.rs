//! Which seeds run, and how failures are reported.

use std::num::NonZero;
use std::panic::{self, AssertUnwindSafe};
use std::sync::Mutex;
use std::thread;
use std::time::{Duration, Instant};

use crate::clock::Time;
use crate::counts::Counts;
use crate::invariants::Violation;
use crate::world::{RunOptions, World};

/// Seeds that failed once. They always run.
const KEPT: &str = include_str!("seeds.txt");
/// From this seed on, `meros batch` runs jobs in the cluster as well.
pub(crate) const WITH_JOBS: u64 = 1_000_000_000;
/// From this seed on, Marathon's users have groups, pods and volumes instead.
pub(crate) const WITH_GROUPS: u64 = 2_000_000_000;
/// From this seed on, they have ordered apps instead.
pub(crate) const WITH_ORDERED: u64 = 3_000_000_000;
/// From this seed on, apps and jobs have named volumes.
pub(crate) const WITH_VOLUMES: u64 = 4_000_000_000;
/// Added to a seed of any of these kinds, masters and agents also keep the endpoint table.
pub(crate) const WITH_ENDPOINTS: u64 = WITH_JOBS / 2;

/// One run of a seed.
#[derive(Debug)]
pub(crate) struct Run {
    pub(crate) outcome: Result<(), Violation>,
    pub(crate) hash: u64,
    pub(crate) lines: u64,
    pub(crate) virtual_time: Time,
    pub(crate) counts: Counts,
}

/// Runs a seed.
pub(crate) fn run(setting: RunOptions) -> Run {
    let mut world = World::new(setting);
    let ran = panic::catch_unwind(AssertUnwindSafe(|| world.run()));
    let outcome = ran.unwrap_or_else(|_| {
        // Its message was printed when it happened.
        Err(Violation { invariant: "no core panics", how: "one did".to_owned() })
    });
    if setting.shown && outcome.is_err() {
        world.show();
    }
    Run {
        outcome,
        hash: world.kernel.trace.hash(),
        lines: world.kernel.trace.lines(),
        virtual_time: world.kernel.now(),
        counts: world.kernel.counts,
    }
}

/// Runs a seed with the usual options.
pub(crate) fn usual(seed: u64) -> RunOptions {
    let shown = std::env::var("MEROS_SIM_TRACE").is_ok_and(|value| value != "0");
    RunOptions { seed, shown, masters: None, look_every: 24 }
}

/// The seeds chosen by `MEROS_SIM_SEED_START` and `MEROS_SIM_SEEDS`, or a few by default.
pub(crate) fn chosen() -> std::ops::Range<u64> {
    let number = |name| std::env::var(name).ok().and_then(|text| text.parse::<u64>().ok());
    let usually = if cfg!(debug_assertions) { 20 } else { 200 };
    let start = number("MEROS_SIM_SEED_START").unwrap_or(0);
    start..start + number("MEROS_SIM_SEEDS").unwrap_or(usually)
}

/// The same for whole clusters, of which every second one has the endpoint table.
pub(crate) fn chosen_clusters() -> impl Iterator<Item = u64> + Send {
    chosen().map(|seed| if has_endpoints(seed) { seed } else { seed + seed % 2 * WITH_ENDPOINTS })
}

pub(crate) fn has_endpoints(seed: u64) -> bool {
    seed % WITH_JOBS >= WITH_ENDPOINTS
}

/// The seeds that failed once.
pub(crate) fn kept() -> Vec<u64> {
    let numbers = KEPT.lines().filter_map(|line| line.split('#').next());
    numbers.filter_map(|number| number.trim().parse().ok()).collect()
}

/// Runs all `seeds`, one on each core at a time, and prints one line for each failure.
pub(crate) fn run_all(seeds: impl IntoIterator<Item = u64, IntoIter: Send>) -> Total {
    let began = Instant::now();
    let seeds = Mutex::new(seeds.into_iter());
    let cores = thread::available_parallelism().map_or(1, NonZero::get);
    let mut total = thread::scope(|scope| {
        let workers: Vec<_> = (0..cores).map(|_| scope.spawn(|| work_through(&seeds))).collect();
        let done = workers.into_iter().map(|worker| worker.join().expect("a run is caught"));
        done.fold(Total::default(), Total::and)
    });
    total.failed.sort_unstable();
    total.wall = began.elapsed();
    total
}

/// Runs seeds until none is left.
fn work_through(seeds: &Mutex<impl Iterator<Item = u64>>) -> Total {
    let next = || seeds.lock().expect("nobody panics with it").next();
    let mut total = Total::default();
    while let Some(seed) = next() {
        let run = run(usual(seed));
        total.seeds += 1;
        total.virtual_time += run.virtual_time.since(Time(0));
        total.counts.absorb(&run.counts);
        total.lines += run.lines;
        if let Err(Violation { invariant, how }) = run.outcome {
            println!(
                "seed {seed} at {}: {invariant}: {how}\n    replay: MEROS_SIM_SEED_START={seed} \
                 MEROS_SIM_SEEDS=1 cargo test --release --test sim",
                run.virtual_time
            );
            total.failed.push(seed);
        }
    }
    total
}

/// The results of several runs.
#[derive(Debug, Default)]
pub(crate) struct Total {
    pub(crate) seeds: u64,
    pub(crate) failed: Vec<u64>,
    pub(crate) virtual_time: Duration,
    pub(crate) wall: Duration,
    pub(crate) counts: Counts,
    lines: u64,
}

impl Total {
    /// Merges two results.
    fn and(mut self, other: Self) -> Self {
        self.seeds += other.seeds;
        self.failed.extend(other.failed);
        self.virtual_time += other.virtual_time;
        self.counts.absorb(&other.counts);
        self.lines += other.lines;
        self
    }
}

impl std::fmt::Display for Total {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let hours = self.virtual_time.as_secs_f64() / 3_600.0;
        let wall = self.wall.as_secs_f64();
        write!(f, "{} seeds, {hours:.1} virtual hours, {wall:.1} s", self.seeds)?;
        let speed = self.seeds as f64 / wall;
        writeln!(f, ", {speed:.1} seeds a second, {} messages", self.lines)?;
        self.counts.fmt(f)
    }
}

impl World {
    /// Prints what the processes believe, to analyse a failure.
    fn show(&mut self) {
        if let Some(view) = self.marathon.look(&self.kernel) {
            println!("marathon: {:#?}\n{:#?}", view.deployments, view.queue);
            for app in view.root.apps.values() {
                let (revisions, revision) = (view.revisions_of(&app.id), app.revision());
                println!(
                    "{} wants {} of {revision}, {:?}: {revisions:?}",
                    app.id, app.instances, app.upgrade
                );
            }
            for instance in view.instances.values().flat_map(|instances| instances.values()) {
                println!(
                    "{} version {} {:?} {:?} healthy: {:?} since {} task {:?}",
                    instance.id,
                    instance.spec.version,
                    instance.goal,
                    instance.condition(),
                    instance.healthy(),
                    instance.since,
                    instance.task.as_ref().map(|task| (&task.id, &task.agent.id)),
                );
            }
        }
        self.volumes.iter().for_each(|it| println!("{it:#?}"));
        for agent in &self.agents {
            let running: Vec<_> = agent.launcher.running().collect();
            println!("{} runs {running:#?}", agent.host.hostname);
        }
    }
}
