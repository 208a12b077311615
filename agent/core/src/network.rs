//! A container's own network, as it is in statuses, and the readiness of members of the cluster's networks.

use std::net::IpAddr;

use bytes::Bytes;
use meros_proto::containers::RuntimeKind;
use meros_proto::wire::{self, Encoding};
use meros_proto::{labels, v1};

use crate::dispatch::{Agent, Out};
use crate::effect::Effect;
use crate::executors::{Executors, Kind};
use crate::status::Status;
use crate::task::{Phase, Task, TaskKey, TaskSpec};
use meros_proto::task_state::is_terminal;

/// The label by which tools found a container's address before there was `ContainerStatus`.
const ADDRESS_LABEL: &str = "Docker.NetworkSettings.IPAddress";

/// The addresses of a container's own.
#[derive(Debug)]
pub(crate) struct Network {
    addresses: Vec<IpAddr>,
    /// For [`Status::more`].
    status: Bytes,
    is_of_cluster: bool,
    /// Other hosts reach the addresses, which they find by the task's name.
    is_shared: bool,
}

impl Network {
    /// As Mesos reports it: the first network that the task asked for, with the addresses that it got.
    pub(crate) fn new(task: &TaskSpec, addresses: Vec<IpAddr>) -> Self {
        let first = asked_for(task).next().unwrap_or_default();
        let status = status(task, vec![with_addresses(first, &addresses)], &addresses);
        Self { status, addresses, is_of_cluster: false, is_shared: false }
    }

    /// A container has addresses of its own in each CNI network that it names.
    pub(crate) fn of_cni(task: &TaskSpec, of_each: &[Vec<IpAddr>]) -> Self {
        let named = asked_for(task).filter(|it| it.name.is_some());
        let networks = named.zip(of_each).map(|(info, own)| with_addresses(info, own)).collect();
        let addresses = of_each.concat();
        let status = status(task, networks, &addresses);
        Self { status, addresses, is_of_cluster: false, is_shared: true }
    }

    /// A container has one address in all the cluster's networks that it names.
    fn of_cluster(task: &TaskSpec, address: IpAddr) -> Self {
        let named = asked_for(task).filter(|it| it.name.is_some());
        let mut networks = Vec::from_iter(named.map(|it| with_addresses(it, &[address])));
        for network in &mut networks {
            let label = label(labels::CLUSTER_NETWORK, "true".to_owned());
            let all = &mut network.labels.get_or_insert_default().labels;
            all.retain(|it| it.key != label.key);
            all.push(label);
        }
        let addresses = vec![address];
        let status = status(task, networks, &addresses);
        Self { status, addresses, is_of_cluster: true, is_shared: true }
    }

    pub(crate) fn addresses(&self) -> &[IpAddr] {
        &self.addresses
    }
}

/// The tasks of a group are in their executor's network.
fn asked_for(task: &TaskSpec) -> impl Iterator<Item = v1::NetworkInfo> {
    let info: v1::TaskInfo = wire::decode(Encoding::Protobuf, &task.encoded).unwrap_or_default();
    let containers = info.container.into_iter().chain(info.executor.and_then(|it| it.container));
    containers.flat_map(|container| container.network_infos)
}

fn with_addresses(info: v1::NetworkInfo, addresses: &[IpAddr]) -> v1::NetworkInfo {
    let address = |address: &IpAddr| v1::network_info::IpAddress {
        ip_address: Some(address.to_string()),
        protocol: address.is_ipv6().then_some(v1::network_info::Protocol::IPv6 as i32),
    };
    v1::NetworkInfo { ip_addresses: addresses.iter().map(address).collect(), ..info }
}

fn status(task: &TaskSpec, network_infos: Vec<v1::NetworkInfo>, addresses: &[IpAddr]) -> Bytes {
    let first = addresses.first().filter(|_| task.needs.runtime == RuntimeKind::Docker);
    let status = v1::TaskStatus {
        // Required.
        task_id: Some(task.key.task.to_proto()),
        state: Some(v1::TaskState::TaskRunning as i32),
        labels: first.map(|it| v1::Labels { labels: vec![label(ADDRESS_LABEL, it.to_string())] }),
        container_status: Some(v1::ContainerStatus { network_infos, ..Default::default() }),
        ..Default::default()
    };
    Bytes::from(wire::encode(Encoding::Protobuf, &status))
}

fn label(key: &str, value: String) -> v1::Label {
    v1::Label { key: Some(key.to_owned()), value: Some(value) }
}

impl Task {
    /// The status with the task's addresses, unless its executor says more itself. One in the cluster's networks is
    /// added to that.
    pub(crate) fn with_network(&self, status: Status) -> Status {
        let more = match (status.more, &self.network) {
            // Protobuf merges messages that follow each other.
            (Some(own), Some(network)) if network.is_of_cluster => {
                Some([&network.status[..], &own[..]].concat().into())
            }
            (own, network) => own.or_else(|| network.as_ref().map(|it| it.status.clone())),
        };
        Status { more, ..status }
    }

    /// A custom executor's tasks have no container that would report an address.
    pub(crate) fn share_address(&mut self, executors: &Executors) {
        let executor = self.spec.executor.as_ref().filter(|it| it.kind == Kind::Custom);
        if self.network.is_none()
            && let Some(address) = executor.and_then(|it| executors.get(&it.key)?.address)
        {
            self.network = Some(Network::of_cluster(&self.spec, address));
        }
    }

    /// Whether it is a service whose name leads to all its ports, so that it needn't declare any.
    pub(crate) fn is_reached_by_name(&self) -> bool {
        !self.spec.is_job && self.network.as_ref().is_some_and(|network| network.is_shared)
    }

    fn is_ready(&self) -> bool {
        let is_checked = self.spec.checks.as_ref().is_some_and(|it| it.health.is_some());
        let healthy = self.updates.said().iter().rev().find_map(|it| it.status.healthy);
        self.updates.state() == v1::TaskState::TaskRunning
            && !matches!(self.phase, Phase::Stopping { .. })
            && healthy.unwrap_or(!is_checked)
    }
}

impl Agent {
    /// A task's container is in the cluster's networks, perhaps since an earlier life of the agent.
    pub(crate) fn joined(&mut self, key: &TaskKey, address: IpAddr, out: &mut Out) {
        if let Some(task) = self.tasks.get_mut(key) {
            task.network = Some(Network::of_cluster(&task.spec, address));
        }
        self.say_readiness(key, out);
    }

    /// An executor is ready while all its live tasks are, and there is one.
    pub(crate) fn say_readiness(&self, key: &TaskKey, out: &mut Out) {
        let is_member = |task: &&Task| task.network.as_ref().is_some_and(|it| it.is_of_cluster);
        let Some(task) = self.tasks.get(key).filter(is_member) else { return };
        out.effect(Effect::Readiness {
            container: task.container.clone(),
            is_ready: task.is_ready(),
        });
        if let Some(executor) =
            task.spec.executor.as_ref().and_then(|it| self.executors.get(&it.key))
        {
            let tasks = executor.tasks.iter().filter_map(|it| self.tasks.get(it));
            let mut live = tasks.filter(|it| !is_terminal(it.updates.state())).peekable();
            let is_ready = live.peek().is_some() && live.all(Task::is_ready);
            out.effect(Effect::Readiness { container: executor.container.clone(), is_ready });
        }
    }
}
