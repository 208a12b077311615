//! A master's configuration, derived from its flags.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr, SocketAddr, UdpSocket};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use meros_master_core::PatternLimits;
use meros_master_core::allocator::Sorter;
use meros_master_term::identity::Identity;
use meros_master_term::trust::NAMES_MAX;
use meros_objects::kinds::network_pool::NetworkPool;
use meros_plugin_api::secret_resolver::SecretResolver;
use meros_proto::cluster_version::ClusterVersion;
use meros_proto::ids::MasterId;
use meros_proto::resources::{Name, Quantities, Resources, Role};
use meros_proto::time::Timestamp;
use meros_proto::v1::DomainInfo;
use meros_proto::{json, sizes};
use meros_runtime::tls::certificate::is_server_name;
use meros_runtime::tls::supplied::SuppliedCertificate;
use meros_runtime::tls::token::Invitation;
use meros_runtime::{host_name, logging};

use crate::flags::{Flags, Tls};
use crate::limits::{Percent, RateLimit};

/// What [`crate::run`] needs.
#[derive(Debug, Clone)]
pub struct Config {
    /// Where to listen. Port 0 takes any free one.
    pub listen: SocketAddr,
    /// The address at which others reach this master.
    pub advertised_ip: IpAddr,
    /// The port at which others reach this master. `None`: the one listened on.
    pub advertised_port: Option<u16>,
    /// The name under which others reach this master.
    pub hostname: String,
    /// Where frameworks, tools and browsers are redirected when this master leads: the configured
    /// host name, or else the address, which all of them can resolve.
    pub client_host: String,
    /// Where the registry is stored.
    pub work_dir: PathBuf,
    /// Whether to let other hosts join from now on.
    pub init: bool,
    pub guard: meros_access::GuardFlags,
    /// How to join an existing cluster. `None`: this master starts its own, or belongs to one
    /// already.
    pub join: Option<Invitation>,
    /// Whether it joins as an observer, which doesn't become a voter by itself.
    pub observe: bool,
    /// The registry version up to which this master supports operations. Lower than the current one
    /// only in tests, and while this master is left open.
    pub registry_version: u32,
    /// Whether tools and frameworks must use TLS once there are certificates.
    pub tls_only: bool,
    /// The host names and addresses in this master's certificate.
    pub tls_names: Vec<String>,
    pub supplied_certificate: Option<SuppliedCertificate>,
    /// Where the API is served in plain text, too.
    pub plain_address: Option<SocketAddr>,
    /// Where secrets come from that the masters don't store.
    pub secret_resolvers: Vec<Arc<dyn SecretResolver>>,
    /// Where plugins are installed. `None`: the master runs none.
    pub plugins_dir: Option<meros_plugin_host::Directory>,
    /// Created if the cluster has no pool.
    pub network_pool: Option<NetworkPool>,
    pub cluster: Option<String>,
    /// The minimum time between offers of the same unused resources to a framework.
    pub allocation_interval: Duration,
    /// The interval between samples of what tasks use.
    pub usage_interval: Duration,
    /// After so long a silence, a master may be removed for a successor.
    pub dead_master_timeout: Duration,
    /// Where other masters may be, beside the addresses in the log.
    pub peers: Vec<String>,
    /// The interval between pings of an agent.
    pub agent_ping_timeout: Duration,
    /// The number of consecutive missed pings after which an agent is unreachable.
    pub max_agent_ping_timeouts: u32,
    /// How long agents may take to reregister after a master's start.
    pub agent_reregister_timeout: Duration,
    /// The maximum rate at which silent agents are marked unreachable.
    pub agent_removal_rate_limit: Option<RateLimit>,
    /// The share of the registered agents that may be marked unreachable after a master's start.
    pub recovery_agent_removal_limit: Percent,
    /// With quotas: the share of the registered agents that must reregister before anything is
    /// offered,
    pub allocator_agent_recovery_factor: f64,
    /// and the maximum time to wait for them.
    pub allocator_recovery_timeout: Duration,
    /// The interval of the registry's garbage collection.
    pub registry_gc_interval: Duration,
    /// Unreachable and gone agents are forgotten after this time.
    pub registry_max_agent_age: Duration,
    /// The maximum number of unreachable agents, and of gone ones, that are remembered.
    pub registry_max_agent_count: u32,
    /// Offers are rescinded after this time.
    pub offer_timeout: Option<Duration>,
    /// A framework that answers none of its offers for this time loses them.
    pub silence_timeout: Option<Duration>,
    /// An offer must contain at least one of these sets.
    pub min_allocatable: Vec<Quantities>,
    /// Whether agents with GPUs are offered only to frameworks with the capability GPU_RESOURCES.
    pub filter_gpu_resources: bool,
    /// The file with the hosts whose agents are offered. `None`: all.
    pub whitelist: Option<PathBuf>,
    /// Resources that don't count for fair shares.
    pub fair_sharing_excluded: Vec<Name>,
    /// How roles are sorted for offers.
    pub role_sorter: Sorter,
    /// How the frameworks of a role are sorted for offers.
    pub framework_sorter: Sorter,
    /// How long frameworks have to return resources above their fair share. `None`: they aren't
    /// asked to.
    pub reclaim: Option<Duration>,
    /// The masters' fault domain.
    pub domain: Option<DomainInfo>,
    /// Whether agents without a fault domain are refused.
    pub require_agent_domain: bool,
    /// Whether frameworks may run tasks as root.
    pub root_submissions: bool,
    /// Limits for the patterns of offer constraints.
    pub pattern_limits: PatternLimits,
    /// The number of completed frameworks to remember.
    pub max_completed_frameworks: u32,
    /// The number of completed tasks to remember for each framework.
    pub max_completed_tasks_per_framework: u32,
    /// The number of tasks on unreachable agents to remember for each framework.
    pub max_unreachable_tasks_per_framework: u32,
    /// The flags as text, for `/flags` and `/state`.
    pub flags: BTreeMap<String, String>,
}

#[derive(Debug, thiserror::Error)]
pub enum ConfigError {
    /// The host name is empty or can't be part of a URL.
    #[error("--hostname '{0}' is not a host name")]
    Hostname(String),
    #[error("--min_allocatable_resources: {0}")]
    MinAllocatable(String),
    #[error("{0}")]
    Tls(String),
    #[error("--network-pool contains the master's own address {0}")]
    NetworkPool(IpAddr),
}

impl Config {
    /// `port` is the one listened on.
    pub(crate) fn identity(&self, id: MasterId, port: u16, started: Timestamp) -> Identity {
        let of_log = logging::shown().flags.iter();
        let of_log = of_log.map(|(name, value)| ((*name).to_owned(), value.clone()));
        Identity {
            id,
            address: SocketAddr::new(self.advertised_ip, self.advertised_port.unwrap_or(port)),
            hostname: self.hostname.clone(),
            for_clients: self.for_clients(port),
            cluster: self.cluster.clone(),
            domain: self.domain.clone(),
            flags: self.flags.clone().into_iter().chain(of_log).collect(),
            started,
            work_dir: self.work_dir.clone(),
        }
    }

    /// Returns `host:port` for frameworks, tools and browsers, with an IPv6 address in brackets.
    /// `port` is the one listened on.
    pub fn for_clients(&self, port: u16) -> String {
        let port = self.advertised_port.unwrap_or(port);
        match self.client_host.parse::<IpAddr>() {
            Ok(ip) => SocketAddr::new(ip, port).to_string(),
            Err(_) => format!("{}:{port}", self.client_host),
        }
    }
}

impl TryFrom<Flags> for Config {
    type Error = ConfigError;

    fn try_from(flags: Flags) -> Result<Self, ConfigError> {
        let ip = flags.ip.unwrap_or(Ipv4Addr::LOCALHOST.into());
        let texts = texts(&flags);
        let advertised_ip = flags.advertise_ip.unwrap_or_else(|| advertised(ip));
        let client_host = flags.hostname.clone().unwrap_or_else(|| advertised_ip.to_string());
        let hostname = match flags.hostname {
            Some(name) if !host_name::is_usable(&name) => return Err(ConfigError::Hostname(name)),
            Some(name) => name,
            None => host_name::of_listener(ip),
        };
        let mut tls_names =
            [vec![hostname.clone(), advertised_ip.to_string()], flags.tls_names].concat();
        tls_names.retain(|name| is_server_name(name));
        if tls_names.len() > NAMES_MAX {
            return Err(ConfigError::Tls(format!(
                "--tls-names: a certificate has at most {NAMES_MAX} names"
            )));
        }
        let pool = flags.network_pool.as_ref().and_then(NetworkPool::net);
        if matches!((pool, advertised_ip), (Some(pool), IpAddr::V4(ip)) if pool.contains(&ip)) {
            return Err(ConfigError::NetworkPool(advertised_ip));
        }
        let supplied = SuppliedCertificate::open(flags.tls_certificate, flags.tls_key);
        Ok(Self {
            listen: SocketAddr::new(ip, flags.port),
            advertised_ip,
            advertised_port: flags.advertise_port,
            hostname,
            client_host,
            // The other masters then wait with finalizing as for one of the previous release.
            registry_version: match flags.guard.is_left_open {
                true => ClusterVersion::OLDEST.0,
                false => flags.registry_version,
            },
            guard: flags.guard.with_audit_log_in(&flags.work_dir),
            work_dir: flags.work_dir,
            init: flags.init,
            join: flags.join,
            observe: flags.observe,
            tls_only: flags.tls == Tls::Require,
            tls_names,
            supplied_certificate: supplied.map_err(ConfigError::Tls)?,
            plain_address: flags.plain_address,
            secret_resolvers: Vec::new(),
            plugins_dir: None,
            network_pool: flags.network_pool,
            cluster: flags.cluster,
            allocation_interval: flags.allocation_interval,
            usage_interval: flags.usage_interval,
            dead_master_timeout: flags.dead_master_timeout,
            peers: flags.peers.clone(),
            agent_ping_timeout: flags.agent_ping_timeout,
            max_agent_ping_timeouts: flags.max_agent_ping_timeouts,
            agent_reregister_timeout: flags.agent_reregister_timeout,
            agent_removal_rate_limit: flags.agent_removal_rate_limit,
            recovery_agent_removal_limit: flags.recovery_agent_removal_limit,
            allocator_agent_recovery_factor: flags.allocator_agent_recovery_factor,
            allocator_recovery_timeout: flags.allocator_recovery_timeout,
            registry_gc_interval: flags.registry_gc_interval,
            registry_max_agent_age: flags.registry_max_agent_age,
            registry_max_agent_count: flags.registry_max_agent_count,
            offer_timeout: flags.offer_timeout,
            silence_timeout: Some(flags.silence_timeout).filter(|timeout| !timeout.is_zero()),
            min_allocatable: quantities(&flags.min_allocatable_resources)?,
            filter_gpu_resources: flags.filter_gpu_resources,
            whitelist: flags.whitelist.clone().filter(|path| path.as_os_str() != "*"),
            fair_sharing_excluded: flags
                .fair_sharing_excluded_resource_names
                .iter()
                .map(|name| Name::from(name.trim()))
                .collect(),
            reclaim: flags.reclaim,
            role_sorter: flags.role_sorter,
            framework_sorter: flags.framework_sorter,
            domain: flags.domain,
            require_agent_domain: flags.require_agent_domain,
            root_submissions: flags.root_submissions,
            pattern_limits: PatternLimits {
                memory_bytes: usize::try_from(flags.offer_constraints_re2_max_mem)
                    .unwrap_or(usize::MAX),
                program_size: flags.offer_constraints_re2_max_program_size as usize,
            },
            max_completed_frameworks: flags.max_completed_frameworks,
            max_completed_tasks_per_framework: flags.max_completed_tasks_per_framework,
            max_unreachable_tasks_per_framework: flags.max_unreachable_tasks_per_framework,
            flags: texts,
        })
    }
}

/// The flags that are set, under their Mesos names.
fn texts(flags: &Flags) -> BTreeMap<String, String> {
    let secs = |span: Duration| format!("{}secs", span.as_secs_f64());
    let all = [
        ("ip", flags.ip.map(|ip| ip.to_string())),
        ("port", Some(flags.port.to_string())),
        ("advertise_ip", flags.advertise_ip.map(|ip| ip.to_string())),
        ("advertise_port", flags.advertise_port.map(|port| port.to_string())),
        ("hostname", flags.hostname.clone()),
        ("work_dir", Some(flags.work_dir.display().to_string())),
        ("cluster", flags.cluster.clone()),
        ("allocation_interval", Some(secs(flags.allocation_interval))),
        ("usage_interval", Some(secs(flags.usage_interval))),
        ("agent_ping_timeout", Some(secs(flags.agent_ping_timeout))),
        ("max_agent_ping_timeouts", Some(flags.max_agent_ping_timeouts.to_string())),
        ("agent_reregister_timeout", Some(secs(flags.agent_reregister_timeout))),
        ("agent_removal_rate_limit", flags.agent_removal_rate_limit.map(|limit| limit.to_string())),
        ("recovery_agent_removal_limit", Some(flags.recovery_agent_removal_limit.to_string())),
        (
            "allocator_agent_recovery_factor",
            Some(flags.allocator_agent_recovery_factor.to_string()),
        ),
        ("allocator_recovery_timeout", Some(secs(flags.allocator_recovery_timeout))),
        ("registry_gc_interval", Some(secs(flags.registry_gc_interval))),
        ("registry_max_agent_age", Some(secs(flags.registry_max_agent_age))),
        ("registry_max_agent_count", Some(flags.registry_max_agent_count.to_string())),
        ("offer_timeout", flags.offer_timeout.map(secs)),
        ("silence_timeout", Some(secs(flags.silence_timeout))),
        ("min_allocatable_resources", Some(flags.min_allocatable_resources.clone())),
        ("whitelist", flags.whitelist.as_ref().map(|path| path.display().to_string())),
        (
            "fair_sharing_excluded_resource_names",
            Some(flags.fair_sharing_excluded_resource_names.join(",")).filter(|it| !it.is_empty()),
        ),
        ("reclaim", flags.reclaim.map(secs)),
        ("role_sorter", Some(flags.role_sorter.to_string())),
        ("framework_sorter", Some(flags.framework_sorter.to_string())),
        ("filter_gpu_resources", Some(flags.filter_gpu_resources.to_string())),
        (
            "domain",
            flags
                .domain
                .as_ref()
                .map(|domain| String::from_utf8_lossy(&json::to_vec(domain)).into_owned()),
        ),
        ("require_agent_domain", Some(flags.require_agent_domain.to_string())),
        ("root_submissions", Some(flags.root_submissions.to_string())),
        ("offer_constraints_re2_max_mem", Some(sizes::text(flags.offer_constraints_re2_max_mem))),
        (
            "offer_constraints_re2_max_program_size",
            Some(flags.offer_constraints_re2_max_program_size.to_string()),
        ),
        ("max_completed_frameworks", Some(flags.max_completed_frameworks.to_string())),
        (
            "max_completed_tasks_per_framework",
            Some(flags.max_completed_tasks_per_framework.to_string()),
        ),
        (
            "max_unreachable_tasks_per_framework",
            Some(flags.max_unreachable_tasks_per_framework.to_string()),
        ),
    ];
    all.into_iter().filter_map(|(name, text)| Some((name.to_owned(), text?))).collect()
}

/// Parses sets of quantities such as `cpus:1;mem:32|disk:1`.
fn quantities(text: &str) -> Result<Vec<Quantities>, ConfigError> {
    let set = |text: &str| {
        let resources = Resources::parse(text, &Role::star()).map_err(|error| error.to_string())?;
        match resources.iter().find(|one| one.as_scalar().is_none()) {
            Some(other) => Err(format!("'{}' is not a number", other.name())),
            None => Ok(resources.quantities()),
        }
    };
    let sets = text.split('|').filter(|set| !set.trim().is_empty()).map(set);
    sets.collect::<Result<_, _>>().map_err(ConfigError::MinAllocatable)
}

/// The address to advertise: the one listened on, or else the source address of the default route.
/// Looking that up sends no packets.
fn advertised(listen: IpAddr) -> IpAddr {
    if !listen.is_unspecified() {
        return listen;
    }
    let documentation_net = (Ipv4Addr::new(192, 0, 2, 1), 9);
    UdpSocket::bind((Ipv4Addr::UNSPECIFIED, 0))
        .and_then(|socket| socket.connect(documentation_net).and_then(|()| socket.local_addr()))
        .map_or(IpAddr::V4(Ipv4Addr::LOCALHOST), |address| address.ip())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_advertised_address_is_never_unspecified() {
        let flags = Flags { ip: Some(Ipv4Addr::UNSPECIFIED.into()), ..Flags::default() };
        let config = Config::try_from(flags).expect("the defaults make a configuration");
        assert!(!config.advertised_ip.is_unspecified());
        assert!(!config.hostname.is_empty());
    }

    #[test]
    fn a_configured_address_is_advertised_unchanged() {
        let flags = Flags { ip: Some(IpAddr::from([127, 0, 0, 1])), ..Flags::default() };
        let config = Config::try_from(flags).expect("loopback makes a configuration");
        assert_eq!(config.advertised_ip, IpAddr::from([127, 0, 0, 1]));
        assert_eq!(config.hostname, "127.0.0.1");
        assert_eq!(config.for_clients(7), "127.0.0.1:7");
        assert_eq!(config.flags["port"], "5050");
        assert!(!config.flags.contains_key("offer_timeout"));
    }

    #[test]
    fn clients_are_redirected_to_the_configured_name_or_the_address() {
        for (hostname, advertise_ip, port, found) in [
            (None, "10.0.0.1", None, "10.0.0.1:5050"),
            (None, "fd00::1", Some(80), "[fd00::1]:80"),
            (Some("master.example"), "10.0.0.1", Some(80), "master.example:80"),
            (Some("fd00::2"), "10.0.0.1", None, "[fd00::2]:5050"),
        ] {
            let flags = Flags {
                hostname: hostname.map(str::to_owned),
                advertise_ip: advertise_ip.parse().ok(),
                advertise_port: port,
                ..Flags::default()
            };
            let config = Config::try_from(flags).expect("valid flags");
            assert_eq!(config.for_clients(5050), found);
        }
    }

    #[test]
    fn the_minimum_of_an_offer_is_a_list_of_sets() {
        for (text, sets) in [
            ("cpus:0.01|mem:32", Some(2)),
            ("", Some(0)),
            ("cpus:1;mem:1", Some(1)),
            ("cpus", None),
            ("ports:[1-2]", None),
        ] {
            let flags = Flags { min_allocatable_resources: text.to_owned(), ..Flags::default() };
            let config = Config::try_from(flags);
            assert_eq!(config.ok().map(|config| config.min_allocatable.len()), sets, "{text}");
        }
    }

    #[test]
    fn a_host_name_with_blanks_or_slashes_is_refused() {
        for name in ["", "a b", "http://a"] {
            let flags = Flags { hostname: Some(name.to_owned()), ..Flags::default() };
            assert!(Config::try_from(flags).is_err(), "{name:?}");
        }
    }
}
