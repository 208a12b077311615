//! An app or a pod: what a user wants to run, parsed, normalised and valid.
//!
//! [`RunSpec`] is what the core decides on and what the store keeps, under the format number of
//! its row. It is not the JSON of the API: that is a model of its own, which the shell turns into
//! this after it normalised and validated it. A field added here needs `#[serde(default)]`, so that
//! rows written before are still read. A field that an older release must not ignore also needs a
//! new format number, see `records/row.rs`.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use meros_api::workload::own_fields::{Effect, OwnField};
use meros_objects::kinds::route::Rule;
use meros_placement::{Constraint, Placement};
use meros_proto::labels;
use meros_proto::resources::{Name, Scalar};
use serde::{Deserialize, Serialize};

use crate::health::{HealthCheck, ReadinessCheck, StatusCheck};
use crate::path_id::PathId;
use crate::version::Version;

mod autoscale;
mod budget;
mod container;
mod live;
mod mounts;
mod ordered;
mod pinned_image;
mod pod;
mod restart;
mod rollout;
mod secrets;
mod state;
mod templates;

pub use autoscale::{Autoscale, Query};
pub use budget::Budget;
pub use container::{
    Container, DiskType, ExternalVolume, NamedVolume, PersistentVolume, PortMapping, Volume,
    VolumeSource,
};
pub use meros_task::{
    ContainerNetwork, Docker, Engine, Fetch, Image, Ipc, IpcMode, Limit, NAMED_PROVIDER,
    Networking, Parameter, ResourceLimits, Seccomp, check_named_volume,
};
pub(crate) use mounts::{Source, Store};
pub use ordered::{Ordered, StopHook};
pub use pod::{ExecutorResources, Mount, Pod, PodContainer};
pub(crate) use restart::RestartCondition;
pub use restart::RestartPolicy;
pub use rollout::{Rollback, Rollout, Share, Traffic};
pub use secrets::{SecretSource, Secrets};

/// The definition of an app or a pod. The core says "app" for both where they don't differ.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct RunSpec {
    /// Its name, absolute.
    pub id: PathId,
    /// A shell command. Excludes `args`.
    pub cmd: Option<String>,
    /// An argument vector, the program first; or what is passed to the program of the image.
    /// Excludes `cmd`.
    #[serde(default)]
    pub args: Vec<String>,
    /// CPUs of one instance.
    pub cpus: f64,
    /// Memory of one instance, in MiB.
    pub mem: f64,
    /// Disk of one instance, in MiB.
    pub disk: f64,
    /// GPUs of one instance.
    pub gpus: u32,
    /// How many instances are wanted.
    pub instances: u32,
    /// The executor: empty or `//cmd` for the command executor, else a path.
    #[serde(default)]
    pub executor: String,
    /// The user that tasks run as. `None`: the framework's.
    #[serde(default)]
    pub user: Option<String>,
    /// Environment of the tasks, on top of what Marathon sets.
    #[serde(default)]
    pub env: BTreeMap<String, String>,
    /// Secrets and configs, and where the tasks get them.
    #[serde(default, skip_serializing_if = "Secrets::is_empty")]
    pub secrets: Secrets,
    /// Labels, copied to the tasks.
    #[serde(default)]
    pub labels: BTreeMap<String, String>,
    /// Where instances may run. All must hold.
    #[serde(default)]
    pub constraints: Vec<Constraint>,
    /// How it chooses among the agents that meet the constraints.
    #[serde(default, skip_serializing_if = "Placement::is_default")]
    pub placement: Placement,
    /// Apps and groups that must be there first.
    #[serde(default)]
    pub dependencies: BTreeSet<PathId>,
    /// What is fetched into the sandbox before the start.
    #[serde(default)]
    pub fetch: Vec<Fetch>,
    /// Pauses between failed launches.
    pub backoff: Backoff,
    /// Room for manoeuvre while instances are replaced.
    pub upgrade: UpgradeStrategy,
    /// Limits drains, rebalancing and preemption. `None`: it follows from `upgrade`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub budget: Option<Budget>,
    /// The container that the tasks run in. Always there when they have a network of their own.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub container: Option<Container>,
    /// The networks that the tasks are attached to.
    #[serde(default, skip_serializing_if = "Networking::is_host")]
    pub networking: Networking,
    /// The ports of a host-network app, in the order of `PORT0`, `PORT1` ...; of others there are
    /// [`PortMapping`]s.
    #[serde(default)]
    pub ports: Vec<PortDefinition>,
    /// Whether the host ports must be exactly those of `ports`.
    #[serde(default)]
    pub require_ports: bool,
    /// Which instances go first when there are too many.
    #[serde(default)]
    pub kill_selection: KillSelection,
    /// When instances on an unreachable agent are replaced.
    pub unreachable: UnreachableStrategy,
    /// Roles whose resources may be used. `None`: the configured default.
    #[serde(default)]
    pub accepted_resource_roles: Option<BTreeSet<String>>,
    /// The role that the instances run under.
    pub role: String,
    /// From SIGTERM to SIGKILL. `None`: Mesos's default.
    #[serde(default)]
    pub kill_grace: Option<Duration>,
    /// Whether tasks get a terminal.
    #[serde(default)]
    pub tty: Option<bool>,
    /// Upper bounds above the requests.
    #[serde(default)]
    pub limits: ResourceLimits,
    /// Health checks.
    #[serde(default)]
    pub health_checks: Vec<HealthCheck>,
    /// Readiness checks: deployments wait until an instance passes them.
    #[serde(default)]
    pub readiness_checks: Vec<ReadinessCheck>,
    /// A check whose result is only shown.
    #[serde(default)]
    pub check: Option<StatusCheck>,
    /// Set for a pod.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pod: Option<Pod>,
    /// For a custom executor or that of a pod, in addition to the tasks' resources.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub executor_resources: Option<ExecutorResources>,
    /// One instance runs on each agent that meets the constraints, unless `instances` is 0.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub global: bool,
    /// Set if its instances have numbers.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ordered: Option<Ordered>,
    /// Stages and safeguards of an update to this definition.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rollout: Option<Rollout>,
    /// The requests of the new instances during such an update.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub traffic: Option<Box<Traffic>>,
    /// The requests that gateways pass to it, besides those that marathon-lb's labels select.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub routes: Vec<Rule>,
    /// Set if `instances` follows the load.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub autoscale: Option<Box<Autoscale>>,
    /// It has no instances until the next request. Otherwise an app without instances is suspended.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_idle: bool,
    /// When this definition was made. Stamped by the core: what a caller puts in is ignored.
    #[serde(default)]
    pub version: Version,
    /// When it was last scaled and last changed. Stamped by the core, as `version`.
    #[serde(default)]
    pub version_info: VersionInfo,
}

impl RunSpec {
    /// An app with Marathon's default for every field but its id and role.
    pub fn new(id: PathId, role: &str) -> Self {
        Self {
            id,
            cmd: None,
            args: Vec::new(),
            cpus: 1.0,
            mem: 128.0,
            disk: 0.0,
            gpus: 0,
            instances: 1,
            executor: String::new(),
            user: None,
            env: BTreeMap::new(),
            secrets: Secrets::default(),
            labels: BTreeMap::new(),
            constraints: Vec::new(),
            placement: Placement::default(),
            dependencies: BTreeSet::new(),
            fetch: Vec::new(),
            backoff: Backoff::default(),
            upgrade: UpgradeStrategy::default(),
            budget: None,
            container: None,
            networking: Networking::Host,
            ports: vec![PortDefinition::implied()],
            require_ports: false,
            kill_selection: KillSelection::default(),
            unreachable: UnreachableStrategy::default(),
            accepted_resource_roles: None,
            role: role.to_owned(),
            kill_grace: None,
            tty: None,
            limits: ResourceLimits::default(),
            health_checks: Vec::new(),
            readiness_checks: Vec::new(),
            check: None,
            pod: None,
            executor_resources: None,
            global: false,
            ordered: None,
            rollout: None,
            traffic: None,
            routes: Vec::new(),
            autoscale: None,
            is_idle: false,
            version: Version::default(),
            version_info: VersionInfo::default(),
        }
    }

    /// Whether `other` differs in more than the number of instances, the rules for evictions and for
    /// the order, the live settings and the stamps. Only such a change replaces the instances.
    pub fn config_differs(&self, other: &Self) -> bool {
        let mut alike = other.clone();
        alike.instances = self.instances;
        alike.version = self.version;
        alike.version_info = self.version_info;
        alike.budget = self.budget;
        alike.ordered.clone_from(&self.ordered);
        alike.secrets.skipped.clone_from(&self.secrets.skipped);
        alike.placement.rebalance = self.placement.rebalance;
        alike.is_idle = self.is_idle;
        alike.copy_live_settings(self);
        alike.copy_labels(self, &Vec::from_iter(OwnField::labels_with(Effect::Rule)));
        *self != alike
    }

    /// Whether `other` has another disruption budget, rebalancing or order, be it only in words.
    pub(crate) fn rules_differ(&self, other: &Self) -> bool {
        (self.budget, self.placement.rebalance) != (other.budget, other.placement.rebalance)
            || self.ordered != other.ordered
            || OwnField::labels_with(Effect::Rule)
                .any(|it| self.labels.get(it) != other.labels.get(it))
    }

    /// The image and its options, for an app that runs in Docker.
    pub fn docker(&self) -> Option<&Docker> {
        self.container.as_ref().and_then(Container::docker)
    }

    /// The volumes of its container.
    pub fn volumes(&self) -> &[Volume] {
        self.container.as_ref().map_or(&[], |container| &container.volumes)
    }

    /// The persistent volumes, each with its path in the sandbox.
    pub fn persistent_volumes(&self) -> impl Iterator<Item = (&str, &PersistentVolume)> {
        self.volumes().iter().filter_map(|volume| match &volume.source {
            VolumeSource::Persistent(persistent) => Some((&*volume.container_path, persistent)),
            _ => None,
        })
    }

    /// The volumes of the cluster that it uses.
    pub fn named_volumes(&self) -> impl Iterator<Item = &NamedVolume> {
        self.volumes().iter().filter_map(|volume| match &volume.source {
            VolumeSource::Named(named) => Some(named),
            _ => None,
        })
    }

    /// Whether it uses any.
    pub fn has_named_volumes(&self) -> bool {
        self.named_volumes().next().is_some()
    }

    /// How many of its instances may differ in their named volumes.
    pub(crate) fn distinct_volume_users(&self) -> usize {
        let is_numbered = self.ordered.is_some() && self.named_volumes().any(|it| !it.shared);
        if is_numbered { usize::MAX } else { 1 }
    }

    /// Whether its volumes may keep its instances on their agents.
    pub fn is_bound_by_volumes(&self) -> bool {
        self.is_resident() || self.has_named_volumes()
    }

    /// Whether its containers keep what they write outside volumes, which a replacement would lack.
    pub(crate) fn keeps_files(&self) -> bool {
        self.labels.get(labels::KEEP_FILES).is_some_and(|it| it == "true")
    }

    /// Whether they keep those files through a restart on their host, while nothing waits to protect them.
    ///
    /// That is the default for one instance with a setting of Meros. Marathon's own definitions get a new container
    /// for each task, and Compose decides for its services.
    pub(crate) fn keeps_files_in_place(&self) -> bool {
        if let Some(chosen) = self.labels.get(labels::KEEP_FILES) {
            return chosen == "auto";
        }
        self.instances_max() <= 1
            && self.pod.is_none()
            && !self.is_stateless()
            && self.labels.keys().any(|key| key.starts_with("MEROS_"))
            && !self.labels.contains_key(labels::COMPOSE_SERVICE)
    }

    /// The name of its priority class, which is one of its labels.
    pub fn priority_class(&self) -> Option<&str> {
        let name = self.labels.get(meros_task::PRIORITY_CLASS_LABEL)?;
        // Earlier releases took any value.
        meros_task::check_priority_class(name).is_ok().then_some(name)
    }

    /// Whether its instances have data on their agents.
    pub fn is_resident(&self) -> bool {
        self.persistent_volumes().next().is_some()
    }

    /// Whether an instance has to end before its successor can use its volumes.
    pub fn has_exclusive_volumes(&self) -> bool {
        self.volumes().iter().any(|volume| !matches!(volume.source, VolumeSource::Host(_)))
    }

    /// The containers of a pod; none for an app.
    pub fn containers(&self) -> &[PodContainer] {
        self.pod.as_ref().map_or(&[], |pod| &pod.containers)
    }

    /// The scalar resources that one instance takes besides its volumes; none that is zero.
    pub fn scalars(&self) -> Vec<(Name, Scalar)> {
        let executor = self
            .executor_resources
            .filter(|_| self.pod.is_some() || self.custom_executor().is_some());
        let tasks = self.containers().iter().map(|container| &container.task).chain([self]);
        let parts =
            tasks.map(Self::task_amounts).chain(executor.map(|it| [it.cpus, it.mem, it.disk, 0.0]));
        sum_amounts(parts)
    }

    /// CPUs, memory, disk and GPUs of its own task.
    pub(crate) fn task_amounts(&self) -> [f64; 4] {
        [self.cpus, self.mem, self.disk, self.gpus.into()]
    }

    /// The path of an executor that isn't the command executor.
    pub(crate) fn custom_executor(&self) -> Option<&str> {
        Some(&*self.executor).filter(|path| !path.is_empty() && *path != "//cmd")
    }
}

/// Adds up [`RunSpec::task_amounts`], each rounded as Mesos does.
pub(crate) fn sum_amounts(parts: impl IntoIterator<Item = [f64; 4]>) -> Vec<(Name, Scalar)> {
    let mut sums = [Name::Cpus, Name::Mem, Name::Disk, Name::Gpus].map(|name| (name, Scalar::ZERO));
    for part in parts {
        for ((_, sum), amount) in sums.iter_mut().zip(part) {
            // An amount beyond all bounds fits no offer, as the greatest possible one doesn't.
            *sum += Scalar::from_f64(amount).unwrap_or(Scalar::MAX).min(Scalar::MAX - *sum);
        }
    }
    sums.into_iter().filter(|(_, sum)| !sum.is_zero()).collect()
}

/// Versions of the last scaling and the last configuration change.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct VersionInfo {
    /// The version that last changed the number of instances, or the rules for evictions and the order.
    pub last_scaling: Version,
    /// The version that last changed anything else, or restarted the app.
    pub last_config_change: Version,
    /// The number of its revision, from 1. It is 0 in the data of releases before 0.3.0.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub revision: u32,
}

pub(crate) fn is_zero(number: &u32) -> bool {
    *number == 0
}

/// Exponential back-off after failed launches.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
pub struct Backoff {
    /// The first pause.
    pub initial: Duration,
    /// What each further failure multiplies it by. At least 1.
    pub factor: f64,
    /// The longest pause.
    pub max: Duration,
}

impl Default for Backoff {
    fn default() -> Self {
        Self { initial: Duration::from_secs(1), factor: 1.15, max: Duration::from_secs(300) }
    }
}

/// Limits of the number of instances during an upgrade.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
pub struct UpgradeStrategy {
    /// The share of instances that must stay healthy, 0 to 1.
    pub minimum_health_capacity: f64,
    /// The share by which there may be more, 0 to 1.
    pub maximum_over_capacity: f64,
}

impl Default for UpgradeStrategy {
    fn default() -> Self {
        Self { minimum_health_capacity: 1.0, maximum_over_capacity: 1.0 }
    }
}

/// A port of an app that uses the agent's network.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PortDefinition {
    /// The service port; with `require_ports` also the host port. 0: any, and the core replaces
    /// it by a free service port.
    pub port: u16,
    /// What is spoken on it.
    pub protocol: Protocol,
    /// Its name, for `PORT_<NAME>` and discovery.
    pub name: Option<String>,
    /// Labels, copied to discovery.
    #[serde(default)]
    pub labels: BTreeMap<String, String>,
}

impl PortDefinition {
    /// The port of an app that declares none.
    pub fn implied() -> Self {
        Self {
            port: 0,
            protocol: Protocol::Tcp,
            name: Some(IMPLIED_PORT.to_owned()),
            labels: BTreeMap::new(),
        }
    }
}

/// The name of the default port of apps that declare none.
const IMPLIED_PORT: &str = "default";

/// The transport of a port.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub enum Protocol {
    /// TCP only.
    #[default]
    Tcp,
    /// UDP only.
    Udp,
    /// Both: two ports in discovery, one port number.
    UdpTcp,
}

impl Protocol {
    /// As Marathon writes it: `tcp`, `udp` or `udp,tcp`.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Tcp => "tcp",
            Self::Udp => "udp",
            Self::UdpTcp => "udp,tcp",
        }
    }

    /// The single transports, in the order in which they are written.
    pub fn transports(self) -> impl Iterator<Item = &'static str> {
        self.as_str().split(',')
    }
}

/// The order in which equal instances are stopped.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub enum KillSelection {
    /// The one that started last.
    #[default]
    YoungestFirst,
    /// The one that started first.
    OldestFirst,
}

/// When instances on an unreachable agent are replaced and given up.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum UnreachableStrategy {
    /// It is waited for, for ever.
    Disabled,
    /// It is replaced, and later given up.
    After {
        /// From the loss of the agent until a replacement is started.
        inactive: Duration,
        /// From the loss of the agent until the instance is forgotten. At least `inactive`.
        expunge: Duration,
    },
}

impl Default for UnreachableStrategy {
    fn default() -> Self {
        Self::After { inactive: Duration::ZERO, expunge: Duration::ZERO }
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;

    /// An app with one port, for tests to change.
    pub(crate) fn app(id: &str, instances: u32) -> RunSpec {
        RunSpec {
            cmd: Some("sleep 1000".into()),
            cpus: 0.5,
            mem: 64.0,
            instances,
            ..RunSpec::new(PathId::parse(id).unwrap(), "*")
        }
    }

    #[test]
    fn scaling_is_no_change_of_configuration() {
        let old = app("/a", 1);
        let mut new = app("/a", 5);
        new.version = Version::from_millis(7);
        assert!(!old.config_differs(&new));
        new.env.insert("A".into(), "1".into());
        assert!(old.config_differs(&new));
    }

    #[test]
    fn a_definition_that_was_stored_before_there_were_checks_is_still_read() {
        let spec = app("/a/b", 3);
        let mut stored = serde_json::to_value(&spec).unwrap();
        for field in ["health_checks", "readiness_checks", "check"] {
            stored.as_object_mut().unwrap().remove(field).expect("it is stored");
        }
        assert_eq!(serde_json::from_value::<RunSpec>(stored).unwrap(), spec);
    }

    #[test]
    fn a_definition_reads_back_from_its_stored_form() {
        let mut spec = app("/a/b", 3);
        spec.limits.mem = Some(Limit::Unlimited);
        spec.accepted_resource_roles = Some(BTreeSet::from(["*".into()]));
        let text = serde_json::to_string(&spec).unwrap();
        assert_eq!(serde_json::from_str::<RunSpec>(&text).unwrap(), spec);
    }
}
