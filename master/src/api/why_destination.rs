//! What an address outside the pools leads to: host ports, published ports and the addresses of services. Pure.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::Arc;

use meros_networks::Ipv4Net;
use meros_networks::leader::HostId;
use meros_proto::networks::Member;
use meros_proto::services::Endpoint;
use meros_proto::services::endpoint::Kind;
use meros_services::addresses::{candidates, service_id};
use meros_services::routes::{self, Host, Protocol};

use crate::api::networks::Picture;

/// What a client asks for.
#[derive(Debug, Clone, Copy)]
pub(super) struct Destination {
    pub(super) address: Ipv4Addr,
    pub(super) port: u16,
    pub(super) is_udp: bool,
    /// The agents' `--virtual-ip-range`.
    pub(super) range: Ipv4Net,
}

/// What translates a destination.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Translation {
    HostPort,
    PublishedPort,
    /// Of a `VIP` label.
    VirtualAddress,
    /// Of a service in the networks.
    ServiceAddress,
}

pub(super) struct Backend<'a> {
    pub(super) translation: Translation,
    /// `Err`: the address of a task outside the networks.
    pub(super) member: Result<&'a (HostId, Arc<Member>), Ipv4Addr>,
    pub(super) port: u16,
}

impl Translation {
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::HostPort => "host port",
            Self::PublishedPort => "published port",
            Self::VirtualAddress => "virtual address",
            Self::ServiceAddress => "service address",
        }
    }
}

impl Destination {
    /// The translations are tried in the kernel's order. `endpoints` has the agents, and the tasks with routes.
    pub(super) fn backends<'a>(
        self,
        picture: &'a Picture,
        endpoints: &[Endpoint],
    ) -> Vec<Backend<'a>> {
        let mut all = self.of_service(picture);
        if all.is_empty() {
            all = self.of_balancer(picture, endpoints);
        }
        if all.is_empty() {
            all = self.of_host_port(picture);
        }
        all
    }

    /// Whether it is a port of an agent that tasks publish only on their own hosts.
    pub(super) fn is_published_locally(self, endpoints: &[Endpoint]) -> bool {
        let publishes = |task: &Endpoint| {
            routes::of(task, &[]).into_iter().any(|(frontend, index)| {
                (frontend.port, frontend.protocol) == (self.port, self.protocol())
                    && routes::is_published_locally(&frontend, &task.ports[index])
            })
        };
        self.is_agent(endpoints) && endpoints.iter().any(publishes)
    }

    fn is_agent(self, endpoints: &[Endpoint]) -> bool {
        endpoints
            .iter()
            .any(|it| it.kind() == Kind::Agent && routes::is_local(it, self.address.into()))
    }

    fn protocol(self) -> Protocol {
        if self.is_udp { Protocol::Udp } else { Protocol::Tcp }
    }

    fn of_service(self, picture: &Picture) -> Vec<Backend<'_>> {
        let has_address =
            |it: &Member| !it.names.is_empty() && self.is_of(&service_id(it).to_string());
        let members = picture.members.iter().filter(|it| has_address(&it.1));
        let translation = Translation::ServiceAddress;
        members.map(|it| Backend { translation, member: Ok(it), port: self.port }).collect()
    }

    fn of_balancer<'a>(self, picture: &'a Picture, endpoints: &[Endpoint]) -> Vec<Backend<'a>> {
        let here = IpAddr::from(self.address);
        let (is_agent, protocol) = (self.is_agent(endpoints), self.protocol());
        let members = picture.members.iter().map(|it| (Ipv4Addr::from(it.1.address), it));
        let (members, mut all) = (BTreeMap::from_iter(members), Vec::new());
        for task in endpoints {
            for (frontend, index) in routes::of(task, &[]) {
                if (frontend.port, frontend.protocol) != (self.port, protocol) {
                    continue;
                }
                let port = &task.ports[index];
                let is_open =
                    !routes::is_published_locally(&frontend, port) || routes::is_local(task, here);
                let translation = match &frontend.host {
                    Host::Agent if is_agent && is_open => Translation::PublishedPort,
                    Host::Address(address) if *address == self.address => {
                        Translation::VirtualAddress
                    }
                    Host::Named(name) if self.is_of(name) => Translation::VirtualAddress,
                    _ => continue,
                };
                let member = task
                    .container_addresses
                    .iter()
                    .find_map(|it| members.get(&it.parse::<Ipv4Addr>().ok()?));
                let found = match (
                    member.copied().filter(|it| *it.0 == *task.agent_id),
                    routes::backend(task, port, None),
                ) {
                    (Some(member), _) => {
                        u16::try_from(port.container_port).ok().map(|it| (Ok(member), it))
                    }
                    (None, Some(SocketAddr::V4(it))) => Some((Err(*it.ip()), it.port())),
                    (None, _) => None,
                };
                all.extend(found.map(|(member, port)| Backend { translation, member, port }));
            }
        }
        all
    }

    fn of_host_port(self, picture: &Picture) -> Vec<Backend<'_>> {
        let is_here = |host: &HostId| {
            picture
                .hosts
                .get(host)
                .and_then(|it| it.address)
                .is_some_and(|it| it.ip() == self.address)
        };
        let wanted = (u32::from(self.port), self.is_udp);
        let members = picture.members.iter().filter(|it| is_here(&it.0));
        let backends = members.filter_map(|member| {
            let mapping = member.1.ports.iter().find(|it| (it.host_port, it.udp) == wanted)?;
            let port = mapping.container_port.try_into().ok()?;
            Some(Backend { translation: Translation::HostPort, member: Ok(member), port })
        });
        backends.collect()
    }

    /// Whether hosts give this address to a name, unless another name has it.
    fn is_of(self, name: &str) -> bool {
        candidates(name, self.range.network(), self.range.broadcast()).next() == Some(self.address)
    }
}
