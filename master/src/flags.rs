//! The master's command line. Each flag also has an environment variable `MEROS_*`.
//!
//! Flags have Mesos's names where they exist. Their values are parsed here; checks of several flags
//! and derived settings are in [`crate::config`].

use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;
use std::time::Duration;

use clap::ArgAction;
use meros_master_core::allocator::Sorter;
use meros_master_core::registry::VERSION;
use meros_objects::kinds::network_pool::NetworkPool;
use meros_proto::cluster_version::ClusterVersion;
use meros_proto::required::Required;
use meros_proto::v1::DomainInfo;
use meros_proto::{json, sizes, spans};
use meros_runtime::tls::certificate::parse_server_name;
use meros_runtime::tls::token::Invitation;

use crate::limits::{Percent, RateLimit};

/// The protocols for clients without a certificate, once the cluster has certificates.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub enum Tls {
    /// TLS and plain text.
    #[value(alias = "allow")]
    Prefer,
    /// TLS only.
    Require,
}

#[derive(Debug, Clone, PartialEq, clap::Args)]
pub struct Flags {
    /// Address to listen on. Default: 0.0.0.0 with credentials or --allow-anonymous, otherwise 127.0.0.1.
    #[arg(long, env = "MEROS_IP", value_name = "ADDRESS")]
    pub ip: Option<IpAddr>,

    /// Port for HTTP and for agents; 0 takes any free one.
    #[arg(long, env = "MEROS_PORT", default_value_t = 5050)]
    pub port: u16,

    /// Address at which others reach this master, if it isn't the one listened on.
    #[arg(long, env = "MEROS_ADVERTISE_IP", value_name = "ADDRESS")]
    pub advertise_ip: Option<IpAddr>,

    /// Port at which others reach this master, if it isn't the one listened on.
    #[arg(long, env = "MEROS_ADVERTISE_PORT", value_name = "PORT")]
    pub advertise_port: Option<u16>,

    /// Name under which frameworks and browsers reach this master, if they can't resolve the host's
    /// own.
    #[arg(long, env = "MEROS_HOSTNAME", value_name = "NAME")]
    pub hostname: Option<String>,

    /// Directory for the registry. Only one master at a time can use it.
    #[arg(
        long,
        env = "MEROS_WORK_DIR",
        value_name = "DIR",
        default_value = "/var/lib/meros/master"
    )]
    pub work_dir: PathBuf,

    #[command(flatten)]
    pub guard: meros_access::GuardFlags,

    /// Let other hosts join this cluster: prints the commands for masters and agents.
    #[arg(long, env = "MEROS_INIT", conflicts_with = "join")]
    pub init: bool,

    /// Join the masters of a cluster with a token that one of them printed.
    #[arg(long, env = "MEROS_JOIN", value_name = "TOKEN@HOST:PORT", hide_env_values = true)]
    pub join: Option<Invitation>,

    /// Join as an observer: a copy without a vote, which an operator can promote.
    #[arg(long, env = "MEROS_OBSERVE", requires = "join")]
    pub observe: bool,

    /// For tests of upgrades: behave like a release that supports the registry's operations up to
    /// this version.
    #[arg(long, env = "MEROS_REGISTRY_VERSION", hide = true, default_value_t = VERSION,
          value_parser = clap::value_parser!(u32).range(i64::from(ClusterVersion::OLDEST.0)..=i64::from(VERSION)))]
    pub registry_version: u32,

    /// Protocols for tools and frameworks once the cluster has certificates: `prefer` allows TLS
    /// and plain text, `require` only TLS. The CA certificate for https://HOST:PORT is in the file
    /// authority.pem, in the work directory of each master and agent: frameworks and this program's
    /// commands use it if SSL_CERT_FILE names it.
    #[arg(long, env = "MEROS_TLS", value_name = "prefer|require", default_value = "prefer")]
    pub tls: Tls,

    /// Further host names and addresses for this master's certificate, separated by commas.
    #[arg(long, env = "MEROS_TLS_NAMES", value_name = "NAME,...", value_delimiter = ',',
          value_parser = parse_server_name)]
    pub tls_names: Vec<String>,

    /// A certificate with its chain in PEM, for the clients that ask for one of its names. Reloaded when it changes.
    #[arg(long, env = "MEROS_TLS_CERTIFICATE", value_name = "FILE", requires = "tls_key")]
    pub tls_certificate: Option<PathBuf>,

    /// The private key of --tls-certificate in PEM.
    #[arg(long, env = "MEROS_TLS_KEY", value_name = "FILE", requires = "tls_certificate")]
    pub tls_key: Option<PathBuf>,

    /// Also serve the API in plain text at this address, for clients without TLS. Use the same port on all masters.
    #[arg(long, env = "MEROS_PLAIN_ADDRESS", value_name = "IP:PORT")]
    pub plain_address: Option<SocketAddr>,

    /// Turn on networks across hosts with this pool of addresses, unless the cluster has a pool already.
    #[arg(long, env = "MEROS_NETWORK_POOL", value_name = "CIDR", value_parser = NetworkPool::of)]
    pub network_pool: Option<NetworkPool>,

    /// The cluster's name in web pages and `/state`.
    #[arg(long, env = "MEROS_CLUSTER", value_name = "NAME")]
    pub cluster: Option<String>,

    /// Time until declined or unused resources are offered to the same framework again. Longer
    /// values reduce the load of schedulers that decline often, shorter ones let them find free
    /// resources sooner.
    #[arg(long, env = "MEROS_ALLOCATION_INTERVAL", value_name = "TIME", default_value = "1secs",
          value_parser = duration)]
    pub allocation_interval: Duration,

    /// How often agents report what their tasks use. With shorter intervals autoscaling reacts sooner.
    /// Above a minute, charts have gaps.
    #[arg(long, env = "MEROS_USAGE_INTERVAL", value_name = "TIME", default_value = "15secs",
          value_parser = usage_interval)]
    pub usage_interval: Duration,

    /// How long a master has to be silent before it counts as dead.
    #[arg(long, env = "MEROS_DEAD_MASTER_TIMEOUT", value_name = "TIME", default_value = "10mins",
          value_parser = duration)]
    pub dead_master_timeout: Duration,

    /// Addresses at which to look for the other masters after all have moved.
    #[arg(long, env = "MEROS_PEERS", value_name = "HOST:PORT,...", value_delimiter = ',')]
    pub peers: Vec<String>,

    /// Interval of the pings to each agent. Multiplied by --max-agent-ping-timeouts, it is the time
    /// until a silent agent is unreachable.
    #[arg(long, env = "MEROS_AGENT_PING_TIMEOUT", value_name = "TIME", default_value = "15secs",
          value_parser = duration)]
    pub agent_ping_timeout: Duration,

    /// Number of consecutive unanswered pings after which an agent's tasks are unreachable.
    #[arg(long, env = "MEROS_MAX_AGENT_PING_TIMEOUTS", value_name = "N", default_value_t = 5,
          value_parser = clap::value_parser!(u32).range(1..))]
    pub max_agent_ping_timeouts: u32,

    /// Time that agents have to reregister after a restart of the master, before their tasks are
    /// unreachable.
    #[arg(long, env = "MEROS_AGENT_REREGISTER_TIMEOUT", value_name = "TIME",
          default_value = "10mins", value_parser = duration)]
    pub agent_reregister_timeout: Duration,

    /// Maximum rate at which silent agents are marked unreachable, such as `1/20mins`: leaves time
    /// to find the cause when many agents fail at once. Without it there is no limit.
    #[arg(long, env = "MEROS_AGENT_REMOVAL_RATE_LIMIT", value_name = "N/TIME")]
    pub agent_removal_rate_limit: Option<RateLimit>,

    /// Maximum share of the registered agents that a restarted master may mark unreachable because
    /// they didn't reregister. If more are missing, it stops instead.
    #[arg(
        long,
        env = "MEROS_RECOVERY_AGENT_REMOVAL_LIMIT",
        value_name = "PERCENT",
        default_value = "100%"
    )]
    pub recovery_agent_removal_limit: Percent,

    /// With quotas: share of the registered agents that a restarted master waits for before it
    /// makes offers, so that it doesn't offer guaranteed resources to others.
    #[arg(long, env = "MEROS_ALLOCATOR_AGENT_RECOVERY_FACTOR", value_name = "PART",
          default_value_t = 0.8, value_parser = part)]
    pub allocator_agent_recovery_factor: f64,

    /// Maximum time to wait for these agents; at most 5 s if no quota has a guarantee.
    #[arg(long, env = "MEROS_ALLOCATOR_RECOVERY_TIMEOUT", value_name = "TIME",
          default_value = "10mins", value_parser = duration)]
    pub allocator_recovery_timeout: Duration,

    /// Interval in which old agents are removed from the registry.
    #[arg(long, env = "MEROS_REGISTRY_GC_INTERVAL", value_name = "TIME", default_value = "15mins",
          value_parser = duration)]
    pub registry_gc_interval: Duration,

    /// Time for which unreachable and gone agents are remembered. An agent that returns later
    /// registers as a new one.
    #[arg(long, env = "MEROS_REGISTRY_MAX_AGENT_AGE", value_name = "TIME",
          default_value = "2weeks", value_parser = duration)]
    pub registry_max_agent_age: Duration,

    /// Maximum number of unreachable agents, and of gone ones, that are remembered.
    #[arg(
        long,
        env = "MEROS_REGISTRY_MAX_AGENT_COUNT",
        value_name = "N",
        default_value_t = 102_400
    )]
    pub registry_max_agent_count: u32,

    /// Time after which unused offers are rescinded. Without it they are valid until they are used.
    #[arg(long, env = "MEROS_OFFER_TIMEOUT", value_name = "TIME", value_parser = duration)]
    pub offer_timeout: Option<Duration>,

    /// Time after which a framework that answers none of its offers loses them to another one that wants them. It
    /// then gets only brief ones until it answers. 0secs turns it off.
    #[arg(long, env = "MEROS_SILENCE_TIMEOUT", value_name = "TIME", default_value = "10secs", value_parser = duration)]
    pub silence_timeout: Duration,

    /// Minimum resources of an offer: at least one of these sets, such as `cpus:0.01|mem:32`.
    #[arg(
        long,
        env = "MEROS_MIN_ALLOCATABLE_RESOURCES",
        value_name = "SETS",
        default_value = "cpus:0.01|mem:32"
    )]
    pub min_allocatable_resources: String,

    /// File with the hosts whose agents are offered, one name per line. It is read every 5 s.
    #[arg(long, env = "MEROS_WHITELIST", value_name = "FILE")]
    pub whitelist: Option<PathBuf>,

    /// Resources that don't count for fair shares, separated by commas, such as `gpus`.
    #[arg(
        long,
        env = "MEROS_FAIR_SHARING_EXCLUDED_RESOURCE_NAMES",
        value_name = "NAMES",
        value_delimiter = ','
    )]
    pub fair_sharing_excluded_resource_names: Vec<String>,

    /// Order in which roles get offers: `drf`, lowest dominant share first, or `random`. Both
    /// respect weights.
    #[arg(long, env = "MEROS_ROLE_SORTER", value_name = "NAME", default_value_t = Sorter::Drf)]
    pub role_sorter: Sorter,

    /// Order in which the frameworks of a role get offers: `drf` or `random`.
    #[arg(long, env = "MEROS_FRAMEWORK_SORTER", value_name = "NAME", default_value_t = Sorter::Drf)]
    pub framework_sorter: Sorter,

    /// If some frameworks have less than their fair share, ask those with more to release resources
    /// within this time, by inverse offers; then kill their tasks on revocable resources.
    #[arg(long, env = "MEROS_RECLAIM", value_name = "TIME", default_missing_value = "5mins",
          num_args = 0..=1, require_equals = true, value_parser = duration)]
    pub reclaim: Option<Duration>,

    /// Offer agents with GPUs only to frameworks with the capability GPU_RESOURCES.
    #[arg(long, env = "MEROS_FILTER_GPU_RESOURCES", value_name = "BOOL", default_value_t = true,
          default_missing_value = "true", num_args = 0..=1, require_equals = true,
          action = ArgAction::Set)]
    pub filter_gpu_resources: bool,

    /// Fault domain of the masters, such as
    /// `{"fault_domain":{"region":{"name":"eu"},"zone":{"name":"eu-1"}}}`. Agents in other regions
    /// are offered only to frameworks with the capability REGION_AWARE.
    #[arg(long, env = "MEROS_DOMAIN", value_name = "JSON", value_parser = domain)]
    pub domain: Option<DomainInfo>,

    /// Refuse agents without a fault domain.
    #[arg(long, env = "MEROS_REQUIRE_AGENT_DOMAIN", value_name = "BOOL", default_value_t = false,
          default_missing_value = "true", num_args = 0..=1, require_equals = true,
          action = ArgAction::Set)]
    pub require_agent_domain: bool,

    /// Allow frameworks to run tasks as root.
    #[arg(long, env = "MEROS_ROOT_SUBMISSIONS", value_name = "BOOL", default_value_t = true,
          default_missing_value = "true", num_args = 0..=1, require_equals = true,
          action = ArgAction::Set)]
    pub root_submissions: bool,

    /// Maximum cache size for matching one pattern of a framework's offer constraints, such as
    /// `4KB`.
    #[arg(long, env = "MEROS_OFFER_CONSTRAINTS_RE2_MAX_MEM", value_name = "BYTES",
          default_value = "4KB", value_parser = sizes::parse)]
    pub offer_constraints_re2_max_mem: u64,

    /// Maximum number of instructions in one pattern of a framework's offer constraints.
    #[arg(
        long,
        env = "MEROS_OFFER_CONSTRAINTS_RE2_MAX_PROGRAM_SIZE",
        value_name = "N",
        default_value_t = 100
    )]
    pub offer_constraints_re2_max_program_size: u32,

    /// Number of completed frameworks to remember.
    #[arg(long, env = "MEROS_MAX_COMPLETED_FRAMEWORKS", value_name = "N", default_value_t = 50)]
    pub max_completed_frameworks: u32,

    /// Number of completed tasks to remember for each framework.
    #[arg(
        long,
        env = "MEROS_MAX_COMPLETED_TASKS_PER_FRAMEWORK",
        value_name = "N",
        default_value_t = 1_000
    )]
    pub max_completed_tasks_per_framework: u32,

    /// Number of tasks on unreachable agents to remember for each framework.
    #[arg(
        long,
        env = "MEROS_MAX_UNREACHABLE_TASKS_PER_FRAMEWORK",
        value_name = "N",
        default_value_t = 1_000
    )]
    pub max_unreachable_tasks_per_framework: u32,
}

impl Default for Flags {
    /// The same values as without arguments and variables.
    fn default() -> Self {
        Self {
            ip: None,
            port: 5050,
            advertise_ip: None,
            advertise_port: None,
            hostname: None,
            work_dir: PathBuf::from("/var/lib/meros/master"),
            guard: meros_access::GuardFlags::default(),
            init: false,
            join: None,
            observe: false,
            registry_version: VERSION,
            tls: Tls::Prefer,
            tls_names: Vec::new(),
            tls_certificate: None,
            tls_key: None,
            plain_address: None,
            network_pool: None,
            cluster: None,
            allocation_interval: Duration::from_secs(1),
            usage_interval: Duration::from_secs(15),
            dead_master_timeout: Duration::from_secs(600),
            peers: Vec::new(),
            agent_ping_timeout: Duration::from_secs(15),
            max_agent_ping_timeouts: 5,
            agent_reregister_timeout: Duration::from_mins(10),
            agent_removal_rate_limit: None,
            recovery_agent_removal_limit: Percent::ALL,
            allocator_agent_recovery_factor: 0.8,
            allocator_recovery_timeout: Duration::from_mins(10),
            registry_gc_interval: Duration::from_mins(15),
            registry_max_agent_age: Duration::from_hours(14 * 24),
            registry_max_agent_count: 102_400,
            offer_timeout: None,
            silence_timeout: Duration::from_secs(10),
            min_allocatable_resources: "cpus:0.01|mem:32".to_owned(),
            whitelist: None,
            fair_sharing_excluded_resource_names: Vec::new(),
            reclaim: None,
            role_sorter: Sorter::Drf,
            framework_sorter: Sorter::Drf,
            filter_gpu_resources: true,
            domain: None,
            require_agent_domain: false,
            root_submissions: true,
            offer_constraints_re2_max_mem: 4_096,
            offer_constraints_re2_max_program_size: 100,
            max_completed_frameworks: 50,
            max_completed_tasks_per_framework: 1_000,
            max_unreachable_tasks_per_framework: 1_000,
        }
    }
}

/// Parses a duration above zero.
fn duration(text: &str) -> Result<Duration, String> {
    match spans::parse_typed(text) {
        Ok(Duration::ZERO) => Err("must be more than nothing".to_owned()),
        Ok(span) => Ok(span),
        Err(error) => Err(error.to_string()),
    }
}

fn usage_interval(text: &str) -> Result<Duration, String> {
    let allowed = Duration::from_millis(100)..=Duration::from_hours(24);
    let span = Some(duration(text)?).filter(|span| allowed.contains(span));
    span.ok_or_else(|| "must be between 100ms and 1days".to_owned())
}

/// Parses a number between 0 and 1.
fn part(text: &str) -> Result<f64, String> {
    let number = text.parse().ok().filter(|number| (0.0..=1.0).contains(number));
    number.ok_or_else(|| "must be between 0 and 1".to_owned())
}

/// Parses a `DomainInfo`, which must have a region and a zone.
fn domain(text: &str) -> Result<DomainInfo, String> {
    let text = meros_runtime::text_file::value_or_file(text)?;
    let info: DomainInfo = json::from_slice(text.as_bytes()).map_err(|error| error.to_string())?;
    match info.missing_required().is_empty() && info.fault_domain.is_some() {
        true => Ok(info),
        false => Err("it must name a region and a zone".to_owned()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::Parser;

    #[derive(clap::Parser)]
    struct Command {
        #[command(flatten)]
        flags: Flags,
    }

    #[test]
    fn without_arguments_the_defaults_are_those_of_mesos() {
        let flags = Command::parse_from(["meros"]).flags;
        assert_eq!(flags, Flags::default());
        assert_eq!(flags.allocation_interval, Duration::from_secs(1));
        assert_eq!(
            flags.agent_ping_timeout * flags.max_agent_ping_timeouts,
            Duration::from_secs(75)
        );
        assert_eq!(flags.offer_timeout, None);
    }

    #[test]
    fn a_switch_stands_alone_or_with_its_value() {
        for (argument, is_on) in [
            ("--require-agent-domain", true),
            ("--require-agent-domain=true", true),
            ("--require-agent-domain=false", false),
        ] {
            let flags = Command::parse_from(["meros", argument]).flags;
            assert_eq!(flags.require_agent_domain, is_on, "{argument}");
        }
    }

    #[test]
    fn a_duration_is_a_number_above_zero_with_a_unit() {
        for (text, span) in [
            ("15secs", Some(Duration::from_secs(15))),
            ("1.5secs", Some(Duration::from_millis(1_500))),
            ("250ms", Some(Duration::from_millis(250))),
            ("10 mins", Some(Duration::from_secs(600))),
            ("1weeks", Some(Duration::from_secs(604_800))),
            ("2h", Some(Duration::from_secs(7_200))),
            ("15", None),
            ("secs", None),
            ("-1secs", None),
            ("0secs", None),
            ("1e300weeks", None),
            ("5fortnights", None),
        ] {
            assert_eq!(duration(text).ok(), span, "{text}");
        }
    }

    #[test]
    fn invalid_flags_are_rejected() {
        for arguments in [
            ["meros", "--port", "70000"],
            ["meros", "--ip", "localhost"],
            ["meros", "--max-agent-ping-timeouts", "0"],
            ["meros", "--offer-timeout", "5"],
            ["meros", "--domain", "{}"],
            ["meros", "--domain", "eu"],
            ["meros", "--role-sorter", "fair"],
            ["meros", "--allocator-agent-recovery-factor", "80"],
            ["meros", "--offer-constraints-re2-max-mem", "much"],
            ["meros", "--root-submissions=maybe", "--port=1"],
        ] {
            assert!(Command::try_parse_from(arguments).is_err(), "{arguments:?}");
        }
    }
}
