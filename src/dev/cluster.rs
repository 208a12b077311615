//! The roles of `meros dev`, started in order and stopped in reverse order.

use std::fmt::Display;
use std::fs;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::ops::RangeInclusive;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use clap::{Args, Parser};
use meros_agent::Inventory;
use meros_cli::Failure;
use meros_plugin_api::Plugins;
use meros_plugin_api::container_runtime::RuntimeFactory;
use meros_plugin_host::Directory;
use meros_proto::resources::Ranges;
use tempfile::TempDir;
use tokio::sync::oneshot;
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

use super::networks::Networks;
use super::{Flags, ports, report};
use crate::exposure::note::{self, Kind, Reach};

/// Ports, directory and size of the cluster.
pub(super) struct Plan {
    agents: u8,
    work_dir: PathBuf,
    master_port: u16,
    marathon_port: u16,
    batch_port: Option<u16>,
    /// For HTTP and HTTPS.
    gateway_ports: [u16; 2],
    /// Those that each agent offers.
    task_ports: Vec<RangeInclusive<u16>>,
    /// Those that the agents have beside the built-in one.
    container_runtimes: Vec<Arc<dyn RuntimeFactory>>,
    /// Their way to the cluster's images.
    registry: meros_agent::ClusterRegistry,
    /// More words of Marathon's command line.
    marathon_words: Vec<String>,
    plugins_dir: Option<Directory>,
    pub(super) networks: Networks,
    /// Removed at the end, unless it has volumes.
    temporary: Option<TempDir>,
}

impl Plan {
    /// Chooses free ports and a directory.
    pub(super) fn of(
        flags: Flags,
        container_runtimes: Vec<Arc<dyn RuntimeFactory>>,
        registry: meros_agent::ClusterRegistry,
    ) -> Result<Self, Failure> {
        let master_port = ports::choose("master", flags.master_port, 5050)?;
        let marathon_port = ports::choose("marathon", flags.marathon_port, 8080)?;
        let any = flags.master_port.filter(|port| *port == 0);
        // Not 80 and 443, which need root, and which apps such as marathon-lb may ask for.
        let gateway_ports = ports::choose_numbers([
            ("gateway", flags.gateway_port.or(any), 8880),
            ("gateway-tls", flags.gateway_tls_port.or(any), 8443),
        ])?;
        let requested = flags.batch_port.or(any);
        let batch_port = (!flags.no_batch)
            .then(|| ports::choose("batch", requested, meros_batch::PORT))
            .transpose()?;
        let task_ports = ports::share_out(&flags.task_ports, flags.agents)?;
        let networks = Networks::choose(&flags.networks, flags.agents)?;
        let plugins_dir =
            flags.plugins_dir.as_deref().map(Directory::named).transpose().map_err(Failure::new)?;
        let (work_dir, temporary) = match flags.work_dir {
            Some(dir) => (dir, None),
            None => {
                let dir = tempfile::Builder::new().prefix("meros-dev-").tempdir();
                let dir = dir.map_err(|error| {
                    Failure::new(format!("make a temporary folder: {error}"))
                        .hint("name one with --work-dir")
                })?;
                (dir.path().to_owned(), Some(dir))
            }
        };
        // Tasks of other users must reach their sandboxes, whatever the umask. The roles report errors.
        let _ = match &temporary {
            Some(_) => fs::set_permissions(&work_dir, fs::Permissions::from_mode(0o711)),
            None => meros_runtime::private::make_folder_with_mode(&work_dir, 0o755),
        };
        Ok(Self {
            agents: flags.agents,
            work_dir,
            master_port,
            marathon_port,
            batch_port,
            gateway_ports,
            task_ports,
            container_runtimes,
            registry,
            marathon_words: flags.marathon.words,
            plugins_dir,
            networks,
            temporary,
        })
    }

    /// The work directory of one role, with its note.
    fn folder_of(&self, kind: Kind, name: &str) -> String {
        let folder = self.work_dir.join(name);
        note::write(kind, &folder, Reach::Loopback);
        text(&folder)
    }

    /// Whether an agent has the data of a volume. One whose log can't be read may have.
    fn has_volumes(&self) -> bool {
        (1..=self.agents).any(|number| {
            let agent = self.work_dir.join(format!("agent-{number}"));
            let inventory = tempfile::tempdir_in(&self.work_dir)
                .and_then(|scratch| Inventory::read(&agent, scratch.path()));
            !inventory.is_ok_and(|it| it.volumes == 0 && it.named_volumes.is_empty())
        })
    }
}

impl Drop for Plan {
    fn drop(&mut self) {
        let Some(directory) = self.temporary.take() else { return };
        if self.has_volumes() {
            report::kept_volumes(&directory.keep(), self.agents);
        } else {
            // What can't be removed is left to the system's cleaning of temporary files.
            let _ = meros_agent::remove_tree(directory.path());
        }
    }
}

/// The running roles.
pub(super) struct Cluster {
    pub(super) master: SocketAddr,
    pub(super) marathon: SocketAddr,
    pub(super) batch: Option<SocketAddr>,
    pub(super) gateway_ports: [u16; 2],
    /// The addresses of the agents, in order.
    pub(super) agents: Vec<SocketAddr>,
    /// The frameworks and the gateway, then the agents, then the master.
    groups: Vec<Group>,
}

/// Roles that are stopped together.
struct Group {
    stop: CancellationToken,
    roles: JoinSet<Result<(), Failure>>,
}

impl Cluster {
    /// Starts master, agents and frameworks; returns when all of them listen.
    pub(super) async fn start(plan: &Plan) -> Result<Self, Failure> {
        let mut cluster = Self {
            master: SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), 0),
            marathon: SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), 0),
            batch: None,
            gateway_ports: plan.gateway_ports,
            agents: Vec::new(),
            groups: Vec::new(),
        };
        match cluster.start_roles(plan).await {
            Ok(()) => Ok(cluster),
            Err(failure) => {
                // A second failure would only hide the first.
                let _ = cluster.stop().await;
                Err(failure)
            }
        }
    }

    async fn start_roles(&mut self, plan: &Plan) -> Result<(), Failure> {
        let mut masters = Group::new();
        let begun = start_master(plan, &mut masters).await;
        self.groups.insert(0, masters);
        self.master = begun?;
        let mut agents = Group::new();
        let begun = start_agents(plan, self.master, &mut agents).await;
        self.groups.insert(0, agents);
        self.agents = begun?;
        let mut marathons = Group::new();
        let begun = start_marathon(plan, self.master, &mut marathons).await;
        self.groups.insert(0, marathons);
        self.marathon = begun?;

        if let Some(port) = plan.batch_port {
            // After Marathon, which scripts expect to be the first framework.
            let flags =
                flags::<meros_batch::Flags>(&framework_flags(plan, self.master, "batch", port))?;
            let mut config = meros_batch::Config::try_from(flags).map_err(not_started)?;
            config.service.plugins_dir.clone_from(&plan.plugins_dir);
            let bound = self.groups[0]
                .start("batch".to_owned(), config, Plugins::default(), meros_batch::run)
                .await?;
            self.batch = Some(bound.address);
        }
        start_gateway(plan, self.master, &mut self.groups[0]).await
    }

    /// Waits until a role ends by itself, which is always a failure.
    pub(super) async fn failed(&mut self) -> Failure {
        let ends = self.groups.iter_mut().map(|group| Box::pin(group.next_end()));
        futures_util::future::select_all(ends).await.0
    }

    /// Stops the frameworks first, so that they don't replace tasks; then the agents, which end their tasks; then the
    /// master.
    pub(super) async fn stop(self) -> Result<(), Failure> {
        let mut result = Ok(());
        for group in self.groups {
            group.stop.cancel();
            for ended in group.roles.join_all().await {
                result = result.and(ended);
            }
        }
        result
    }
}

impl Group {
    fn new() -> Self {
        Self { stop: CancellationToken::new(), roles: JoinSet::new() }
    }

    async fn next_end(&mut self) -> Failure {
        match self.roles.join_next().await {
            Some(Ok(Ok(()))) => Failure::new("a role stopped by itself"),
            Some(Ok(Err(failure))) => failure,
            Some(Err(error)) => Failure::new(format!("a role panicked: {error}")),
            None => std::future::pending().await,
        }
    }

    /// Starts a role, and waits until it listens.
    async fn start<C, B: Send + 'static, E: Display, R>(
        &mut self,
        name: String,
        config: C,
        plugins: Plugins,
        role: impl FnOnce(C, Plugins, CancellationToken, oneshot::Sender<B>) -> R,
    ) -> Result<B, Failure>
    where
        R: Future<Output = Result<(), E>> + Send + 'static,
    {
        let (ready, bound) = oneshot::channel();
        let running = role(config, plugins, self.stop.clone(), ready);
        self.roles.spawn(async move {
            running.await.map_err(|error| Failure::new(format!("{name}: {error}")))
        });
        match bound.await {
            Ok(bound) => Ok(bound),
            Err(_) => Err(self.next_end().await),
        }
    }
}

async fn start_master(plan: &Plan, group: &mut Group) -> Result<SocketAddr, Failure> {
    let mut given = vec![
        ("--ip", "127.0.0.1".to_owned()),
        ("--hostname", "127.0.0.1".to_owned()),
        ("--port", plan.master_port.to_string()),
        ("--work-dir", plan.folder_of(Kind::Master, "master")),
    ];
    if let Networks::On { pool, .. } = &plan.networks {
        given.push(("--network-pool", pool.clone()));
    }
    let flags = flags::<meros_master::Flags>(&given)?;
    let mut config = meros_master::Config::try_from(flags).map_err(not_started)?;
    config.plugins_dir.clone_from(&plan.plugins_dir);
    let bound =
        group.start("master".to_owned(), config, Plugins::default(), meros_master::run).await?;
    Ok(bound.address)
}

/// Starts the agents, which share the host: each offers all CPUs, a part of memory and disk, and its own ports. Each
/// has its own loopback address as hostname, so that they count as different hosts and their tasks can be reached.
async fn start_agents(
    plan: &Plan,
    master: SocketAddr,
    group: &mut Group,
) -> Result<Vec<SocketAddr>, Failure> {
    let environment = environment()?;
    // The master has created the work directory, whose disk is measured here.
    let host = meros_agent::resources::detect(&plan.work_dir);
    let share = format!(
        "cpus:{};mem:{:.0};disk:{:.0}",
        host.cpus(),
        host.mem().as_f64() / f64::from(plan.agents),
        host.disk().as_f64() / f64::from(plan.agents)
    );
    // Only one agent can offer a port of the host.
    let well_known = ports::well_known(plan.marathon_port);
    let resolver = meros_agent::config::Resolver::default();
    let credentials = super::docker_flags()?.docker_config;
    let mut addresses = Vec::new();
    for (number, task_ports) in (1..=plan.agents).zip(&plan.task_ports) {
        let work_dir = plan.folder_of(Kind::Agent, &format!("agent-{number}"));
        let mut offered = format!("{}-{}", task_ports.start(), task_ports.end());
        if number == 1 && !well_known.is_empty() {
            offered = format!("{well_known},{offered}");
        }
        let resources = format!("{share};ports:[{offered}]");
        let mut flags = flags::<meros_agent::Flags>(&[
            ("--master", master.to_string()),
            ("--ip", format!("127.0.0.{number}")),
            ("--hostname", format!("127.0.0.{number}")),
            ("--port", "0".to_owned()),
            ("--work-dir", work_dir),
            ("--resources", resources),
            ("--attributes", format!("rack:r{number}")),
            ("--executor-environment-variables", environment.clone()),
            ("--service-port-groups", "external,internal".to_owned()),
            ("--recovery-timeout", "10secs".to_owned()),
        ])?;
        // The agents share the host's GPUs, so each would offer the same ones.
        flags.cdi_dirs.clear();
        let mut config = meros_agent::Config::try_from(flags).map_err(not_started)?;
        config.containers.read_credentials(credentials.as_deref()).map_err(not_started)?;
        // The resources of an agent change with the number of agents.
        config.reconfiguration = meros_agent::config::ReconfigurationPolicy::Any;
        // Tasks must not outlive the cluster.
        config.on_shutdown = meros_agent::config::OnShutdown::Leave;
        // On loopback, where Marathon runs any command without authentication too.
        config.anonymous_exec = true;
        config.plugins_dir.clone_from(&plan.plugins_dir);
        // One DNS server and load balancer serve all agents. The well-known ports are for it, too.
        config.resolver = resolver.clone();
        config.shared_networks = match &plan.networks {
            Networks::On { shared, .. } => Some(shared.clone()),
            Networks::Off(_) => None,
        };
        config.networks.cluster_network = config.shared_networks.is_some();
        let all_ports = plan.task_ports.iter().map(|it| ((*it.start()).into(), (*it.end()).into()));
        config.unpublished_ports = Ranges::from_pairs(all_ports).ok();
        config.containers.cluster_registry = plan.registry.clone();
        let container_runtimes = plan.container_runtimes.clone();
        let plugins = Plugins { container_runtimes, ..Plugins::default() };
        let bound = group.start(format!("agent {number}"), config, plugins, agent).await?;
        addresses.push(bound.address);
    }
    Ok(addresses)
}

/// Runs an agent. If an operator removes it, the rest of the cluster goes on.
async fn agent(
    config: meros_agent::Config,
    plugins: Plugins,
    stop: CancellationToken,
    ready: oneshot::Sender<meros_agent::Bound>,
) -> Result<(), meros_agent::RunError> {
    meros_agent::run(config, plugins, stop.clone(), ready).await?;
    stop.cancelled().await;
    Ok(())
}

/// The environment of tasks: `meros` is in its PATH, since the examples run `meros serve`.
fn environment() -> Result<String, Failure> {
    const PATH: &str = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";
    let exe = std::env::current_exe().map_err(not_started)?;
    let path = match exe.parent() {
        Some(dir) => format!("{PATH}:{}", dir.display()),
        None => PATH.to_owned(),
    };
    Ok(serde_json::json!({ "PATH": path }).to_string())
}

async fn start_marathon(
    plan: &Plan,
    master: SocketAddr,
    group: &mut Group,
) -> Result<SocketAddr, Failure> {
    let own = framework_flags(plan, master, "marathon", plan.marathon_port);
    let flags = parse::<meros_marathon::Flags>(words(&own).chain(plan.marathon_words.clone()))?;
    let mut config = meros_marathon::Config::try_from(flags).map_err(not_started)?;
    config.service.plugins_dir.clone_from(&plan.plugins_dir);
    let bound =
        group.start("marathon".to_owned(), config, Plugins::default(), meros_marathon::run).await?;
    Ok(bound.address)
}

async fn start_gateway(plan: &Plan, master: SocketAddr, group: &mut Group) -> Result<(), Failure> {
    let flags = flags::<meros_gateway::Flags>(&[
        ("--master", master.to_string()),
        ("--ip", "127.0.0.1".to_owned()),
        ("--hostname", "127.0.0.1".to_owned()),
        ("--http-port", plan.gateway_ports[0].to_string()),
        ("--https-port", plan.gateway_ports[1].to_string()),
        ("--status-address", "127.0.0.1:0".to_owned()),
        ("--group", "*".to_owned()),
        ("--threads", "1".to_owned()),
        ("--work-dir", text(&plan.work_dir.join("gateway"))),
    ])?;
    let config = meros_gateway::Config::try_from(flags).map_err(not_started)?;
    let run = |config, _, stop, ready| meros_gateway::run(config, stop, ready);
    group.start("gateway".to_owned(), config, Plugins::default(), run).await.map(drop)
}

fn framework_flags(
    plan: &Plan,
    master: SocketAddr,
    folder: &str,
    port: u16,
) -> [(&'static str, String); 6] {
    [
        ("--master", master.to_string()),
        ("--ip", "127.0.0.1".to_owned()),
        ("--hostname", "127.0.0.1".to_owned()),
        ("--port", port.to_string()),
        ("--state", "file".to_owned()),
        ("--work-dir", plan.folder_of(Kind::Framework, folder)),
    ]
}

/// Parses a role's flags from a command line.
pub(super) fn flags<F: Args>(given: &[(&str, String)]) -> Result<F, Failure> {
    parse(words(given))
}

fn words(given: &[(&str, String)]) -> impl Iterator<Item = String> {
    given.iter().flat_map(|(flag, value)| [(*flag).to_owned(), value.clone()])
}

fn parse<F: Args>(words: impl Iterator<Item = String>) -> Result<F, Failure> {
    #[derive(Debug, Parser)]
    struct Line<F: Args> {
        #[command(flatten)]
        flags: F,
    }
    let line = Line::<F>::try_parse_from(["dev".to_owned()].into_iter().chain(words));
    line.map(|line| line.flags).map_err(not_started)
}

fn text(path: &Path) -> String {
    path.display().to_string()
}

fn not_started(error: impl Display) -> Failure {
    Failure::new(error.to_string())
}
