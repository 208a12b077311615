//! Settings of the master's core.

use std::time::Duration;

use meros_proto::ids::MasterId;
use meros_proto::resources::{Name, Quantities, Scalar};

use crate::allocator::Sorter;
use crate::model::FaultDomain;
use crate::registry::VERSION;

/// The master's settings. Each comment names the default, which is Mesos's where Mesos has the
/// setting.
#[derive(Debug, Clone)]
pub struct Config {
    /// New at each start. Offer ids begin with it. It also becomes the cluster's id if this master
    /// creates the cluster.
    pub master_id: MasterId,
    /// The registry version whose operations all masters support. By default, ours.
    pub masters_support: u32,
    /// Time between heartbeats on a scheduler's event stream: 15 s.
    pub heartbeat_interval: Duration,
    /// Minimum time before resources that a framework declined are offered to it again: 1 s.
    pub allocation_interval: Duration,
    /// After a task has ended, its agent is offered once no other task has ended for this time: 5
    /// ms.
    pub release_quiet: Duration,
    /// But after this time at the latest: 20 ms.
    pub release_held_max: Duration,
    /// Offers older than this are rescinded; `None`: never.
    pub offer_timeout: Option<Duration>,
    /// A framework that answers none of its offers for this time loses them; `None`: never.
    pub silence_timeout: Option<Duration>,
    /// An offer must contain one of these sets: `cpus:0.01|mem:32`.
    pub min_allocatable: Vec<Quantities>,
    /// Resources that don't count for fair shares: none.
    pub fair_sharing_excluded: Vec<Name>,
    /// The order of roles: lowest dominant share first.
    pub role_sorter: Sorter,
    /// The order of a role's frameworks: lowest dominant share first.
    pub framework_sorter: Sorter,
    /// Offer agents with GPUs only to frameworks with GPU_RESOURCES: true.
    pub filter_gpu_resources: bool,
    /// Region and zone of the masters. Agents in other regions are only offered to REGION_AWARE
    /// frameworks.
    pub domain: Option<FaultDomain>,
    /// Refuse agents without a fault domain: false.
    pub require_agent_domain: bool,
    /// Time between pings of an agent: 15 s.
    pub ping_interval: Duration,
    /// An agent that misses this many pings in a row is unreachable: 5.
    pub ping_timeouts: u32,
    /// After the master's start, how long known agents may take to re-register: 10 min.
    pub agent_reregister_timeout: Duration,
    /// Minimum time between marking two agents unreachable; `None`: no limit.
    pub agent_removal_interval: Option<Duration>,
    /// The fraction of known agents that may be marked unreachable because they didn't re-register
    /// after the master's start. If more are missing, the master stops: 1, so never.
    pub recovery_agent_removal_limit: f64,
    /// If there are quotas, the fraction of known agents that must have re-registered before offers
    /// are made: 0.8.
    pub recovered_agents: f64,
    /// But after this time, offers are made in any case: 10 min.
    pub recovery_timeout: Duration,
    /// How long frameworks above their fair share have to return resources when others are below
    /// theirs; `None`: resources aren't reclaimed.
    pub reclaim: Option<Duration>,
    /// Time between garbage collections of the registry: 15 min.
    pub registry_gc_interval: Duration,
    /// How long unreachable and gone agents are stored: 2 weeks.
    pub registry_max_agent_age: Duration,
    /// How many unreachable and how many gone agents are stored: 102,400.
    pub registry_max_agent_count: u32,
    /// Frameworks may run tasks as root: true.
    pub root_submissions: bool,
    /// How many removed frameworks are kept for display: 50.
    pub max_completed_frameworks: usize,
    /// How many completed tasks of each framework are kept for display: 1000.
    pub max_completed_tasks_per_framework: usize,
    /// How many unreachable tasks of each framework are stored: 1000.
    pub max_unreachable_tasks_per_framework: usize,
}

impl Config {
    pub fn new(master_id: MasterId) -> Self {
        let only = |name, millis| Quantities::from_iter([(name, Scalar::from_millis(millis))]);
        Self {
            master_id,
            masters_support: VERSION,
            heartbeat_interval: Duration::from_secs(15),
            allocation_interval: Duration::from_secs(1),
            release_quiet: Duration::from_millis(5),
            release_held_max: Duration::from_millis(20),
            offer_timeout: None,
            silence_timeout: None,
            min_allocatable: vec![only(Name::Cpus, 10), only(Name::Mem, 32_000)],
            fair_sharing_excluded: Vec::new(),
            role_sorter: Sorter::Drf,
            framework_sorter: Sorter::Drf,
            filter_gpu_resources: true,
            domain: None,
            require_agent_domain: false,
            ping_interval: Duration::from_secs(15),
            ping_timeouts: 5,
            agent_reregister_timeout: Duration::from_secs(600),
            agent_removal_interval: None,
            recovery_agent_removal_limit: 1.0,
            reclaim: None,
            recovered_agents: 0.8,
            recovery_timeout: Duration::from_secs(600),
            registry_gc_interval: Duration::from_secs(15 * 60),
            registry_max_agent_age: Duration::from_secs(14 * 24 * 3_600),
            registry_max_agent_count: 102_400,
            root_submissions: true,
            max_completed_frameworks: 50,
            max_completed_tasks_per_framework: 1_000,
            max_unreachable_tasks_per_framework: 1_000,
        }
    }
}
