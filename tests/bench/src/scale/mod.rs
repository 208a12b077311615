//! Benchmark of a very large cluster, compared with one of a tenth of its size.
//!
//! A profile of 400,000 instances with three masters is flat, and its hottest instructions wait for memory. The leader's
//! I/O threads take 23 % of the CPU time, the three stores 24 %, Marathon 20 %, the simulated agents 14 %, the standbys'
//! endpoint tables and streams 7 %, and the master's core 5 %. Another allocator and huge pages gain less than the noise.
//! These costs grow with the cluster:
//!
//! - Rate: every task's usage is sampled and added up every 15 s, so a longer deployment pays for more samples.
//!   Instances have random keys, and a larger store writes more pages for each commit.
//! - `why` has the master look for agents in trouble, and for one that is large enough.
//! - Update: each wave asks for offers anew. If Marathon can't serve a wave from the sample of agents within a second,
//!   all are offered, each with about 100 ranges of free ports.
//! - Failover: all agents shake hands and report their tasks at once, and both remaining masters rebuild their endpoints.
//! - Removal: about ten threads are ready to run on two cores, and a request passes the leader and Marathon's core. Most
//!   slow answers are about 15 s apart, as the surveys of usage are. The slowest comes right after the group's deletion.
//!
//! The removal pauses for half a minute while the process of the simulated agents rewrites their common log. A start of
//! a million has like pauses.

mod agents;
mod endings;
mod failover;
mod fleet;

use std::time::{Duration, Instant};

use anyhow::ensure;
use meros_sdk::http::Method;
use serde_json::{Value, json};

use self::fleet::{Fleet, app};
use crate::cluster::Place;
use crate::report::{Figure, Must, Report, since};

const INSTANCES_PER_APP: u32 = 1_000;
const AGENTS_PER_APP: u32 = 10;
const UPDATED_INSTANCES: u32 = 5_000;
const UPDATED_AT_ONCE: u32 = 500;
const REPETITIONS: u32 = 9;
const OFFERS_WAIT: Duration = Duration::from_secs(10);

#[derive(Debug, clap::Args)]
pub(crate) struct Flags {
    /// Apps in the large cluster. Each has 1,000 instances, and adds 10 simulated agents
    #[arg(long, default_value_t = 1_000, value_parser = clap::value_parser!(u32).range(10..=1_500))]
    apps: u32,
    /// Leave out the small cluster
    #[arg(long)]
    only_large: bool,
    /// Use three masters, and kill the leader of the large cluster
    #[arg(long)]
    failover: bool,
    /// At the end, kill all agents instead of removing the apps
    #[arg(long)]
    lose_agents: bool,
}

/// What was measured in one cluster. Times are milliseconds.
#[derive(Default)]
struct Measured {
    rate: Vec<f64>,
    next_deployment: Vec<f64>,
    why: Vec<f64>,
}

pub(crate) async fn run(flags: &Flags, place: &Place, report: &mut Report) -> anyhow::Result<()> {
    let mut small = Measured::default();
    if !flags.only_large {
        let fleet = Fleet::start(place, flags.apps / 10 * AGENTS_PER_APP, flags.failover).await?;
        small.rate = vec![fill(&fleet, flags.apps / 10, report).await?.0];
        use_once_more(&fleet, &mut small).await?;
    }
    let mut fleet = Fleet::start(place, flags.apps * AGENTS_PER_APP, flags.failover).await?;
    let (rate, bytes) = fill(&fleet, flags.apps, report).await?;
    let mut large = Measured { rate: vec![rate], ..Measured::default() };
    use_once_more(&fleet, &mut large).await?;
    for (name, unit, runs, limit, must) in [
        ("instances", "/s", large.rate, small.rate, Must::RatioAtLeast(0.8)),
        (
            "one_more_app",
            "ms",
            large.next_deployment,
            small.next_deployment,
            Must::RatioAtMost(1.5),
        ),
        ("why", "ms", large.why, small.why, Must::RatioAtMost(1.5)),
    ] {
        let must = if flags.only_large { Must::Nothing } else { must };
        report.add(Figure { name, unit, runs, limit, must });
    }
    let memory = Figure::alone("memory_per_instance", "B", vec![bytes]);
    report.add(Figure { must: Must::AtMost(4_000.0), ..memory });
    update(&fleet, report).await?;
    if flags.failover {
        failover::run(&mut fleet, report).await?;
    }
    let starting = f64::from(flags.apps * INSTANCES_PER_APP) / rate;
    match flags.lose_agents {
        true => endings::lose_agents(&fleet, report).await?,
        false => endings::remove_apps(&fleet, starting, report).await?,
    }
    report.note(
        "limits: the small cluster; for the update and the removal, the same instances' start",
    );
    Ok(())
}

/// Deploys the apps as one group. Returns the instances per second, and the bytes that each adds.
async fn fill(fleet: &Fleet, apps: u32, report: &mut Report) -> anyhow::Result<(f64, f64)> {
    let members: Vec<_> = (0..apps).map(|n| app(&format!("app-{n}"), INSTANCES_PER_APP)).collect();
    let before = fleet.costs()?;
    let took = fleet.change(Method::POST, "groups", &json!({"id": "all", "apps": members})).await?;
    let after = fleet.costs()?;
    fleet.expect_running(apps * INSTANCES_PER_APP).await?;
    let instances = f64::from(apps * INSTANCES_PER_APP);
    let bytes = |role: usize| (after[role].bytes - before[role].bytes) / instances;
    eprintln!("{instances} instances run after {:.1} s", took / 1e3);
    for (role, name) in ["leading master", "Marathon", "simulated agents"].iter().enumerate() {
        let note = format!(
            "{instances} instances, {name}: {:.0} us and {:.0} B each; {:.0} MB before them",
            (after[role].cpu_seconds - before[role].cpu_seconds) / instances * 1e6,
            bytes(role),
            before[role].bytes / 1e6
        );
        eprintln!("{note}");
        report.note(note);
    }
    Ok((instances / took * 1e3, bytes(0) + bytes(1)))
}

/// Deploys small apps, and asks why one that fits nowhere doesn't run.
async fn use_once_more(fleet: &Fleet, measured: &mut Measured) -> anyhow::Result<()> {
    for n in 0..REPETITIONS {
        let one = app(&format!("/all/more-{n}"), 1);
        measured.next_deployment.push(fleet.change(Method::POST, "apps", &one).await?);
    }
    let mut huge = app("/huge", 1);
    huge["cpus"] = json!(1_000);
    fleet.call(Method::POST, "apps", &huge).await?;
    // Until then all agents are being offered for it.
    tokio::time::sleep(OFFERS_WAIT).await;
    for _ in 0..REPETITIONS {
        let began = Instant::now();
        ensure!(fleet.why("/huge", "cpus")?, "`meros why` doesn't name the lack of CPUs");
        measured.why.push(since(began));
    }
    fleet.change(Method::DELETE, "apps/huge?force=true", &Value::Null).await.map(drop)
}

async fn update(fleet: &Fleet, report: &mut Report) -> anyhow::Result<()> {
    let mut app = app("/all/updated", UPDATED_INSTANCES);
    app["rollout"] = json!({"parallelism": UPDATED_AT_ONCE});
    let starting = fleet.change(Method::POST, "apps", &app).await?;
    app["env"] = json!({"RELEASE": "two"});
    let updating = fleet.change(Method::PUT, "apps/all/updated", &app).await?;
    let figure = Figure::alone("rolling_update", "ms", vec![updating]);
    report.add(Figure { limit: vec![starting], must: Must::RatioAtMost(3.0), ..figure });
    Ok(())
}
