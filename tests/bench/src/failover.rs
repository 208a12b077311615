//! Benchmark of a failover: the leader of three masters is killed repeatedly in a large cluster. It
//! measures the time until a framework gets the next offer, and until all agents and tasks are
//! back.

use std::time::{Duration, Instant};

use anyhow::{Context, bail, ensure};
use meros_proto::v1;
use meros_sdk::driver::{Calls, Credential, Driver, Event, Events, Options};
use tokio::time::{sleep, timeout};

use crate::cluster::{Cluster, Place};
use crate::report::{Figure, Must, Report};
use crate::state;

/// The size of the cluster and the extent of the measurements.
#[derive(Debug, clap::Args)]
pub(crate) struct Flags {
    /// Simulated agents
    #[arg(long, default_value_t = 10_000, value_parser = clap::value_parser!(u32).range(1..=15_000))]
    agents: u32,
    /// Tasks
    #[arg(long, default_value_t = 100_000, value_parser = clap::value_parser!(u32).range(0..=1_000_000))]
    tasks: u32,
    /// How often the leader is killed
    #[arg(long, default_value_t = 20, value_parser = clap::value_parser!(u32).range(1..=1_000))]
    kills: u32,
    /// How often the leader is stopped gracefully
    #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u32).range(0..=1_000))]
    stops: u32,
}

/// The master's default election timeout. The benchmark doesn't change it.
pub(crate) const ELECTION_TIMEOUT: Duration = Duration::from_secs(1);
const PATIENCE: Duration = Duration::from_secs(120);
/// How often the new leader is queried: each query costs it time.
const AGAIN: Duration = Duration::from_millis(100);

/// The recovery times after one loss of the leader, in seconds.
struct RecoveryTimes {
    first_offer: f64,
    all_agents: f64,
    all_tasks: f64,
    elections: u64,
}

pub(crate) async fn run(flags: &Flags, place: &Place, report: &mut Report) -> anyhow::Result<()> {
    let mut cluster = place.three_masters().await?;
    let frameworks = state::fill(&mut cluster, flags.agents, flags.tasks).await?;
    let (_calls, mut events) = subscribe(&cluster, None)?;
    offered(&mut events).await?;
    let mut killed = Vec::new();
    for _ in 0..flags.kills {
        killed.push(lose(&mut cluster, &mut events, flags, false).await?);
    }
    let mut stopped = Vec::new();
    for _ in 0..flags.stops {
        stopped.push(lose(&mut cluster, &mut events, flags, true).await?.first_offer * 1e3);
    }
    let seconds = |of: fn(&RecoveryTimes) -> f64| killed.iter().map(of).collect::<Vec<_>>();
    let limit = || vec![ELECTION_TIMEOUT.as_secs_f64()];
    let first_offer = Figure::alone("kill_to_offer_p50", "s", seconds(|it| it.first_offer));
    report.add(Figure { limit: limit(), must: Must::RatioAtMost(2.0), ..first_offer });
    let slowest = seconds(|it| it.first_offer).into_iter().fold(0.0, f64::max);
    let slowest = Figure::alone("kill_to_offer_max", "s", vec![slowest]);
    report.add(Figure { limit: limit(), must: Must::RatioAtMost(4.0), ..slowest });
    let elections = Figure::alone("elections", "", seconds(|it| it.elections as f64));
    report.add(Figure { must: Must::AtMost(1.0), ..elections });
    let back = Figure::alone("kill_to_all_agents", "s", seconds(|it| it.all_agents));
    report.add(Figure { must: Must::AtMost(5.0 + 2.0 * ELECTION_TIMEOUT.as_secs_f64()), ..back });
    report.add(Figure::alone("kill_to_all_tasks", "s", seconds(|it| it.all_tasks)));
    let stop = Figure::alone("stop_to_offer_p50", "ms", stopped);
    report.add(Figure { must: Must::AtMost(100.0), ..stop });
    report.note(format!(
        "3 masters, {} hollow agents, {} tasks; limit: the default election timeout",
        flags.agents, flags.tasks
    ));
    drop(cluster);
    drop(frameworks);
    Ok(())
}

pub(crate) fn subscribe(
    cluster: &Cluster,
    credential: Option<Credential>,
) -> anyhow::Result<(Calls, Events)> {
    let info = v1::FrameworkInfo {
        user: Some("root".to_owned()),
        name: Some("waits".to_owned()),
        principal: credential.as_ref().map(|it| it.principal.clone()),
        failover_timeout: Some(600.0),
        ..v1::FrameworkInfo::default()
    };
    let mut options = Options::new(cluster.masters.addresses(), info);
    options.credential = credential;
    Ok(Driver::start(options)?)
}

/// Waits for the next offer.
pub(crate) async fn offered(events: &mut Events) -> anyhow::Result<()> {
    let waiting = async {
        loop {
            match events.next().await {
                Some(Event::Offers(_)) => return Ok(()),
                Some(_) => {}
                None => bail!("the driver ended"),
            }
        }
    };
    timeout(PATIENCE, waiting).await.context("no offer came")?
}

/// Removes the leader, and restarts it once the cluster has recovered.
async fn lose(
    cluster: &mut Cluster,
    events: &mut Events,
    flags: &Flags,
    in_order: bool,
) -> anyhow::Result<RecoveryTimes> {
    let (lost, term) = cluster.masters.leader(&cluster.http).await?;
    // The driver backs off if its subscriptions keep ending sooner.
    sleep(ELECTION_TIMEOUT).await;
    // Earlier offers must not be counted.
    while timeout(AGAIN, events.next()).await.is_ok() {}
    let began = Instant::now();
    cluster.masters.lose(lost, in_order)?;
    offered(events).await?;
    let first_offer = began.elapsed().as_secs_f64();
    let (leader, later) = cluster.masters.leader(&cluster.http).await?;
    cluster.address = leader;
    let mut all_agents = None;
    let (all_agents, all_tasks) = loop {
        let agents = cluster.metric("master/slaves_connected").await?;
        let tasks = cluster.metric("master/tasks_running").await?;
        let now = began.elapsed();
        if agents >= f64::from(flags.agents) {
            let all_agents = *all_agents.get_or_insert(now);
            if tasks >= f64::from(flags.tasks) {
                break (all_agents, now);
            }
        }
        ensure!(now < PATIENCE, "{agents} agents and {tasks} tasks came back");
        sleep(AGAIN).await;
    };
    cluster.masters.restore(lost, &cluster.http).await?;
    Ok(RecoveryTimes {
        first_offer,
        all_agents: all_agents.as_secs_f64(),
        all_tasks: all_tasks.as_secs_f64(),
        elections: later - term,
    })
}
