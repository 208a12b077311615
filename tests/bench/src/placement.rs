//! Marathon's use of offers: the latency of apps in a row, and the cost of apps that fit nowhere.

use std::time::{Duration, Instant};

use anyhow::ensure;
use meros_sdk::http::Method;
use serde_json::{Value, json};
use tokio::time::sleep;

use crate::cluster::Place;
use crate::deploy::Marathon;
use crate::report::{Figure, Must, Report, since};
use crate::statistics::median;

#[derive(Debug, clap::Args)]
pub(crate) struct Flags {
    /// Measure only this
    #[arg(long)]
    only: Option<Part>,
    /// Apps that are submitted one after the other, and half as many alone
    #[arg(long, default_value_t = 20, value_parser = clap::value_parser!(u32).range(2..=50))]
    in_a_row: u32,
    /// Simulated agents of the idle cluster
    #[arg(long, default_value_t = 1_000, value_parser = clap::value_parser!(u32).range(1..=15_000))]
    agents: u32,
    /// Apps that fit on none of them
    #[arg(long, default_value_t = 1_000, value_parser = clap::value_parser!(u32).range(1..=10_000))]
    waiting: u32,
    /// Seconds of each idle measurement; the default includes one `--decline_offer_duration`
    #[arg(long, default_value_t = 130, value_parser = clap::value_parser!(u64).range(1..=3_600))]
    seconds: u64,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
enum Part {
    Submit,
    Idle,
}

/// Longer than the master's allocation interval.
const REST: Duration = Duration::from_millis(1_200);
/// Longer than Marathon takes to repeat a revive.
const SETTLE: Duration = Duration::from_secs(10);

pub(crate) async fn run(flags: &Flags, place: &Place, report: &mut Report) -> anyhow::Result<()> {
    if flags.only != Some(Part::Idle) {
        submit(flags, place, report).await?;
    }
    if flags.only != Some(Part::Submit) {
        idle(flags, place, report).await?;
    }
    Ok(())
}

async fn submit(flags: &Flags, place: &Place, report: &mut Report) -> anyhow::Result<()> {
    let cluster = place.with_agent(&["--resources", "cpus:8;mem:8192"]).await?;
    let marathon = Marathon::start(cluster).await?;
    time_to_running(&marathon, "warm-up").await?;
    let (mut alone, mut in_a_row) = (Vec::new(), Vec::new());
    for number in 0..flags.in_a_row / 2 {
        sleep(REST).await;
        alone.push(time_to_running(&marathon, &format!("alone-{number}")).await?);
    }
    sleep(REST).await;
    for number in 0..flags.in_a_row {
        in_a_row.push(time_to_running(&marathon, &format!("row-{number}")).await?);
    }
    let figure = Figure::alone("submit_to_running_in_a_row", "ms", in_a_row);
    report.add(Figure { limit: vec![median(&alone)], must: Must::RatioAtMost(1.5), ..figure });
    report.note("submit: one real agent; limit: an app after 1.2 s without any");
    Ok(())
}

/// The milliseconds from the request until the app's task runs.
async fn time_to_running(marathon: &Marathon, id: &str) -> anyhow::Result<f64> {
    let began = Instant::now();
    marathon.call(Method::POST, "apps", &app(id, 0.01)).await?;
    loop {
        let shown = marathon.call(Method::GET, &format!("apps/{id}"), &Value::Null).await?;
        if serde_json::from_slice::<Value>(&shown)?["app"]["tasksRunning"] == 1 {
            return Ok(since(began));
        }
        ensure!(since(began) < 30e3, "{id} doesn't start");
        sleep(Duration::from_millis(1)).await;
    }
}

async fn idle(flags: &Flags, place: &Place, report: &mut Report) -> anyhow::Result<()> {
    let cluster = place.with_hollow(flags.agents, "cpus:8;mem:16384").await?;
    let marathon = Marathon::start(cluster).await?;
    let without = idle_cpu(&marathon, flags.seconds).await?;
    let too_large = |number| app(&format!("app-{number}"), 9.0 + f64::from(number) / 1e3);
    let apps: Vec<_> = (0..flags.waiting).map(too_large).collect();
    marathon.call(Method::POST, "groups", &json!({"id": "group", "apps": apps})).await?;
    let with = idle_cpu(&marathon, flags.seconds).await?;
    let queue: Value =
        serde_json::from_slice(&marathon.call(Method::GET, "queue", &Value::Null).await?)?;
    ensure!(queue["queue"].as_array().map(Vec::len) == Some(apps.len()), "not all apps wait");
    let figure = Figure::alone("idle_cpu_with_waiting_apps", "ms", vec![with]);
    report.add(Figure { limit: vec![without], must: Must::RatioAtMost(2.0), ..figure });
    let Flags { agents, waiting, seconds, .. } = flags;
    report.note(format!(
        "idle: CPU time of master and Marathon in {seconds} s, with {agents} agents and {waiting} \
         apps that fit nowhere; limit: without the apps"
    ));
    Ok(())
}

/// In milliseconds. The kernel counts in steps of 10 ms, so it is at least that.
async fn idle_cpu(marathon: &Marathon, seconds: u64) -> anyhow::Result<f64> {
    let used = || anyhow::Ok(marathon.cpu_time()? + marathon.cluster.masters.only().cpu_time()?);
    sleep(SETTLE).await;
    let before = used()?;
    sleep(Duration::from_secs(seconds)).await;
    Ok((used()?.saturating_sub(before).as_secs_f64() * 1e3).max(10.0))
}

fn app(id: &str, cpus: f64) -> Value {
    json!({"id": id, "cmd": "exec sleep 1000", "cpus": cpus, "mem": 16, "portDefinitions": []})
}
