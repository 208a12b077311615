//! Whether many secrets and namespaces slow down other requests, or their own creation.
//!
//! Two equal clusters with `--access cluster` run side by side, and one of them is filled. Each request goes to
//! both in turns, with TLS and a member's token.
//!
//! Creating a namespace looks at all tasks and roles for something that it would take over. One with a quota recomputes
//! all quotas, and one with ports is compared with all others.

use std::time::Instant;

use meros_sdk::http::Method;
use serde_json::{Value, json};

use crate::cluster::{Cluster, Place};
use crate::launch::{Frameworks, agent_resources, shape};
use crate::report::{Figure, Must, Report, since};
use crate::requests::{Caller, medians};
use crate::role::Role;
use crate::secured::{self, TEAM};
use crate::statistics::median;

const AGENTS: u32 = 100;
const FRAMEWORKS: u32 = 10;
/// Of launches, and of restarts.
const RUNS: u32 = 5;
/// The part of the store that the namespaces divide equally.
const SHARED_BYTES: u32 = 512 << 20;
/// More than a secret counts toward its namespace's share.
const SECRET_BYTES: u32 = 1 << 10;
const SLOWDOWN_MAX: f64 = 1.1;
/// The last tenth of the creations against the first.
const GROWTH_MAX: f64 = 1.5;

#[derive(Debug, clap::Args)]
pub(crate) struct Flags {
    /// Namespaces, each with a quota
    #[arg(long, default_value_t = 1_000, value_parser = clap::value_parser!(u32).range(10..=9_000))]
    namespaces: u32,
    /// Secrets: one half is spread over the namespaces, and the other is in one of them
    #[arg(long, default_value_t = 10_000, value_parser = clap::value_parser!(u32).range(10..=100_000))]
    secrets: u32,
    /// Reads of each kind; a tenth as many apps are created
    #[arg(long, default_value_t = 2_000, value_parser = clap::value_parser!(u32).range(10..=1_000_000))]
    requests: u32,
    /// Tasks in each of five launches
    #[arg(long, default_value_t = 10_000, value_parser = clap::value_parser!(u32).range(10..=100_000))]
    tasks: u32,
}

struct Side {
    _marathon: Role,
    cluster: Cluster,
    member: Caller,
}

pub(crate) async fn run(flags: &Flags, place: &Place, report: &mut Report) -> anyhow::Result<()> {
    let mut sides = [Side::start(flags, place).await?, Side::start(flags, place).await?];
    secured::trust(&[&sides[0].cluster, &sides[1].cluster])?;
    fill(flags, &secured::admin(&sides[1].cluster), report).await?;
    requests(flags.requests as usize, &sides, report).await?;

    let (mut rates, mut subscribed) = ([Vec::new(), Vec::new()], Vec::new());
    for _ in 0..RUNS {
        for (side, rates) in sides.iter().zip(&mut rates) {
            let frameworks = Frameworks::subscribe(&side.cluster, FRAMEWORKS).await?;
            let (seconds, frameworks) = frameworks.launch(flags.tasks, 10, &shape(0)).await?;
            rates.push(f64::from(flags.tasks) / seconds);
            // Otherwise the master would end their tasks during the next run.
            subscribed.push(frameworks);
        }
    }
    let ([limit, runs], must) = (rates, Must::RatioAtLeast(0.9));
    report.add(Figure { name: "launch", unit: "1/s", runs, limit, must });

    let mut times = [Vec::new(), Vec::new()];
    for side in &mut sides {
        side.cluster.agents = None;
    }
    for _ in 0..RUNS {
        for (side, times) in sides.iter_mut().zip(&mut times) {
            times.push(side.restart().await?);
        }
    }
    let [limit, runs] = times;
    report.add(Figure { limit, ..Figure::alone("master_restart", "ms", runs) });
    report.note(format!(
        "limit: a cluster without the {} secrets and {} namespaces; for their creation, its first tenth",
        flags.secrets, flags.namespaces
    ));
    Ok(())
}

async fn fill(flags: &Flags, admin: &Caller, report: &mut Report) -> anyhow::Result<()> {
    let mut times = [Vec::new(), Vec::new()];
    for number in 0..flags.namespaces {
        let for_secrets = if number == 0 { flags.secrets * SECRET_BYTES } else { 0 };
        let share = SHARED_BYTES / flags.namespaces + for_secrets;
        let limits = json!({"secrets": flags.secrets, "store-bytes": share});
        let body = json!({"spec": {"quota": {"cpus": 8}, "limits": limits}});
        times[0]
            .push(admin.time(Method::PUT, &format!("/objects/namespaces/n{number}"), &body).await?);
    }
    let body = json!({"spec": {"text": "x".repeat(100)}});
    for number in 0..flags.secrets {
        let namespace = if number % 2 == 0 { 0 } else { number / 2 % flags.namespaces };
        let path = format!("/objects/secrets/s{number}?namespace=n{namespace}");
        times[1].push(admin.time(Method::PUT, &path, &body).await?);
    }
    for (name, times) in ["namespace_create", "secret_create"].into_iter().zip(times) {
        // The mean, because the median would hide the half that is in one namespace.
        let mean = |part: &[f64]| part.iter().sum::<f64>() / part.len() as f64;
        let tenth = times.len() / 10;
        let ends = [mean(&times[..tenth]), mean(&times[times.len() - tenth..])];
        report.add(compared(name, ends, GROWTH_MAX));
        report.note(format!("{name}: p50 of all {:.2} ms", median(&times)));
    }
    Ok(())
}

async fn requests(count: usize, sides: &[Side; 2], report: &mut Report) -> anyhow::Result<()> {
    let create = async |side: &Side, number| {
        let app = json!({
            "id": format!("/{TEAM}/web-{number}"), "cmd": "sleep 1000", "instances": 0,
            "secrets": {"own": {"source": "s0"}}, "env": {"SECRET": {"secret": "own"}},
        });
        let took = side.member.time(Method::POST, "/v2/apps", &app).await?;
        side.member.until("/v2/deployments", "[]").await?;
        Ok(took)
    };
    // A namespace may have 1,000 apps.
    report.add(compared(
        "app_create",
        medians(sides, (count / 10).min(900), create).await?,
        SLOWDOWN_MAX,
    ));
    for (name, path) in [
        ("app_read", format!("/v2/apps/{TEAM}/web-0")),
        ("secret_list", format!("/objects/secrets?namespace={TEAM}")),
        ("token_check", "/auth/whoami".to_owned()),
    ] {
        let get = async |side: &Side, _| side.member.time(Method::GET, &path, &Value::Null).await;
        report.add(compared(name, medians(sides, count, get).await?, SLOWDOWN_MAX));
    }
    Ok(())
}

fn compared(name: &'static str, [limit, value]: [f64; 2], most: f64) -> Figure {
    Figure {
        name,
        unit: "ms",
        runs: vec![value],
        limit: vec![limit],
        must: Must::RatioAtMost(most),
    }
}

impl Side {
    /// One master, Marathon, simulated agents, and a team with ten secrets.
    async fn start(flags: &Flags, place: &Place) -> anyhow::Result<Self> {
        let mut cluster = secured::start(place).await?;
        secured::add_team(&cluster).await?;
        let (admin, body) = (secured::admin(&cluster), json!({"spec": {"text": "value"}}));
        for number in 0..10 {
            admin
                .call(Method::PUT, &format!("/objects/secrets/s{number}?namespace={TEAM}"), &body)
                .await?;
        }
        let marathon = secured::marathon(place, &mut cluster).await?;
        cluster.add_hollow(AGENTS, &agent_resources(AGENTS, RUNS * flags.tasks)).await?;
        let member = Caller::new(
            format!("https://{}", cluster.address),
            Some(secured::member(&cluster).await?),
        );
        Ok(Self { _marathon: marathon, cluster, member })
    }

    /// Kills the master. Returns the milliseconds until it leads again and shows a secret.
    async fn restart(&mut self) -> anyhow::Result<f64> {
        let (cluster, began) = (&mut self.cluster, Instant::now());
        cluster.masters.lose(cluster.address, false)?;
        cluster.masters.restore(cluster.address, &cluster.http).await?;
        self.member.until(&format!("/objects/secrets/s0?namespace={TEAM}"), "{").await?;
        Ok(since(began))
    }
}
