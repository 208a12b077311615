//! The routes of an endpoint: which frontends of a load balancer lead to which of its ports.

use std::fmt;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};

use meros_proto::services::endpoint::Readiness;
use meros_proto::services::{Endpoint, Port};

use crate::{names, records};

/// What clients connect to.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Frontend {
    pub host: Host,
    pub port: u16,
    pub protocol: Protocol,
}

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Host {
    /// A virtual address that each host chooses for this service name.
    Named(String),
    /// A virtual address that a label gives.
    Address(Ipv4Addr),
    /// The agent's own addresses.
    Agent,
    /// The agent's 127.0.0.1.
    Loopback,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Protocol {
    Tcp,
    Udp,
}

/// The frontends on a host that serves the service ports of `groups`, each with its port's index.
pub fn of(endpoint: &Endpoint, groups: &[String]) -> Vec<(Frontend, usize)> {
    let mut routes = Vec::new();
    for (index, port) in endpoint.ports.iter().enumerate() {
        let virtual_addresses = port.virtual_addresses.iter().map(|it| match it.host.parse() {
            Ok(address) => (Host::Address(address), it.port),
            Err(_) => (Host::Named(names::service(&it.host, &endpoint.framework_name)), it.port),
        });
        let service_port = serves(groups, port).then_some(&port.service_port);
        let own = port.published_ports.iter().chain(service_port).map(|it| (Host::Agent, *it));
        let local = port.loopback_ports.iter().map(|it| (Host::Loopback, *it));
        for (host, number) in virtual_addresses.chain(own).chain(local) {
            let Ok(number @ 1..) = u16::try_from(number) else { continue };
            routes.extend(Protocol::of(port).iter().map(|protocol| {
                (Frontend { host: host.clone(), port: number, protocol: *protocol }, index)
            }));
        }
    }
    routes
}

/// Whether only the task's own host leads this frontend to the port, and only while the port is usable.
pub fn is_published_locally(frontend: &Frontend, port: &Port) -> bool {
    port.publish_local
        && frontend.host == Host::Agent
        && port.published_ports.contains(&frontend.port.into())
}

/// Whether a port may get new connections.
pub fn is_usable(endpoint: &Endpoint, port: &Port) -> bool {
    endpoint.readiness() == Readiness::Ready && port.weight > 0
}

/// Where the host `here` sends connections for a port; `None` if it can't reach it.
///
/// A local container is addressed directly, because the kernel translates a connection only once.
pub fn backend(endpoint: &Endpoint, port: &Port, here: Option<IpAddr>) -> Option<SocketAddr> {
    let at = |addresses, number: u32| {
        let number = u16::try_from(number).ok().filter(|number| *number > 0)?;
        Some(SocketAddr::new(records::parse(addresses).min()?, number))
    };
    let at_host = at(&endpoint.host_addresses, port.host_port);
    let at_container = at(&endpoint.container_addresses, port.container_port);
    match here {
        Some(here) if !is_local(endpoint, here) => {
            at_host.or(at_container.filter(|_| !endpoint.host_local_network))
        }
        Some(_) => at_container.or(at_host),
        None => at_host.or(at_container),
    }
}

pub fn is_local(endpoint: &Endpoint, here: IpAddr) -> bool {
    records::is_on(endpoint, here)
}

/// Whether clients on the host `here` have reason to avoid a task. They know that their own host is alive.
pub fn is_suspect(endpoint: &Endpoint, here: IpAddr) -> bool {
    endpoint.suspect && !is_local(endpoint, here)
}

/// Whether a service can do without its suspect tasks: at least half of all remain. Otherwise the silence
/// is as likely the masters' trouble, and the rest might not bear the load.
pub fn can_spare(suspects: usize, all: usize) -> bool {
    2 * suspects <= all
}

/// Whether every agent has a route to a port.
pub(crate) fn is_routed(port: &Port) -> bool {
    !(port.virtual_addresses.is_empty()
        && port.published_ports.is_empty()
        && port.loopback_ports.is_empty())
}

pub(crate) fn serves(groups: &[String], port: &Port) -> bool {
    port.service_port != 0
        && groups.iter().any(|group| group == "*" || port.service_port_groups.contains(group))
}

impl Protocol {
    /// Frameworks also write `http` and the like, which is TCP.
    fn of(port: &Port) -> &'static [Self] {
        match &*port.protocol {
            "" => &[Self::Tcp, Self::Udp],
            "udp" => &[Self::Udp],
            "sctp" => &[],
            _ => &[Self::Tcp],
        }
    }
}

impl fmt::Display for Protocol {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(if *self == Self::Tcp { "tcp" } else { "udp" })
    }
}

impl fmt::Display for Host {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Named(name) => f.write_str(name.trim_end_matches('.')),
            Self::Address(address) => address.fmt(f),
            Self::Agent => f.write_str("*"),
            Self::Loopback => Ipv4Addr::LOCALHOST.fmt(f),
        }
    }
}

impl fmt::Display for Frontend {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}/{}", self.host, self.port, self.protocol)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::samples::bridged;

    #[test]
    fn a_service_port_is_only_on_hosts_of_its_groups() {
        let mut endpoint = bridged(1);
        let port = &mut endpoint.ports[0];
        (port.published_ports, port.service_port) = (vec![80], 10_000);
        port.service_port_groups = vec!["external".into()];
        let always = ["db.shop.marathon.meros.internal:5432/tcp", "*:80/tcp"];
        for (group, more) in
            [("internal", None), ("external", Some("*:10000/tcp")), ("*", Some("*:10000/tcp"))]
        {
            let frontends = of(&endpoint, &[group.into()]).into_iter().map(|it| it.0.to_string());
            assert_eq!(Vec::from_iter(frontends), Vec::from_iter(always.into_iter().chain(more)));
        }
    }

    #[test]
    fn a_container_is_reached_directly_only_where_its_address_exists() {
        for (host_port, host_local_network, here, expected) in [
            (31_000, true, "192.0.2.1", Some("172.30.0.2:5432")),
            (31_000, true, "192.0.2.2", Some("192.0.2.1:31000")),
            (0, true, "192.0.2.2", None),
            (0, false, "192.0.2.2", Some("172.30.0.2:5432")),
        ] {
            let endpoint = Endpoint { host_local_network, ..bridged(1) };
            let port = Port { host_port, ..endpoint.ports[0].clone() };
            let found = backend(&endpoint, &port, here.parse().ok());
            assert_eq!(found.map(|it| it.to_string()).as_deref(), expected, "{host_port} {here}");
        }
    }
}
