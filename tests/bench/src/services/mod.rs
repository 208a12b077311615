//! DNS and load balancing of one real agent, for apps on simulated agents.
//!
//! It runs as root in a network namespace of its own, beside unbound and HAProxy where installed.

mod changes;
mod connections;
mod queries;

use std::process::Command;
use std::time::Duration;

use serde_json::{Value, json};

use crate::cluster::Place;
use crate::deploy::Marathon;
use crate::report::Report;
use crate::role::Role;

/// The real agent's address. Tasks are on loopback, which so counts as another host.
const AGENT: &str = "198.51.100.1";
/// Marathon refuses a request that needs too much memory for its size.
const APPS_PER_REQUEST: usize = 2_000;
const RUNS: usize = 3;
const RUN_TIME: Duration = Duration::from_secs(3);

#[derive(Debug, clap::Args)]
pub(crate) struct Flags {
    /// How many services the large cluster has
    #[arg(long, default_value_t = 10_000)]
    services: usize,
    /// How many subscribers, which stand for agents, wait for a change at the end
    #[arg(long, default_value_t = 10_000)]
    subscribers: usize,
}

/// The script for the benchmark's own namespace.
pub(crate) fn set_up() -> String {
    format!("ip address add {AGENT} dev lo; ip route add default dev lo src {AGENT}")
}

pub(crate) async fn run(flags: &Flags, place: &Place, report: &mut Report) -> anyhow::Result<()> {
    connections::start_backends()?;
    // Before the agent's rules make the kernel track connections.
    let haproxy = connections::of_haproxy(place).await?;

    let cluster = place.with_hollow(200, "cpus:64;mem:65536;ports:[31000-32000]").await?;
    let work_dir = format!("--work-dir={}", cluster.dir.path().join("balancer").display());
    let (master, ip) = (format!("--master={}", cluster.address), format!("--ip={AGENT}"));
    let line = [
        "agent",
        &master,
        &ip,
        "--allow-anonymous",
        &work_dir,
        "--resources=cpus:0;mem:0;disk:0;ports:[]",
        "--no-cgroups",
    ];
    let agent = Role::start(place.binary(), &line)?.stopped_in_order();
    let marathon = Marathon::start(cluster).await?;

    connections::measure(&marathon, haproxy, report).await?;
    marathon.deploy("groups", &groups("few", 8)).await?;
    let with_few = changes::additions(&marathon, "early").await?;
    marathon.deploy("groups", &groups("many", flags.services)).await?;
    let with_many = changes::additions(&marathon, "late").await?;
    changes::report(with_few, with_many, report);
    queries::measure(place, &agent, flags.services.min(1_000), report).await?;
    let megabytes = |role: &Role| role.private_bytes().map(|bytes| bytes >> 20);
    report.note(format!(
        "with {} services the agent has {} MB",
        flags.services,
        megabytes(&agent)?
    ));
    changes::fan_out(&marathon, flags.subscribers, report).await
}

/// An app behind the virtual address `name:80`. Port 0 is any, and takes no service port.
fn app(name: &str, port: u16) -> Value {
    let port = json!({"port": port, "labels": {"VIP_0": format!("{name}:80")}});
    json!({"id": name, "cmd": "sleep 1000", "cpus": 0.1, "mem": 32, "requirePorts": true, "portDefinitions": [port]})
}

/// The first group has the id `name`.
fn groups(name: &str, count: usize) -> Vec<Value> {
    let apps = Vec::from_iter((0..count).map(|n| app(&format!("{name}{n}"), 0)));
    let id = |number| if number == 0 { name.to_owned() } else { format!("{name}-{number}") };
    let parts = apps.chunks(APPS_PER_REQUEST).enumerate();
    parts.map(|(number, apps)| json!({"id": id(number), "apps": apps})).collect()
}

fn is_installed(program: &str) -> bool {
    Command::new(program).arg("-h").output().is_ok()
}
