//! The agent's command line. Names are Mesos's where it has one, with dashes.

use std::fmt;
use std::net::IpAddr;
use std::path::PathBuf;

use meros_proto::containers::RuntimeKind;
use meros_runtime::tls::accept::TlsMode;
use meros_runtime::tls::token::Invitation;

use crate::reconfigure::ReconfigurationPolicy;

/// Runs tasks on this host.
#[derive(Debug, Clone, clap::Args)]
pub struct Flags {
    /// Masters to register with, in any order; IPv6 addresses in brackets.
    #[arg(
        long,
        env = "MEROS_MASTER",
        value_name = "HOST:PORT[,HOST:PORT...]",
        value_delimiter = ',',
        required_unless_present = "join"
    )]
    pub master: Vec<String>,

    /// Join a cluster that has certificates, with a token that one of its masters printed.
    #[arg(long, env = "MEROS_JOIN", value_name = "TOKEN@HOST:PORT", hide_env_values = true)]
    pub join: Option<Invitation>,

    /// What the API's port accepts, with the certificate of --join: `prefer` allows TLS and plain text. With
    /// `require`, plain text remains for /health and for executors.
    #[arg(long, env = "MEROS_AGENT_TLS", value_name = "off|prefer|require", default_value = "off")]
    pub tls: TlsMode,

    /// Address to listen on. Default: 0.0.0.0 with credentials or --allow-anonymous, otherwise 127.0.0.1.
    /// With 0.0.0.0, the one that routes to the master is announced.
    #[arg(long, env = "MEROS_IP")]
    pub ip: Option<IpAddr>,

    /// Port to listen on; 0 takes a free one.
    #[arg(long, env = "MEROS_PORT", default_value_t = 5051)]
    pub port: u16,

    /// Address under which others reach this agent, when it isn't the one listened on.
    #[arg(long, env = "MEROS_ADVERTISE_IP")]
    pub advertise_ip: Option<IpAddr>,

    /// Port under which others reach this agent, when it isn't the one listened on.
    #[arg(long, env = "MEROS_ADVERTISE_PORT")]
    pub advertise_port: Option<u16>,

    /// Name under which the host is offered [default: the host's own]. It is 127.0.0.1 if that is the default of --ip.
    #[arg(long, env = "MEROS_HOSTNAME")]
    pub hostname: Option<String>,

    /// Where the agent keeps its log and the tasks' sandboxes.
    #[arg(long, env = "MEROS_WORK_DIR", default_value = "/var/lib/meros/agent")]
    pub work_dir: PathBuf,

    /// What this host has, as `cpus:4;mem:2048;ports:[31000-32000]`, as JSON, or in a file
    /// (`file:///path`). What is not named is measured.
    #[arg(long, env = "MEROS_RESOURCES")]
    pub resources: Option<String>,

    /// What tells this host from others, as `rack:r1;zone:a`.
    #[arg(long, env = "MEROS_ATTRIBUTES")]
    pub attributes: Option<String>,

    /// Where this host is, as `{"fault_domain":{"region":{"name":"eu"},"zone":{"name":"eu-1"}}}`, or in
    /// a file (`file:///path`). The masters need a domain too.
    #[arg(long, env = "MEROS_DOMAIN", value_name = "JSON")]
    pub domain: Option<String>,

    /// Role that resources belong to when `--resources` names none for them.
    #[arg(long, env = "MEROS_DEFAULT_ROLE", default_value = "*")]
    pub default_role: String,

    /// What may change about the agent while it keeps its id and its tasks.
    #[arg(long, env = "MEROS_RECONFIGURATION_POLICY", value_enum, default_value_t)]
    pub reconfiguration_policy: ReconfigurationPolicy,

    /// What is done with the tasks of an earlier agent. `cleanup` ends them and itself; what starts next is a new
    /// agent, which may differ from the earlier one in everything.
    #[arg(long, env = "MEROS_RECOVER", value_enum, default_value_t)]
    pub recover: Recover,

    /// How long tasks are kept alive without an agent, as `15mins`.
    #[arg(long, env = "MEROS_RECOVERY_TIMEOUT", default_value = "15mins")]
    pub recovery_timeout: String,

    /// How long an executor may take from its start until it subscribes, as `1mins`. What is fetched for it
    /// before that doesn't count.
    #[arg(long, env = "MEROS_EXECUTOR_REGISTRATION_TIMEOUT", default_value = "1mins")]
    pub executor_registration_timeout: String,

    /// How long an executor may take to come back after the agent was started anew, as `15secs`.
    #[arg(long, env = "MEROS_EXECUTOR_REREGISTRATION_TIMEOUT", default_value = "15secs")]
    pub executor_reregistration_timeout: String,

    /// How long tasks have to end when their framework or the agent goes, as `5secs`; a second of it
    /// is kept for the report.
    #[arg(long, env = "MEROS_EXECUTOR_SHUTDOWN_GRACE_PERIOD", default_value = "5secs")]
    pub executor_shutdown_grace_period: String,

    /// Time between TASK_KILLING and SIGTERM for tasks with ports and services in networks, in which load
    /// balancers withdraw them. A task's label MEROS_KILL_DELAY overrides it.
    #[arg(long, env = "MEROS_KILL_DELAY", default_value = "1secs")]
    pub kill_delay: String,

    /// What a task may use on top of what it asked for, since tasks that were sized for Mesos had
    /// that much from their executor.
    #[arg(long, env = "MEROS_COMMAND_TASK_OVERHEAD", default_value = "cpus:0.1;mem:32")]
    pub command_task_overhead: String,

    /// Variables that every task starts with, as a JSON object of strings, or in a file
    /// (`file:///path`). A task's own come on top. Without it a task has a plain PATH.
    #[arg(long, env = "MEROS_EXECUTOR_ENVIRONMENT_VARIABLES", value_name = "JSON")]
    pub executor_environment_variables: Option<String>,

    /// Run tasks as the users that they or their frameworks name, and not as the agent's own. Only root can.
    #[arg(long, env = "MEROS_SWITCH_USER", value_name = "BOOL", default_value_t = true,
          default_missing_value = "true", num_args = 0..=1, require_equals = true,
          action = clap::ArgAction::Set)]
    pub switch_user: bool,

    /// Who is admitted, and the audit log.
    #[command(flatten)]
    pub guard: meros_access::GuardFlags,

    /// Allow exec, attach and the launch of containers without authentication: everybody who reaches the agent can run
    /// commands on its host.
    #[arg(long, env = "MEROS_ANONYMOUS_EXEC")]
    pub anonymous_exec: bool,

    /// Which container runtimes the agent has: `mesos`, `docker` or both. Without it there is the built-in one, and
    /// Docker if its daemon's socket exists when the agent starts.
    #[arg(long, env = "MEROS_CONTAINERIZERS", value_name = "NAME[,NAME...]", value_delimiter = ',',
          value_parser = runtime)]
    pub containerizers: Option<Vec<RuntimeKind>>,

    /// Where containers with a file system of their own have their sandbox.
    #[arg(
        long,
        env = "MEROS_SANDBOX_DIRECTORY",
        value_name = "PATH",
        default_value = "/mnt/mesos/sandbox"
    )]
    pub sandbox_directory: String,

    /// A folder on a tmpfs for the secrets of tasks. Default: /run, or without root $XDG_RUNTIME_DIR; else /dev/shm.
    #[arg(long, env = "MEROS_SECRETS_DIR", value_name = "DIR")]
    pub secrets_dir: Option<PathBuf>,

    /// The folder with the sockets of Docker volume plugins. Default: where Docker looks for them.
    #[arg(long, env = "MEROS_VOLUME_PLUGINS_DIR", value_name = "DIR")]
    pub volume_plugins_dir: Option<PathBuf>,

    /// Offer the GPUs that the CDI files in these folders describe.
    #[arg(
        long,
        env = "MEROS_CDI_DIRS",
        value_name = "DIRS",
        value_delimiter = ',',
        default_value = "/etc/cdi,/var/run/cdi"
    )]
    pub cdi_dirs: Vec<PathBuf>,

    /// Don't put tasks into cgroups, also where the host would let us: nothing limits them then.
    #[arg(long, env = "MEROS_NO_CGROUPS")]
    pub no_cgroups: bool,

    /// Make `cpus` a ceiling, and not only a share of a busy host.
    #[arg(long, env = "MEROS_CGROUPS_ENABLE_CFS")]
    pub cgroups_enable_cfs: bool,

    /// The executors' socket.
    #[command(flatten)]
    pub socket: crate::executor::socket::Flags,

    /// Fetching.
    #[command(flatten)]
    pub fetcher: meros_agent_containers::fetcher::settings::Flags,

    /// Old sandboxes.
    #[command(flatten)]
    pub gc: meros_agent_base::sandbox::gc::Flags,

    /// Disk quotas.
    #[command(flatten)]
    pub quota: meros_agent_base::sandbox::quota::Flags,

    /// Oversubscription.
    #[command(flatten)]
    pub oversubscription: crate::oversubscription::settings::Flags,

    /// Images and isolation.
    #[command(flatten)]
    pub containers: meros_agent_containers::containerizer::Flags,

    /// DNS and load balancing.
    #[command(flatten)]
    pub services: meros_agent_services::Flags,

    /// The cluster's networks.
    #[command(flatten)]
    pub networks: meros_agent_members::Flags,

    /// Rotation of tasks' output.
    #[command(flatten)]
    pub task_logs: meros_agent_base::sandbox::logs::Flags,

    /// Forwarding of tasks' output.
    #[command(flatten)]
    pub syslog: meros_agent_syslog::Flags,

    /// Hollow agents.
    #[command(flatten)]
    pub simulate: crate::simulation::flags::Flags,
}

/// What is done with the tasks of an earlier agent.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, clap::ValueEnum)]
pub enum Recover {
    /// The agent takes them up.
    #[default]
    Reconnect,
    /// The agent ends them, and then itself. It never speaks to a master.
    Cleanup,
    /// The same when the host shuts down: each task gets its own grace period, and the next agent keeps the id and
    /// reports the ends.
    Stop,
}

impl fmt::Display for Recover {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Reconnect => "reconnect",
            Self::Cleanup => "cleanup",
            Self::Stop => "stop",
        })
    }
}

fn runtime(name: &str) -> Result<RuntimeKind, String> {
    let known = [RuntimeKind::Mesos, RuntimeKind::Docker];
    let named = known.into_iter().find(|kind| kind.as_str() == name.trim());
    named.ok_or_else(|| "there are mesos and docker".to_owned())
}
