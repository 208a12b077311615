//! What the master and the agent do to a task of a namespace without the privilege `host`.

use std::net::IpAddr;

use meros_proto::labels::{CONFINED, CONFINED_PROCESSES};
use meros_proto::v1;
use meros_services::labels::SERVICE_PORT;

use crate::{Limit, Privilege, Rules};

/// In an agent's list of runtimes: it obeys [`CONFINED`].
pub const CONFINES: &str = "confines";
/// In the same list: it obeys the mark of [`Rules::confine_fetch`]. All agents do, but release 0.4.0 asks.
pub const CONFINES_FETCHES: &str = "confines-fetches";
/// In the same list: it obeys [`CONFINED`] among the labels of a custom executor. Likewise.
pub const CONFINES_EXECUTORS: &str = "confines-executors";
/// In the same list: the root of its built-in runtime's containers isn't the host's.
pub const MAPS_ROOT: &str = "maps-root";

/// What an agent can do for confined tasks.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Abilities {
    confines: bool,
    maps_root: bool,
    has_daemon: bool,
}

impl Abilities {
    /// Reads an agent's list of runtimes.
    pub fn of(runtimes: &[String]) -> Self {
        let has = |name: &str| runtimes.iter().any(|it| it == name);
        Self { confines: has(CONFINES), maps_root: has(MAPS_ROOT), has_daemon: has("docker") }
    }

    /// Whether the agent may be asked to fetch ahead for a confined task.
    pub fn confines_fetches(self) -> bool {
        self.confines
    }

    /// Why the agent gets no confined task, or none that isn't of the type DOCKER.
    pub fn refusal(self, is_docker: bool) -> Option<&'static str> {
        if !self.confines {
            return Some("a task of a namespace needs an agent that switches users");
        }
        let is_safe = self.maps_root || is_docker && self.has_daemon;
        (!is_safe).then_some("a task of a namespace needs an agent with --userns-remap, or Docker")
    }
}

impl Rules {
    /// Whether its tasks are confined.
    pub fn confines(&self) -> bool {
        !self.spec.has(Privilege::Host)
    }

    /// Marks a task that [`Rules::judge`] has passed, and makes its images' registries authorize each launch.
    pub fn confine(&self, task: &mut v1::TaskInfo) {
        self.mark_networks(task);
        let labels = &mut task.labels.get_or_insert_default().labels;
        labels.retain(|it| ![CONFINED, CONFINED_PROCESSES].contains(&it.key()));
        let processes = self.spec.limit(Limit::Processes).to_string();
        labels.push(v1::Label { key: Some(CONFINED_PROCESSES.into()), value: Some(processes) });
        labels.push(v1::Label { key: Some(CONFINED.into()), value: Some(self.name.clone()) });
        let ports =
            task.discovery.iter_mut().flat_map(|it| &mut it.ports).flat_map(|it| &mut it.ports);
        for labels in ports.flat_map(|it| &mut it.labels) {
            let is_own =
                |it: &v1::Label| it.value().trim().parse().is_ok_and(|it| self.spec.owns_port(it));
            labels.labels.retain(|it| it.key() != SERVICE_PORT || is_own(it));
        }
        self.force_pulls(task.container.as_deref_mut());
        self.confine_custom_executor(task);
    }

    /// Does the same to a request to fetch ahead. That has no labels, so the mark is a variable of its command.
    pub fn confine_fetch(
        &self,
        command: &mut v1::CommandInfo,
        container: Option<&mut v1::ContainerInfo>,
    ) {
        command.environment.get_or_insert_default().variables.push(v1::environment::Variable {
            name: Some(CONFINED.into()),
            value: Some(self.name.clone()),
            ..v1::environment::Variable::default()
        });
        self.force_pulls(container);
    }

    fn force_pulls(&self, container: Option<&mut v1::ContainerInfo>) {
        let is_cached = self.spec.has(Privilege::CachedImages);
        let Some(container) = container.filter(|_| !is_cached) else { return };
        if let Some(docker) = &mut container.docker {
            docker.force_pull_image = Some(true);
            docker.parameters.retain(|it| it.key() != "pull");
        }
        let own = container.mesos.iter_mut().flat_map(|it| &mut it.image);
        for image in own.chain(container.volumes.iter_mut().flat_map(|it| &mut it.image)) {
            image.cached = Some(false);
        }
    }
}

/// Whether a task has [`CONFINED`].
pub fn is_confined(task: &v1::TaskInfo) -> bool {
    task.labels.iter().flat_map(|it| &it.labels).any(|it| it.key() == CONFINED)
}

/// The namespace with which [`Rules::confine_fetch`] has marked a command.
pub fn of_confined_fetch(command: &v1::CommandInfo) -> Option<&str> {
    let mut variables = command.environment.iter().flat_map(|it| &it.variables);
    Some(variables.find(|variable| variable.name() == CONFINED)?.value())
}

/// The most processes that a task with these labels may have, if it is confined.
pub fn processes_max(labels: &[v1::Label]) -> Option<u32> {
    let most: u64 =
        labels.iter().find(|it| it.key() == CONFINED_PROCESSES)?.value().parse().ok()?;
    // Linux has no more, and runtimes take 0 for no limit.
    u32::try_from(most.clamp(1, 1 << 22)).ok()
}

/// Lowers what [`processes_max`] says of a confined task.
pub fn lower_processes_max(labels: &mut [v1::Label], most: u64) {
    for label in labels.iter_mut().filter(|it| it.key() == CONFINED_PROCESSES) {
        label.value = Some(label.value().parse().map_or(most, |own| most.min(own)).to_string());
    }
}

/// Whether an encoded `TaskInfo` is confined, without decoding it. It is also true if the label's name occurs elsewhere.
pub fn may_be_confined(task: &[u8]) -> bool {
    task.windows(CONFINED.len()).any(|it| it == CONFINED.as_bytes())
}

/// Whether an address means the host itself, or something that only it reaches, such as a cloud's metadata.
pub fn is_host_local(address: IpAddr) -> bool {
    match address.to_canonical() {
        IpAddr::V4(it) => it.is_loopback() || it.is_link_local() || it.octets()[0] == 0,
        IpAddr::V6(it) => it.is_loopback() || it.is_unicast_link_local() || it.is_unspecified(),
    }
}
