//! What the agent is run with: flags, checked.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr};
use std::path::PathBuf;
use std::time::Duration;

use meros_agent_base::flag_value::{bad, span, value_or_file};
use meros_agent_containers::additions::AllAdditions;
use meros_agent_containers::gpus::Gpus;
use meros_agent_storage::image_volumes::ImageVolumes;
use meros_agent_storage::limits::Limits;
use meros_proto::attributes::Attributes;
use meros_proto::containers::RuntimeKind;
use meros_proto::required::Required;
use meros_proto::resources::{Ranges, Resources, Role};
use meros_proto::v1::DomainInfo;
use meros_proto::{json, spans};
use meros_runtime::host_name;
use meros_runtime::tls::accept::TlsMode;
use meros_runtime::tls::token::Invitation;
use tokio_util::sync::CancellationToken;

use crate::executor::settings::LaunchSettings;
use crate::flags::Flags;
use crate::simulation::terms::Simulation;

pub use meros_agent_services::Resolver;

pub use crate::executor::settings::Overhead;
pub use crate::executor::socket::Settings as SocketSettings;
pub use crate::flags::Recover;
pub use crate::oversubscription::settings::{
    Settings as OversubscriptionSettings, Source as OversubscriptionSource,
};
pub use crate::reconfigure::ReconfigurationPolicy;
pub use meros_agent_base::flag_value::ConfigError;
pub use meros_agent_base::sandbox::gc::Settings as GcSettings;
pub use meros_agent_base::sandbox::quota::Settings as QuotaSettings;
pub use meros_agent_containers::fetcher::settings::Settings as FetcherSettings;

/// What the agent is run with.
#[derive(Debug, Clone)]
pub struct Config {
    /// Masters as `host:port`, at least one.
    pub masters: Vec<String>,
    /// How the agent gets a certificate, if it has none yet.
    pub join: Option<Invitation>,
    /// What the port accepts.
    pub tls: TlsMode,
    /// Address to listen on.
    pub ip: IpAddr,
    /// Port to listen on; 0 takes a free one.
    pub port: u16,
    /// Address under which others reach the agent; `None`: found by itself.
    pub advertise_ip: Option<IpAddr>,
    /// Port under which others reach the agent; `None`: the one listened on.
    pub advertise_port: Option<u16>,
    /// Name under which the host is offered.
    pub hostname: String,
    /// The agent's log and the tasks' sandboxes. Made if it isn't there.
    pub work_dir: PathBuf,
    /// What the host has in the form of `--resources`; what isn't named is measured.
    pub resources: Option<String>,
    /// The host's attributes, for constraints.
    pub attributes: Attributes,
    /// Those of the CDI files.
    pub gpus: Gpus,
    /// Where the host is.
    pub domain: Option<DomainInfo>,
    /// Role of resources that are given none.
    pub default_role: Role,
    /// What may have changed about an agent that keeps its id.
    pub reconfiguration: ReconfigurationPolicy,
    /// Whether anything may have changed after a reboot.
    pub keeps_id_after_reboot: bool,
    /// Whether its program has the [command](crate::upgrade_step) that upgrades this host.
    pub upgrades_host: bool,
    /// What is done with the tasks of an earlier agent.
    pub recover: Recover,
    /// How long tasks are kept alive without an agent.
    pub recovery_timeout: Duration,
    /// What a shutdown of the agent means for its tasks.
    pub on_shutdown: OnShutdown,
    /// Cancelled when the agent is to leave for good, whatever [`Config::on_shutdown`] says.
    pub leave: CancellationToken,
    /// How long an executor may take from its start until it subscribes.
    pub executor_registration: Duration,
    /// How long an executor may take to come back after the agent was started anew.
    pub executor_reregistration: Duration,
    /// How long tasks have to end when their framework or the agent goes.
    pub shutdown_grace: Duration,
    /// From a kill to SIGTERM for tasks with ports.
    pub kill_delay: Duration,
    /// What a task may use on top of what it asked for.
    pub overhead: Overhead,
    /// What every task's environment starts with.
    pub task_environment: BTreeMap<String, String>,
    /// Whether tasks run as the users that they name.
    pub switch_user: bool,
    /// Whether callers without a principal may run commands in containers.
    pub anonymous_exec: bool,
    /// Who is admitted, and the audit log.
    pub guard: meros_access::GuardFlags,
    /// The container runtimes that the agent has; `None`: the built-in one and all that were injected.
    pub containerizers: Option<BTreeSet<RuntimeKind>>,
    /// Where a container with a file system of its own has its sandbox.
    pub sandbox_directory: String,
    /// Where the secrets of tasks are kept. `None`: in a usual place.
    pub secrets_dir: Option<PathBuf>,
    /// Where Docker volume plugins have their sockets. `None`: in Docker's places.
    pub volume_plugins_dir: Option<PathBuf>,
    /// Where plugins are installed. `None`: the agent runs none.
    pub plugins_dir: Option<meros_plugin_host::Directory>,
    /// The unix socket for executors.
    pub executor_socket: SocketSettings,
    /// What is done with the URIs of commands.
    pub fetcher: FetcherSettings,
    /// How long old sandboxes stay.
    pub gc: GcSettings,
    /// Whether the disk is a limit.
    pub quota: QuotaSettings,
    /// Images and isolation in the built-in runtime.
    pub containers: meros_agent_containers::containerizer::Flags,
    /// DNS and load balancing.
    pub services: meros_agent_services::Flags,
    /// The cluster's networks.
    pub networks: meros_agent_members::Flags,
    /// Set for agents of one process that have one part in those networks.
    pub shared_networks: Option<meros_agent_members::SharedNetworks>,
    /// Agents of one process that share it have one DNS server and load balancer.
    pub resolver: Resolver,
    /// Ports that are never published; `None`: all that the agent offers.
    pub unpublished_ports: Option<Ranges>,
    /// Rotation of tasks' output.
    pub task_logs: meros_agent_base::sandbox::logs::Flags,
    /// Where tasks' output is forwarded to, if anywhere.
    pub syslog: Option<meros_agent_syslog::Settings>,
    /// What is lent a second time.
    pub oversubscription: OversubscriptionSettings,
    /// Whether tasks are put into cgroups where possible.
    pub cgroups: bool,
    /// Whether `cpus` is a ceiling.
    pub cfs_quota: bool,
    /// The executable of the launcher process, and what makes it one.
    pub launcher: LauncherCommand,
    /// Many hollow agents in place of one that runs tasks.
    pub simulation: Option<Simulation>,
}

/// What becomes of the tasks when the agent is shut down.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum OnShutdown {
    /// They run on without an agent for the recovery timeout. The next one takes them up.
    Keep,
    /// They are ended first, and the agent leaves its cluster for good.
    Leave,
}

/// How the launcher process is started.
#[derive(Debug, Clone)]
pub struct LauncherCommand {
    /// The executable.
    pub exe: PathBuf,
    /// Arguments with which it calls [`meros_agent_containers::launcher::main`].
    pub args: Vec<String>,
}

impl TryFrom<Flags> for Config {
    type Error = ConfigError;

    fn try_from(flags: Flags) -> Result<Self, ConfigError> {
        let named = flags.master.iter().map(String::as_str);
        let invited = flags.join.iter().flat_map(|invitation| invitation.masters());
        let masters = named.chain(invited).map(master).collect::<Result<_, _>>()?;
        let resources = flags.resources.map(|text| value_or_file(text, "resources")).transpose()?;
        let attributes =
            flags.attributes.map(|text| value_or_file(text, "attributes")).transpose()?;
        let gpus = Gpus::find(&flags.cdi_dirs).map_err(|error| bad("cdi-dirs", error))?;
        // Of two attributes with one name, the first counts.
        let attributes = Vec::from_iter(attributes.into_iter().chain(gpus.attributes()));
        let attributes = Attributes::parse(&attributes.join(";"));
        let exe = std::env::current_exe().map_err(ConfigError::Executable)?;
        let config = Self {
            masters,
            join: flags.join,
            tls: flags.tls,
            ip: flags.ip.unwrap_or(Ipv4Addr::LOCALHOST.into()),
            port: flags.port,
            advertise_ip: flags.advertise_ip,
            advertise_port: flags.advertise_port,
            hostname: flags.hostname.unwrap_or_else(host_name::own),
            work_dir: flags.work_dir,
            resources,
            gpus,
            attributes: attributes.map_err(|error| bad("attributes", error))?,
            domain: flags.domain.map(domain).transpose()?,
            default_role: Role::parse(&flags.default_role)
                .map_err(|error| bad("default-role", error))?,
            reconfiguration: flags.reconfiguration_policy,
            keeps_id_after_reboot: false,
            upgrades_host: false,
            recover: flags.recover,
            recovery_timeout: span("recovery-timeout", &flags.recovery_timeout)?,
            on_shutdown: OnShutdown::Keep,
            leave: CancellationToken::new(),
            executor_registration: span(
                "executor-registration-timeout",
                &flags.executor_registration_timeout,
            )?,
            executor_reregistration: span(
                "executor-reregistration-timeout",
                &flags.executor_reregistration_timeout,
            )?,
            kill_delay: span("kill-delay", &flags.kill_delay)?,
            shutdown_grace: span(
                "executor-shutdown-grace-period",
                &flags.executor_shutdown_grace_period,
            )?,
            overhead: overhead(&flags.command_task_overhead)?,
            task_environment: task_environment(flags.executor_environment_variables)?,
            switch_user: flags.switch_user,
            anonymous_exec: flags.anonymous_exec,
            guard: flags.guard.clone(),
            containerizers: flags.containerizers.map(|named| named.into_iter().collect()),
            sandbox_directory: sandbox_directory(flags.sandbox_directory)?,
            secrets_dir: flags.secrets_dir,
            volume_plugins_dir: flags.volume_plugins_dir,
            plugins_dir: None,
            executor_socket: flags.socket.into(),
            fetcher: flags.fetcher.try_into()?,
            gc: flags.gc.try_into()?,
            quota: flags.quota.try_into()?,
            containers: flags.containers,
            services: flags.services,
            networks: flags.networks,
            shared_networks: None,
            resolver: Resolver::default(),
            unpublished_ports: None,
            task_logs: flags.task_logs,
            syslog: flags.syslog.settings()?,
            oversubscription: flags.oversubscription.try_into()?,
            cgroups: !flags.no_cgroups,
            cfs_quota: flags.cgroups_enable_cfs,
            launcher: LauncherCommand { exe, args: vec!["launcher".to_owned()] },
            simulation: Simulation::of(&flags.simulate)?,
        };
        config.total_of(&Resources::new())?;
        Ok(config)
    }
}

impl Config {
    /// The agent only ends what another one has left.
    pub(crate) fn cleans_up(&self) -> bool {
        self.recover != Recover::Reconnect
    }

    /// What the host has: what was named, and of `measured` what wasn't.
    ///
    /// # Errors
    /// [`ConfigError::Flag`] when the named resources can't be read.
    pub fn total_of(&self, measured: &Resources) -> Result<Resources, ConfigError> {
        let named = self.resources.as_deref().unwrap_or_default();
        let mut total =
            Resources::parse(named, &self.default_role).map_err(|error| bad("resources", error))?;
        let names = Resources::names_in(named);
        for resource in measured.iter() {
            if !names.contains(resource.name()) {
                total.add(resource.clone());
            }
        }
        Ok(total)
    }
}

impl Config {
    /// How long tasks have to end when the agent goes: a part of the grace is kept for the report of their ends.
    pub(crate) fn shutdown_grace_of_tasks(&self) -> Duration {
        const REPORT: Duration = Duration::from_secs(1);
        self.shutdown_grace.saturating_sub(REPORT)
    }

    /// What everything is started with. `socket`: the one for executors.
    pub(crate) fn launch_settings(&self, socket: Option<PathBuf>) -> LaunchSettings {
        LaunchSettings {
            environment: self.task_environment.clone(),
            overhead: self.overhead,
            cfs_quota: self.cfs_quota,
            shutdown_grace: self.shutdown_grace,
            switch_user: self.switch_user,
            sandbox_directory: self.sandbox_directory.clone(),
            socket,
            recovery_timeout: self.recovery_timeout,
            reregistration_timeout: self.executor_reregistration,
            additions: AllAdditions::default(),
            image_volumes: ImageVolumes::default(),
            gpus: self.gpus.clone(),
            limits: Limits::default(),
            networks: None,
            resolver: self.resolver.clone(),
        }
    }

    /// The container runtimes of an agent that was given those of `injected`.
    pub(crate) fn runtimes(
        &self,
        injected: impl Iterator<Item = RuntimeKind>,
    ) -> BTreeSet<RuntimeKind> {
        let all: BTreeSet<RuntimeKind> = injected.chain([RuntimeKind::Mesos]).collect();
        match &self.containerizers {
            Some(named) => all.intersection(named).copied().collect(),
            None => all,
        }
    }

    /// The flags in effect, under Mesos's names, for those who ask.
    pub(crate) fn in_effect(&self) -> Vec<(&'static str, String)> {
        let names = |named: &BTreeSet<RuntimeKind>| {
            named.iter().map(|kind| kind.as_str()).collect::<Vec<_>>().join(",")
        };
        let containerizers = self.containerizers.as_ref().map(names);
        let mut flags = vec![
            ("attributes", self.attributes.to_string()),
            ("cgroups_enable_cfs", self.cfs_quota.to_string()),
            ("command_task_overhead", self.overhead.to_string()),
            ("domain", self.domain.as_ref().map(domain_text).unwrap_or_default()),
            ("containerizers", containerizers.unwrap_or_default()),
            ("default_role", self.default_role.to_string()),
            ("executor_registration_timeout", spans::text(self.executor_registration)),
            ("executor_reregistration_timeout", spans::text(self.executor_reregistration)),
            ("kill_delay", spans::text(self.kill_delay)),
            ("executor_shutdown_grace_period", spans::text(self.shutdown_grace)),
            ("executor_environment_variables", environment_text(&self.task_environment)),
            ("hostname", self.hostname.clone()),
            ("ip", self.ip.to_string()),
            ("isolation", self.containers.isolation.join(",")),
            ("master", self.masters.join(",")),
            ("no_cgroups", (!self.cgroups).to_string()),
            ("port", self.port.to_string()),
            ("reconfiguration_policy", self.reconfiguration.to_string()),
            ("recover", self.recover.to_string()),
            ("recovery_timeout", spans::text(self.recovery_timeout)),
            ("resources", self.resources.clone().unwrap_or_default()),
            ("sandbox_directory", self.sandbox_directory.clone()),
            ("switch_user", self.switch_user.to_string()),
            ("work_dir", self.work_dir.display().to_string()),
        ];
        flags.extend(self.executor_socket.in_effect());
        flags.extend(self.fetcher.in_effect());
        flags.extend(self.gc.in_effect());
        flags.extend(self.quota.in_effect());
        flags.extend(self.syslog.iter().map(|it| it.in_effect()));
        flags.extend(self.oversubscription.in_effect());
        flags
    }
}

fn master(text: &str) -> Result<String, ConfigError> {
    let text = &host_name::with_port(text, host_name::MASTER_PORT);
    // tonic takes anything for a URI's authority; an address without a port would become port 80.
    let valid = text
        .rsplit_once(':')
        .is_some_and(|(host, port)| !host.is_empty() && port.parse::<u16>().is_ok())
        && text.parse::<http::uri::Authority>().is_ok();
    if valid {
        Ok(text.to_owned())
    } else {
        Err(bad("master", format!("{text:?} is not HOST:PORT")))
    }
}

fn domain(text: String) -> Result<DomainInfo, ConfigError> {
    const FLAG: &str = "domain";
    let text = value_or_file(text, FLAG)?;
    let info: DomainInfo = json::from_slice(text.as_bytes()).map_err(|error| bad(FLAG, error))?;
    match info.missing_required().is_empty() && info.fault_domain.is_some() {
        true => Ok(info),
        false => Err(bad(FLAG, "it must name a region and a zone")),
    }
}

fn overhead(text: &str) -> Result<Overhead, ConfigError> {
    let parsed =
        Resources::parse(text, &Role::star()).map_err(|e| bad("command-task-overhead", e))?;
    Ok(Overhead { cpus: parsed.cpus(), mem: parsed.mem() })
}

fn sandbox_directory(path: String) -> Result<String, ConfigError> {
    match path.starts_with('/') {
        true => Ok(path),
        false => Err(bad("sandbox-directory", "it must be an absolute path")),
    }
}

fn task_environment(text: Option<String>) -> Result<BTreeMap<String, String>, ConfigError> {
    const FLAG: &str = "executor-environment-variables";
    let Some(text) = text else { return Ok(BTreeMap::new()) };
    let text = value_or_file(text, FLAG)?;
    serde_json::from_str(&text).map_err(|error| bad(FLAG, error))
}

/// As the flag takes it.
fn domain_text(domain: &DomainInfo) -> String {
    String::from_utf8_lossy(&json::to_vec(domain)).into_owned()
}

/// As the flag takes it.
fn environment_text(environment: &BTreeMap<String, String>) -> String {
    serde_json::to_string(environment).expect("a map of strings is JSON")
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::Parser;

    #[derive(Debug, Parser)]
    struct Line {
        #[command(flatten)]
        flags: Flags,
    }

    fn config(line: &str) -> Result<Config, ConfigError> {
        let words = ["agent"].into_iter().chain(line.split_whitespace());
        Config::try_from(Line::try_parse_from(words).expect("known flags").flags)
    }

    #[test]
    fn several_masters_are_taken_and_what_is_no_address_is_refused() {
        let masters = config("--master a,[::1]:5050").expect("two addresses").masters;
        assert_eq!(masters, ["a:5050", "[::1]:5050"]);
        for text in [":5050", "a:b", "a:70000", "zk://a:2181/mesos"] {
            let error = config(&format!("--master {text}")).expect_err(text);
            assert!(error.to_string().starts_with("--master: "), "{error}");
        }
    }

    #[test]
    fn what_is_named_is_not_measured() {
        let config = config("--master a:1 --resources cpus:4;mem(web):100").expect("valid");
        let star = Role::star();
        let measured = Resources::parse("cpus:8;mem:9;disk:7", &star).expect("valid");
        let total = config.total_of(&measured).expect("valid");
        assert_eq!(total, Resources::parse("cpus:4;mem(web):100;disk:7", &star).expect("valid"));
    }

    #[test]
    fn a_flag_that_makes_no_sense_is_named() {
        for (line, flag) in [
            ("--resources cpus", "--resources: "),
            ("--resources file:///nonexistent/x", "--resources: read /nonexistent/x"),
            ("--domain {}", "--domain: it must name"),
            ("--domain {\"fault_domain\":{\"region\":{}}}", "--domain: it must name"),
            ("--recovery-timeout soon", "--recovery-timeout: "),
            ("--executor-environment-variables {\"A\":1}", "--executor-environment-variables: "),
            ("--command-task-overhead x", "--command-task-overhead: "),
            ("--sandbox-directory sandbox", "--sandbox-directory: "),
        ] {
            let error = config(&format!("--master a:1 {line}")).expect_err(line).to_string();
            assert!(error.starts_with(flag), "{error}");
        }
    }

    #[test]
    fn a_resource_that_is_named_as_zero_is_not_measured() {
        let parse = |text| Resources::parse(text, &Role::star()).expect("valid");
        let json = r#"[{"name":"disk","type":"SCALAR","scalar":{"value":0}}]"#;
        for (named, total) in [("disk:0;ports:[]", "cpus:8"), (json, "cpus:8;ports:[1-2]")] {
            let config = config(&format!("--master a:1 --resources {named}")).expect("valid");
            assert_eq!(
                config.total_of(&parse("cpus:8;disk:7;ports:[1-2]")).expect("valid"),
                parse(total)
            );
        }
    }
}
