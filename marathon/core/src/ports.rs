//! The ports of an app's tasks: what the app asks for, and what each task got.
//!
//! An app on the agents' network declares [`PortDefinition`]s, others have [`PortMapping`]s. What
//! works with ports (offers, environment, discovery, checks) sees both as [`PortRequest`]s, in the
//! order of `PORT0`, `PORT1` ... A task keeps only its agent's ports; [`AssignedPort`]s say what
//! they are for.

use std::collections::BTreeMap;

use meros_placement::HostPort;
use meros_proto::ids::TaskId;

use crate::apps::{Networking, PortDefinition, PortMapping, Protocol, RunSpec};
use crate::health::CheckPort;
use crate::instances::Task;

/// Ports that a task chooses for itself: unprivileged, and below those that Linux gives to outgoing
/// connections, so that none of these is in the way.
const OWN_PORTS: std::ops::Range<u16> = 1_025..32_768;

/// A port that each task of an app has.
#[derive(Debug, Clone, Copy)]
pub(crate) struct PortRequest<'a> {
    /// Its name.
    pub(crate) name: Option<&'a str>,
    /// What is spoken on it.
    pub(crate) protocol: Protocol,
    /// Labels for discovery.
    pub(crate) labels: &'a BTreeMap<String, String>,
    /// The number that its `PORT_<number>` variable is named for. 0: that of the port it got.
    pub(crate) number: u16,
    /// What is taken of an agent.
    pub(crate) host_port: HostPort,
    /// Whether the task listens on `number`, in a network of its own.
    in_container: bool,
    /// The container networks that it is for. Empty: all.
    pub(crate) networks: &'a [String],
}

impl<'a> PortRequest<'a> {
    fn of_definition(definition: &'a PortDefinition, required: bool) -> Self {
        let number = if required { definition.port } else { 0 };
        Self {
            name: definition.name.as_deref(),
            protocol: definition.protocol,
            labels: &definition.labels,
            number: definition.port,
            host_port: HostPort::numbered(number),
            in_container: false,
            networks: &[],
        }
    }

    fn of_mapping(mapping: &'a PortMapping) -> Self {
        Self {
            name: mapping.name.as_deref(),
            protocol: mapping.protocol,
            labels: &mapping.labels,
            number: mapping.container_port,
            host_port: mapping.host_port.map_or(HostPort::None, HostPort::numbered),
            in_container: true,
            networks: &mapping.networks,
        }
    }
}

impl RunSpec {
    /// The port mappings of its container.
    pub fn port_mappings(&self) -> &[PortMapping] {
        self.container.as_ref().map_or(&[], |container| &container.port_mappings)
    }

    /// The ports that each of its tasks has.
    pub(crate) fn port_requests(&self) -> impl Iterator<Item = PortRequest<'_>> {
        let defined = move |port| PortRequest::of_definition(port, self.require_ports);
        let definitions = self.ports.iter().map(defined);
        definitions.chain(self.port_mappings().iter().map(PortRequest::of_mapping))
    }

    /// The names of its ports, where they have one.
    pub fn port_names(&self) -> impl Iterator<Item = Option<&str>> {
        self.port_requests().map(|port| port.name)
    }

    /// For each port, whether it takes one of the agent's.
    pub fn needs_host_ports(&self) -> impl Iterator<Item = bool> {
        self.port_requests().map(|port| !matches!(port.host_port, HostPort::None))
    }

    /// The numbers of its ports for load balancers.
    pub fn service_ports(&self) -> impl Iterator<Item = u16> {
        let mapped = self.port_mappings().iter().map(|mapping| mapping.service_port);
        self.ports.iter().map(|definition| definition.port).chain(mapped)
    }

    /// Those that Marathon assigns where they are 0. With `requirePorts` a port's number is demanded
    /// of the agent, so 0 must keep meaning any port.
    pub(crate) fn service_ports_mut(&mut self) -> impl Iterator<Item = &mut u16> {
        // Pods have no service ports.
        let is_app = self.pod.is_none();
        let mappings = self
            .container
            .iter_mut()
            .filter(move |_| is_app)
            .flat_map(|container| &mut container.port_mappings);
        let mapped = mappings.map(|mapping| &mut mapping.service_port);
        let is_assigned = !self.require_ports;
        self.ports
            .iter_mut()
            .filter(move |_| is_assigned)
            .map(|definition| &mut definition.port)
            .chain(mapped)
    }
}

/// A port of a task.
#[derive(Debug, Clone, Copy)]
pub(crate) struct AssignedPort<'a> {
    /// What the app asked for.
    pub(crate) request: PortRequest<'a>,
    /// The agent's port that leads there. `None`: only the task's own address does.
    pub(crate) host: Option<u16>,
    /// Where the task listens, in its own network or its agent's.
    pub(crate) container: u16,
}

impl AssignedPort<'_> {
    /// The number in the task's environment: the agent's port where there is one.
    pub(crate) fn number(&self) -> u16 {
        self.host.unwrap_or(self.container)
    }

    /// Whether its number was chosen for this task.
    pub(crate) fn is_chosen(&self) -> bool {
        self.host.is_some() || self.request.number == 0
    }
}

/// The ports of a task of `spec` that has `host_ports`, as [`Task::ports`] keeps them.
pub(crate) fn assigned<'a>(
    spec: &'a RunSpec,
    task: &TaskId,
    host_ports: &[u16],
) -> Vec<AssignedPort<'a>> {
    let mut host_ports = host_ports.iter().copied();
    let assign = |(nth, request): (u32, PortRequest<'a>)| {
        let host = match request.host_port {
            HostPort::None => None,
            HostPort::Any | HostPort::Fixed(_) => Some(host_ports.next()?),
        };
        let container = match (host, request.number) {
            (Some(host), number) if number == 0 || !request.in_container => host,
            (None, 0) => own_port(task, nth),
            (_, number) => number,
        };
        Some(AssignedPort { request, host, container })
    };
    (0..).zip(spec.port_requests()).map_while(assign).collect()
}

/// The port that a task listens on when neither its app nor its agent has one for it. Always the
/// same for one task, also in later releases: checks ask there for as long as it runs.
fn own_port(task: &TaskId, nth: u32) -> u16 {
    let hash = meros_service_core::stable_hash(task.as_str().bytes().chain(nth.to_le_bytes()));
    let offset = hash % u64::from(OWN_PORTS.end - OWN_PORTS.start);
    OWN_PORTS.start + u16::try_from(offset).unwrap_or(0)
}

/// Why a port of a task can't be reached.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Unreachable {
    /// The app has no such port.
    #[error("there is no such port")]
    NoPort,
    /// It has an address of its own, which isn't known yet.
    #[error("the address of the task is not known yet")]
    NoAddress,
}

/// Where other hosts reach the port of a task that a check names.
pub(crate) fn address_of<'a>(
    spec: &RunSpec,
    task: &'a Task,
    port: CheckPort,
) -> Result<(&'a str, u16), Unreachable> {
    match port {
        CheckPort::Number(number) => Ok((host_of(spec, task)?, number)),
        CheckPort::Index(at) => address_of_nth(spec, task, at as usize),
    }
}

/// Where other hosts reach the port of a task that has this place among the app's.
pub(crate) fn address_of_nth<'a>(
    spec: &RunSpec,
    task: &'a Task,
    at: usize,
) -> Result<(&'a str, u16), Unreachable> {
    let ports = assigned(spec, &task.id, &task.ports);
    let port = ports.get(at).ok_or(Unreachable::NoPort)?;
    match port.host {
        Some(host_port) => Ok((&task.agent.hostname, host_port)),
        None => Ok((host_of(spec, task)?, port.container)),
    }
}

/// The task's own address where it has one, else its agent's name.
fn host_of<'a>(spec: &RunSpec, task: &'a Task) -> Result<&'a str, Unreachable> {
    match spec.networking {
        Networking::Host | Networking::Bridge { .. } => Ok(&task.agent.hostname),
        Networking::Container(_) => {
            task.addresses.first().map(|ip| &*ip.address).ok_or(Unreachable::NoAddress)
        }
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use meros_proto::time::Timestamp;

    use super::*;
    use crate::apps::tests::app;
    use crate::apps::{Container, ContainerNetwork, Docker, Engine};
    use crate::instances::tests::with_task;
    use crate::instances::{Condition, IpAddress};

    /// A Docker app on a bridge with mappings of (container port, host port).
    pub(crate) fn bridged(mappings: &[(u16, Option<u16>)]) -> RunSpec {
        let mapping = |(container_port, host_port): &(u16, Option<u16>)| PortMapping {
            container_port: *container_port,
            host_port: *host_port,
            ..PortMapping::unnamed()
        };
        let docker = Docker {
            image: "nginx".into(),
            force_pull: false,
            privileged: false,
            parameters: Vec::new(),
        };
        RunSpec {
            ports: Vec::new(),
            networking: Networking::Bridge { labels: BTreeMap::new() },
            container: Some(Container {
                engine: Engine::Docker(docker),
                port_mappings: mappings.iter().map(mapping).collect(),
                ..Container::plain()
            }),
            ..app("/a", 1)
        }
    }

    /// The same on a container network.
    pub(crate) fn networked(mappings: &[(u16, Option<u16>)]) -> RunSpec {
        let network = ContainerNetwork { name: "blue".into(), labels: BTreeMap::new() };
        RunSpec { networking: Networking::Container(vec![network]), ..bridged(mappings) }
    }

    #[test]
    fn host_ports_go_to_the_mappings_that_want_one() {
        let spec = networked(&[(80, None), (0, Some(0)), (81, None), (443, Some(8443))]);
        let task = TaskId::parse("t").unwrap();
        let ports = assigned(&spec, &task, &[31_000, 8443]);
        let pairs: Vec<_> = ports.iter().map(|port| (port.host, port.container)).collect();
        assert_eq!(
            pairs,
            [(None, 80), (Some(31_000), 31_000), (None, 81), (Some(8443), 443)],
            "without a number of its own a container listens on the agent's"
        );
        assert_eq!(ports.iter().map(AssignedPort::number).collect::<Vec<_>>()[2..], [81, 8443]);
    }

    #[test]
    fn a_port_without_any_number_gets_one_that_stays() {
        let spec = networked(&[(0, None), (0, None)]);
        let of = |task: &str| -> Vec<u16> {
            let task = TaskId::parse(task).unwrap();
            assigned(&spec, &task, &[]).iter().map(|port| port.container).collect()
        };
        assert_eq!(of("a.instance-1._app.1"), [25_443, 28_192], "running tasks listen there");
        assert_ne!(of("a.instance-1._app.2"), of("a.instance-1._app.1"));
        assert!(of("b").iter().all(|port| OWN_PORTS.contains(port)));
    }

    #[test]
    fn a_port_is_reached_at_the_agent_or_at_the_tasks_own_address() {
        let instance = with_task("/a", Condition::Running, "h1", Timestamp::default());
        let mut task = instance.task.clone().unwrap();
        task.ports = vec![31_000];
        let mapped = [(80, Some(0)), (81, None)];
        let (first, second, third) =
            (CheckPort::Index(0), CheckPort::Index(1), CheckPort::Index(2));
        let number = CheckPort::Number(9090);
        assert_eq!(address_of(&bridged(&mapped), &task, first), Ok(("h1", 31_000)));
        assert_eq!(address_of(&bridged(&mapped), &task, number), Ok(("h1", 9090)));
        let spec = networked(&mapped);
        assert_eq!(address_of(&spec, &task, first), Ok(("h1", 31_000)));
        assert_eq!(address_of(&spec, &task, second), Err(Unreachable::NoAddress));
        task.addresses = vec![IpAddress { address: "10.0.0.9".into(), v6: false }];
        assert_eq!(address_of(&spec, &task, second), Ok(("10.0.0.9", 81)));
        assert_eq!(address_of(&spec, &task, number), Ok(("10.0.0.9", 9090)));
        assert_eq!(address_of(&spec, &task, third), Err(Unreachable::NoPort));
    }
}
