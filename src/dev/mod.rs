//! `meros dev`: a whole cluster in one process, on loopback, with apps deployed on it.
//!
//! Starts the roles ([`cluster`]), deploys the given files through Marathon's API, prints the result
//! ([`report`]), and ends all tasks and roles at a signal. It serves only some [`clients`].

mod clients;
mod cluster;
mod marathon_flags;
mod networks;
mod ports;
mod report;

use std::ops::RangeInclusive;
use std::path::PathBuf;
use std::process::ExitCode;
use std::sync::Arc;

use meros_agent::ClusterRegistry;
use meros_cli::default_network::{Omitted, keep_private};
use meros_cli::{Api, Definitions, EXIT_FAILED, Failure, Follower, Progress, fail, outln};
use meros_plugin_api::container_runtime::RuntimeFactory;
use meros_proto::containers::RuntimeKind;
use meros_sdk::http::Method;
use tokio_util::sync::CancellationToken;

use crate::{EXIT_NOT_STARTED, containerizers, file_limit, signal, telemetry};
use clients::Clients;
use cluster::{Cluster, Plan};
use marathon_flags::MarathonFlags;
use networks::Networks;

/// Arguments of `meros dev`.
#[derive(Debug, clap::Args)]
pub(crate) struct Flags {
    /// YAML or JSON files or folders of them: apps to deploy; `-` reads standard input
    #[arg(value_name = "FILE")]
    files: Vec<PathBuf>,
    /// Number of agents
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u8).range(1..=64))]
    agents: u8,
    /// Directory for all state: apps are still there at the next start with it [default: a
    /// temporary one, removed at the end unless it has volumes]
    #[arg(long, value_name = "DIR")]
    work_dir: Option<PathBuf>,
    /// Also serve the users with these ids, who can then run commands as you [default: only root and you]
    #[arg(long, value_name = "UID,...", value_delimiter = ',')]
    allow_user: Vec<u32>,
    /// Port of the master [default: 5050, or the next free one]
    #[arg(long, value_name = "PORT")]
    master_port: Option<u16>,
    /// Port of Marathon [default: 8080, or the next free one]
    #[arg(long, value_name = "PORT")]
    marathon_port: Option<u16>,
    /// Port of the batch framework [default: 4400, or the next free one; any with --master-port 0]
    #[arg(long, value_name = "PORT")]
    batch_port: Option<u16>,
    /// Don't start the batch framework
    #[arg(long, conflicts_with = "batch_port")]
    no_batch: bool,
    /// Port of the gateway for HTTP, which opens once an app has a domain [default: 8880, or the next free one]
    #[arg(long, value_name = "PORT")]
    gateway_port: Option<u16>,
    /// The same for HTTPS [default: 8443, or the next free one]
    #[arg(long, value_name = "PORT")]
    gateway_tls_port: Option<u16>,
    /// The ports that the agents share out among themselves for tasks. A second cluster on this host needs others
    #[arg(long, value_name = "FIRST-LAST", default_value = "21000-31999", value_parser = ports::parse_range)]
    task_ports: RangeInclusive<u16>,
    /// Run the programs in its folders `task`, `secrets` and `admission` as plugins
    #[arg(long, env = "MEROS_PLUGINS_DIR", value_name = "DIR")]
    plugins_dir: Option<PathBuf>,
    #[command(flatten)]
    networks: networks::Flags,
    #[command(flatten)]
    marathon: MarathonFlags,
}

/// Runs the cluster until a signal.
pub(crate) fn run(flags: Flags) -> ExitCode {
    telemetry::start(telemetry::DEV, None);
    file_limit::raise();
    meros_agent::launcher::take_short_turns();
    let apps = match Definitions::read(&flags.files) {
        Ok(apps) => apps,
        Err(failure) => return fail(EXIT_NOT_STARTED, failure),
    };
    let registry = ClusterRegistry::default();
    let runtimes = match container_runtimes(&apps, &registry) {
        Ok(runtimes) => runtimes,
        Err(failure) => return fail(EXIT_NOT_STARTED, failure),
    };
    let runtime = match tokio::runtime::Runtime::new() {
        Ok(runtime) => runtime,
        Err(error) => return fail(EXIT_NOT_STARTED, error),
    };
    let clients = Clients::new(&flags.allow_user);
    meros_runtime::local_clients::restrict(clients.clone());
    runtime.block_on(async {
        let (plan, shutdown) = match (Plan::of(flags, runtimes, registry), signal::shutdown()) {
            (Ok(plan), Ok(shutdown)) => (plan, shutdown),
            (Err(failure), _) => return fail(EXIT_NOT_STARTED, failure),
            (_, Err(error)) => return fail(EXIT_NOT_STARTED, error),
        };
        let mut cluster = match Cluster::start(&plan).await {
            Ok(cluster) => cluster,
            Err(failure) => return fail(EXIT_NOT_STARTED, failure),
        };
        clients.add_agents(&cluster.agents);
        let served = serve(&mut cluster, &plan.networks, apps, &shutdown).await;
        outln!("\nstopping: tasks are being ended");
        let stopped = cluster.stop().await;
        match served.and(stopped) {
            Ok(()) => {
                outln!("stopped");
                ExitCode::SUCCESS
            }
            Err(failure) => fail(EXIT_FAILED, failure),
        }
    })
}

/// The runtimes of the agents: the host's Docker daemon, if there is one.
///
/// # Errors
/// An app needs Docker and there is none: Marathon would try to start it forever.
fn container_runtimes(
    apps: &Definitions,
    registry: &ClusterRegistry,
) -> Result<Vec<Arc<dyn RuntimeFactory>>, Failure> {
    let mut docker = docker_flags()?;
    docker.registries = cluster::flags::<meros_agent::containerizer::Flags>(&[])?.image_settings();
    docker.registries.cluster = registry.clone();
    // Naming a socket that doesn't exist is the only way to do without the host's daemon here.
    let runtimes = containerizers::factories(None, &docker).map_err(Failure::new)?;
    let has_docker = runtimes.iter().any(|it| it.kind() == RuntimeKind::Docker && !it.is_standby());
    match (apps.docker_app(), meros_agent::host_probes::without_namespaces()) {
        (Some(app), Some(why)) if !has_docker => Err(Failure::new(format!(
            "{app} has an image, but this user has no Docker daemon to use, and {why}"
        ))
        .hint("`meros doctor` checks this host; DOCKER_HOST=unix://PATH names another socket")),
        _ => Ok(runtimes),
    }
}

/// Docker's settings, from the environment.
pub(crate) fn docker_flags() -> Result<meros_docker::Flags, Failure> {
    // Ended containers are removed at once, since no agent is left to do so later.
    cluster::flags(&[("--docker-remove-delay", "0secs".to_owned())])
}

/// Prints the addresses, deploys the apps, and waits for the signal.
async fn serve(
    cluster: &mut Cluster,
    networks: &Networks,
    apps: Definitions,
    shutdown: &CancellationToken,
) -> Result<(), Failure> {
    let marathon = Api::marathon(&cluster.marathon.to_string());
    let master = cluster.master.to_string();
    let networks = networks.describe(&Api::master(&master)).await?;
    report::addresses(cluster, &networks);
    if apps.is_empty() {
        let stored: serde_json::Value = marathon.get("/v2/apps").await?;
        report::how_to_submit(cluster, stored["apps"].as_array().map_or(0, Vec::len));
    } else {
        tokio::select! {
            deployed = deploy(&marathon, &master, apps) => deployed?,
            () = shutdown.cancelled() => return Ok(()),
            failure = cluster.failed() => return Err(failure),
        }
    }
    tokio::select! {
        () = shutdown.cancelled() => Ok(()),
        failure = cluster.failed() => Err(failure),
    }
}

async fn deploy(marathon: &Api, master: &str, mut apps: Definitions) -> Result<(), Failure> {
    keep_private(&mut apps, marathon, Omitted::Kept).await?;
    let ids = apps.ids();
    outln!("deploying {}", ids.join(", "));
    let mut follower = Follower::start(marathon, master, &ids, Progress::Shown).await;
    for (path, apps) in apps.requests() {
        let answer = marathon
            .deploy(Method::PUT, &format!("{path}?force=true"), Some(&apps.to_body()))
            .await;
        marathon.print_warnings(&|path| apps.locate(path));
        let (id, _) = answer.map_err(|failure| failure.name_fields(|path| apps.locate(path)))?;
        if follower.follow(marathon, &id).await? {
            follower.say_done(&id);
        }
    }
    report::instances(marathon, &ids).await
}
