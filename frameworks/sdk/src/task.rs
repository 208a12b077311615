//! What a task runs and needs, and its `TaskInfo`.
//!
//! ```
//! use meros_sdk::task::{Check, Task};
//!
//! let web = Task::image("nginx").cpus(0.5).secret("PASSWORD", "db").check(Check::http(80, "/"));
//! ```

use std::time::Duration;

use meros_proto::containers::DEFAULT_BRIDGE;
use meros_proto::ids::{AgentId, TaskId};
use meros_proto::labels::{CLUSTER_NETWORK, DNS_ALIASES, PRIORITY_CLASS, TASK_IDENTITY};
use meros_proto::resources::{ParseError, ReservationFormat, Resources, Role};
use meros_proto::v1;
use meros_proto::v1::container_info::{DockerInfo, Type, docker_info};
use meros_proto::v1::health_check;
use meros_secrets::{file_volume, secret_of};

use crate::matching::Constraint;

/// The network of the agent's host.
pub const HOST: &str = "host";
/// A network behind the agent's address.
pub const BRIDGE: &str = "bridge";
/// The network in which a namespace's containers reach each other by name.
pub const DEFAULT_NETWORK: &str = "default";

/// It has 0.1 CPUs and 128 MiB unless it is given others.
#[derive(Debug, Clone)]
pub struct Task {
    /// All but what depends on its place.
    info: v1::TaskInfo,
    image: Option<String>,
    user_in_image: Option<String>,
    volumes: Vec<v1::Volume>,
    networks: Vec<String>,
    cpus: f64,
    mem: f64,
    disk: f64,
    pub(crate) constraints: Vec<Constraint>,
}

/// The agent ends a task that fails it three times in a row. Failures in the first minute don't count before a success.
#[derive(Debug, Clone, PartialEq)]
pub struct Check(pub v1::HealthCheck);

impl Task {
    /// A line for the shell of the agent's host.
    pub fn command(line: impl Into<String>) -> Self {
        Self::new(None).shell(line)
    }

    /// A container that runs the image's own command.
    pub fn image(name: impl Into<String>) -> Self {
        Self::new(Some(name.into()))
    }

    fn new(image: Option<String>) -> Self {
        let command = Some(v1::CommandInfo { shell: Some(false), ..Default::default() });
        let info = v1::TaskInfo { command, ..Default::default() };
        let (user_in_image, volumes, networks, constraints) = Default::default();
        Self {
            info,
            image,
            user_in_image,
            volumes,
            networks,
            cpus: 0.1,
            mem: 128.0,
            disk: 0.0,
            constraints,
        }
    }

    /// Runs this line with the shell.
    #[must_use]
    pub fn shell(mut self, line: impl Into<String>) -> Self {
        let command = self.info.command.get_or_insert_default();
        (command.shell, command.value, command.arguments) = (Some(true), Some(line.into()), vec![]);
        self
    }

    /// Runs a program with its arguments. An image's entry point gets all of them.
    #[must_use]
    pub fn arguments(mut self, words: impl IntoIterator<Item = impl Into<String>>) -> Self {
        let command = self.info.command.get_or_insert_default();
        command.arguments = words.into_iter().map(Into::into).collect();
        command.value = command.arguments.first().cloned().filter(|_| self.image.is_none());
        command.shell = Some(false);
        self
    }

    /// Its share of processors.
    #[must_use]
    pub fn cpus(self, cpus: f64) -> Self {
        Self { cpus, ..self }
    }

    /// Its memory in MiB.
    #[must_use]
    pub fn mem(self, mem: f64) -> Self {
        Self { mem, ..self }
    }

    /// Its disk space in MiB.
    #[must_use]
    pub fn disk(self, disk: f64) -> Self {
        Self { disk, ..self }
    }

    /// Sets a variable.
    #[must_use]
    pub fn env(self, name: &str, value: impl Into<String>) -> Self {
        self.variable(
            name,
            v1::environment::Variable { value: Some(value.into()), ..Default::default() },
        )
    }

    /// Gives it the secret `name`, or `config:NAME`, in the variable `target`. A target with a `/` is a file.
    #[must_use]
    pub fn secret(mut self, target: &str, name: &str) -> Self {
        let secret = secret_of(name.to_owned(), None);
        if target.contains('/') {
            self.volumes.push(file_volume(target, secret));
            return self;
        }
        let (r#type, secret) = (Some(v1::environment::variable::Type::Secret.into()), Some(secret));
        self.variable(target, v1::environment::Variable { r#type, secret, ..Default::default() })
    }

    fn variable(mut self, name: &str, variable: v1::environment::Variable) -> Self {
        let command = self.info.command.get_or_insert_default();
        let all = &mut command.environment.get_or_insert_default().variables;
        all.retain(|it| it.name() != name);
        all.push(v1::environment::Variable { name: Some(name.to_owned()), ..variable });
        self
    }

    /// Mounts the cluster's volume `name` at `path`.
    #[must_use]
    pub fn volume(mut self, path: &str, name: &str) -> Self {
        use v1::volume::{Mode, Source, source};
        let (driver, name) = (Some("meros".to_owned()), Some(name.to_owned()));
        let source = Source {
            r#type: Some(source::Type::DockerVolume.into()),
            docker_volume: Some(source::DockerVolume { driver, name, driver_options: None }),
            ..Default::default()
        };
        self.volumes.push(v1::Volume {
            container_path: Some(path.to_owned()),
            mode: Some(Mode::Rw.into()),
            source: Some(source),
            ..Default::default()
        });
        self
    }

    /// Joins one more network of the cluster. [`HOST`] and [`BRIDGE`] take the place of all others.
    #[must_use]
    pub fn network(mut self, name: &str) -> Self {
        let is_sole = |it: &str| it == HOST || it == BRIDGE;
        self.networks.retain(|it| !is_sole(it) && !is_sole(name) && it != name);
        self.networks.push(name.to_owned());
        self
    }

    /// Gives it one more name in DNS, beside that of its group.
    #[must_use]
    pub fn alias(self, name: &str) -> Self {
        let earlier = self.value_of(DNS_ALIASES).map(|it| format!("{it},")).unwrap_or_default();
        self.label(DNS_ALIASES, &(earlier + name))
    }

    /// Limits where a [`Framework`](crate::framework::Framework) places it.
    #[must_use]
    pub fn constraint(mut self, constraint: Constraint) -> Self {
        self.constraints.push(constraint);
        self
    }

    /// Sets its health check.
    #[must_use]
    pub fn check(mut self, check: Check) -> Self {
        self.info.health_check = Some(check.0.into());
        self
    }

    /// Gives it the token of an identity of its namespace.
    #[must_use]
    pub fn identity(self, name: &str) -> Self {
        self.label(TASK_IDENTITY, name)
    }

    /// Gives it the priority of a class.
    #[must_use]
    pub fn priority_class(self, name: &str) -> Self {
        self.label(PRIORITY_CLASS, name)
    }

    /// Sets a label.
    #[must_use]
    pub fn label(mut self, key: &str, value: &str) -> Self {
        let all = &mut self.info.labels.get_or_insert_default().labels;
        all.retain(|it| it.key() != key);
        all.push(v1::Label { key: Some(key.to_owned()), value: Some(value.to_owned()) });
        self
    }

    /// Runs as this user instead of the image's or the framework's.
    #[must_use]
    pub fn user(mut self, name: &str) -> Self {
        let of_host = &mut self.info.command.get_or_insert_default().user;
        *if self.image.is_some() { &mut self.user_in_image } else { of_host } =
            Some(name.to_owned());
        self
    }

    /// The time from SIGTERM to SIGKILL.
    #[must_use]
    pub fn stop_grace(mut self, time: Duration) -> Self {
        let nanoseconds = Some(i64::try_from(time.as_nanos()).unwrap_or(i64::MAX));
        let grace_period = Some(v1::DurationInfo { nanoseconds });
        self.info.kill_policy = Some(v1::KillPolicy { grace_period });
        self
    }

    /// What it needs of an offer.
    ///
    /// # Errors
    /// An amount is negative, or no number.
    pub fn needs(&self) -> Result<Resources, ParseError> {
        let Self { cpus, mem, disk, .. } = self;
        Resources::parse(&format!("cpus:{cpus};mem:{mem};disk:{disk}"), &Role::star())
    }

    /// Describes it with `resources` of an offer. `name` is for people and for DNS. An image without a network gets
    /// [`DEFAULT_NETWORK`].
    pub fn info(
        &self,
        name: &str,
        id: &TaskId,
        agent: &AgentId,
        resources: &Resources,
    ) -> v1::TaskInfo {
        self.info_with(DEFAULT_NETWORK, name, id, agent, resources)
    }

    pub(crate) fn info_with(
        &self,
        default_network: &str,
        name: &str,
        id: &TaskId,
        agent: &AgentId,
        resources: &Resources,
    ) -> v1::TaskInfo {
        v1::TaskInfo {
            name: Some(name.to_owned()),
            task_id: Some(id.to_proto()),
            agent_id: Some(agent.to_proto()),
            resources: resources.to_protos(ReservationFormat::Refined),
            container: self.container(default_network).map(Box::new),
            ..self.info.clone()
        }
    }

    pub(crate) fn class(&self) -> &str {
        self.value_of(PRIORITY_CLASS).unwrap_or_default()
    }

    fn value_of(&self, label: &str) -> Option<&str> {
        let mut labels = self.info.labels.iter().flat_map(|it| &it.labels);
        labels.find(|it| it.key() == label).map(v1::Label::value)
    }

    /// The names of its volumes of the cluster.
    pub(crate) fn volume_names(&self) -> impl Iterator<Item = &str> {
        self.volumes
            .iter()
            .filter_map(|it| Some(it.source.as_ref()?.docker_volume.as_ref()?.name()))
    }

    /// `default_network` is for an image that names none.
    pub(crate) fn container(&self, default_network: &str) -> Option<v1::ContainerInfo> {
        let mut info = v1::ContainerInfo { volumes: self.volumes.clone(), ..Default::default() };
        let mut networks = Vec::from_iter(self.networks.iter().map(String::as_str));
        if networks.is_empty() {
            networks.push(if self.image.is_some() { default_network } else { HOST });
        }
        let network = match networks[0] {
            HOST => docker_info::Network::Host,
            BRIDGE => docker_info::Network::Bridge,
            _ => {
                info.network_infos = networks.into_iter().map(network_of_cluster).collect();
                docker_info::Network::User
            }
        };
        if let Some(image) = self.image.clone() {
            let (image, network) = (Some(image), Some(network.into()));
            info.set_type(Type::Docker);
            let user = |name: &String| v1::Parameter {
                key: Some("user".to_owned()),
                value: Some(name.clone()),
            };
            let parameters = self.user_in_image.iter().map(user).collect();
            info.docker = Some(DockerInfo { image, network, parameters, ..Default::default() });
            return Some(info);
        }
        if network == docker_info::Network::Bridge {
            let name = Some(DEFAULT_BRIDGE.to_owned());
            info.network_infos.push(v1::NetworkInfo { name, ..Default::default() });
        }
        info.set_type(Type::Mesos);
        Some(info).filter(|it| !it.volumes.is_empty() || !it.network_infos.is_empty())
    }
}

impl PartialEq for Task {
    fn eq(&self, other: &Self) -> bool {
        let texts = |task: &Self| Vec::from_iter(task.constraints.iter().map(ToString::to_string));
        (&self.info, &self.image, &self.volumes, &self.networks)
            == (&other.info, &other.image, &other.volumes, &other.networks)
            && (self.cpus, self.mem, self.disk) == (other.cpus, other.mem, other.disk)
            && self.user_in_image == other.user_in_image
            && texts(self) == texts(other)
    }
}

fn network_of_cluster(name: &str) -> v1::NetworkInfo {
    let label = v1::Label { key: Some(CLUSTER_NETWORK.to_owned()), value: Some("true".to_owned()) };
    let labels = Some(v1::Labels { labels: vec![label] });
    v1::NetworkInfo { name: Some(name.to_owned()), labels, ..Default::default() }
}

impl Check {
    /// A line for the shell that exits with 0.
    pub fn command(line: &str) -> Self {
        let mut check = Self::of(health_check::Type::Command);
        check.0.command =
            Some(v1::CommandInfo { value: Some(line.to_owned()), ..Default::default() });
        check
    }

    /// A GET that succeeds.
    pub fn http(port: u16, path: &str) -> Self {
        let (mut check, port, path) =
            (Self::of(health_check::Type::Http), Some(port.into()), Some(path.to_owned()));
        check.0.http = Some(health_check::HttpCheckInfo { port, path, ..Default::default() });
        check
    }

    /// A port that takes connections.
    pub fn tcp(port: u16) -> Self {
        let mut check = Self::of(health_check::Type::Tcp);
        check.0.tcp =
            Some(health_check::TcpCheckInfo { port: Some(port.into()), ..Default::default() });
        check
    }

    fn of(kind: health_check::Type) -> Self {
        Self(v1::HealthCheck {
            r#type: Some(kind.into()),
            delay_seconds: Some(0.0),
            interval_seconds: Some(10.0),
            timeout_seconds: Some(10.0),
            grace_period_seconds: Some(60.0),
            consecutive_failures: Some(3),
            ..Default::default()
        })
    }
}
