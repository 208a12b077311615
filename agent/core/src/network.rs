//! A container's own network, as it is in statuses.

use std::net::IpAddr;

use bytes::Bytes;
use meros_proto::containers::RuntimeKind;
use meros_proto::v1;
use meros_proto::wire::{self, Encoding};

use crate::status::Status;
use crate::task::{Task, TaskSpec};

/// The label by which tools found a container's address before there was `ContainerStatus`.
const ADDRESS_LABEL: &str = "Docker.NetworkSettings.IPAddress";

/// The addresses of a container's own.
#[derive(Debug)]
pub(crate) struct Network {
    addresses: Vec<IpAddr>,
    /// For [`Status::more`].
    status: Bytes,
}

impl Network {
    /// As Mesos reports it: the first network that the task asked for, with the addresses that it got.
    pub(crate) fn new(task: &TaskSpec, addresses: Vec<IpAddr>) -> Self {
        let info: v1::TaskInfo =
            wire::decode(Encoding::Protobuf, &task.encoded).unwrap_or_default();
        // The tasks of a group are in their executor's network.
        let containers =
            info.container.into_iter().chain(info.executor.and_then(|it| it.container));
        let asked = containers.flat_map(|container| container.network_infos).next();
        let address = |address: &IpAddr| v1::network_info::IpAddress {
            ip_address: Some(address.to_string()),
            ..Default::default()
        };
        let network = v1::NetworkInfo {
            ip_addresses: addresses.iter().map(address).collect(),
            ..asked.unwrap_or_default()
        };
        let label = addresses.first().filter(|_| task.needs.runtime == RuntimeKind::Docker);
        let label = label.map(|address| v1::Label {
            key: Some(ADDRESS_LABEL.to_owned()),
            value: Some(address.to_string()),
        });
        let status = v1::TaskStatus {
            // Required.
            task_id: Some(task.key.task.to_proto()),
            state: Some(v1::TaskState::TaskRunning as i32),
            labels: label.map(|label| v1::Labels { labels: vec![label] }),
            container_status: Some(v1::ContainerStatus {
                network_infos: vec![network],
                ..Default::default()
            }),
            ..Default::default()
        };
        Self { addresses, status: Bytes::from(wire::encode(Encoding::Protobuf, &status)) }
    }

    pub(crate) fn addresses(&self) -> &[IpAddr] {
        &self.addresses
    }
}

impl Task {
    /// The status with the task's addresses, unless its executor says more itself.
    pub(crate) fn with_network(&self, status: Status) -> Status {
        let known = || self.network.as_ref().map(|network| network.status.clone());
        Status { more: status.more.or_else(known), ..status }
    }
}
