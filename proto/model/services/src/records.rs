//! The DNS records of an endpoint: those of mesos-dns and DC/OS, and those of services.
//!
//! Invariant: the names don't depend on readiness, so a name selects a task for all of its life.

use std::net::{IpAddr, Ipv4Addr};

use meros_proto::services::Endpoint;
use meros_proto::services::endpoint::Kind;

use crate::names::{self, DCOS_ZONE, MESOS_ZONE, SERVICE_ZONE};

/// The name of the leading master's endpoint.
pub const LEADER: &str = "leader";

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Record {
    pub name: String,
    pub data: Data,
}

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Data {
    /// A or AAAA.
    Address(IpAddr),
    /// SRV. The same endpoint has the addresses of `target`.
    Service { target: String, port: u16 },
    /// The address that the asking host chose for this service. It hides `Instance`s.
    Virtual(String),
    /// The task's address as the asking host reaches it, if the task is ready.
    Instance,
    /// The same for an instance of an ordered app, ready or not: peers need each other to become ready.
    Peer,
    /// The name has others below it, so it exists without records of its own (RFC 8020).
    Parent,
}

pub fn of(endpoint: &Endpoint) -> Vec<Record> {
    let mut records = Records(Vec::new());
    let (host, port) = (&endpoint.host_addresses, endpoint.host_port);
    match endpoint.kind() {
        Kind::Task => records.add_task(endpoint),
        Kind::Agent => {
            records.addresses(&in_mesos("slave"), host);
            records.service(in_mesos("_slave._tcp"), &in_mesos("slave"), port);
        }
        Kind::Framework => records.addresses(&in_mesos(&names::labels(&endpoint.name)), host),
        Kind::Master => {
            records.addresses(&in_mesos("master"), host);
            records.addresses(&in_mesos(&format!("master{}", endpoint.id)), host);
            records.addresses(&format!("master.dcos.{DCOS_ZONE}"), host);
            if endpoint.name == LEADER {
                records.addresses(&in_mesos("leader"), host);
                records.addresses(&format!("leader.dcos.{DCOS_ZONE}"), host);
                records.service(in_mesos("_leader._tcp"), &in_mesos("leader"), port);
                records.service(in_mesos("_leader._udp"), &in_mesos("leader"), port);
            }
        }
    }
    records.0
}

/// The addresses of a task for clients on the host `here`. A default bridge of another host has the
/// same subnet as ours, so its addresses would lead to the wrong container.
///
/// Clients use a member's name with its container's ports, at which its host may have other programs. So those outside
/// its networks get no address on other hosts. The same holds for a bridged task without a host port.
pub fn instance_addresses(task: &Endpoint, here: IpAddr) -> impl Iterator<Item = IpAddr> {
    let has_host_port = is_behind_host(task) || !task.resource_ports.is_empty();
    parse(match is_on(task, here) {
        true if !task.container_addresses.is_empty() => &task.container_addresses,
        false if task.in_cluster_network || task.host_local_network && !has_host_port => &[],
        false if !task.host_local_network && !is_behind_host(task) => &task.container_addresses,
        _ => &task.host_addresses,
    })
}

/// Agents on different loopback addresses share a host.
pub(crate) fn is_on(task: &Endpoint, host: IpAddr) -> bool {
    parse(&task.host_addresses).any(|it| it == host || (it.is_loopback() && host.is_loopback()))
}

pub(crate) fn parse(addresses: &[String]) -> impl Iterator<Item = IpAddr> {
    addresses.iter().filter_map(|address| address.parse().ok())
}

/// Whether a task is reached at its host's address.
fn is_behind_host(task: &Endpoint) -> bool {
    task.container_addresses.is_empty() || task.ports.iter().any(|port| port.host_port != 0)
}

/// A discovery name that ends with the task's top-level role and a dot. It gets no flat forms.
fn exact_name(task: &Endpoint) -> Option<&str> {
    let name = task.discovery_name.as_deref()?.strip_suffix('.')?;
    (Some(name.rsplit_once('.')?.1) == task.role.split('/').next()).then_some(name)
}

fn in_mesos(name: &str) -> String {
    format!("{name}.{MESOS_ZONE}")
}

struct Records(Vec<Record>);

impl Records {
    fn add_task(&mut self, task: &Endpoint) {
        let framework = names::labels(&task.framework_name);
        let label = match exact_name(task) {
            Some(name) => name.to_owned(),
            None => names::label(task.discovery_name.as_ref().unwrap_or(&task.name)),
        };
        let automatic =
            if is_behind_host(task) { &task.host_addresses } else { &task.container_addresses };
        let raw = task.discovery_name.as_ref().filter(|it| **it != label && names::is_valid(it));
        let raw = raw.filter(|_| exact_name(task).is_none());
        for name in raw.into_iter().chain([&label]).filter(|name| !name.is_empty()) {
            self.add_mesos_names(task, name, &framework, automatic);
        }

        let own = Some(&task.container_addresses).filter(|it| !it.is_empty());
        let own = own.unwrap_or(&task.host_addresses);
        let dcos = |kind| format!("{label}.{framework}.{kind}.dcos.{DCOS_ZONE}");
        self.addresses(&dcos("agentip"), &task.host_addresses);
        self.addresses(&dcos("containerip"), own);
        self.addresses(&dcos("autoip"), automatic);
        self.add_service_names(task, &framework, &label);
    }

    fn add_mesos_names(
        &mut self,
        task: &Endpoint,
        name: &str,
        framework: &str,
        addresses: &[String],
    ) {
        let canonical = names::canonical(name, &task.id, &task.agent_id);
        let of_framework =
            |name: &str, below: &str| format!("{name}.{framework}.{below}{MESOS_ZONE}");
        let (at_task, at_agent) =
            (of_framework(&canonical, ""), of_framework(&canonical, "slave."));
        self.addresses(&of_framework(name, ""), addresses);
        self.addresses(&at_task, addresses);
        self.addresses(&of_framework(name, "slave."), &task.host_addresses);
        self.addresses(&at_agent, &task.host_addresses);

        let zones: &[&str] =
            if task.discovery_name.is_some() { &["slave."] } else { &["slave.", ""] };
        for port in &task.resource_ports {
            for (protocol, below) in
                ["tcp", "udp"].iter().flat_map(|it| zones.iter().map(move |zone| (it, zone)))
            {
                self.service(
                    of_framework(&format!("_{name}._{protocol}"), below),
                    &at_agent,
                    *port,
                );
            }
        }
        for port in task.ports.iter().filter(|it| it.discoverable && task.discovery_name.is_some())
        {
            // mesos-dns pairs a container's address with the host's port, which leads nowhere.
            let (target, number) = match port.host_port {
                0 if is_behind_host(task) => {
                    let at_container = of_framework(&canonical, "container.");
                    self.addresses(&at_container, &task.container_addresses);
                    (at_container, port.container_port)
                }
                0 => (at_task.clone(), port.container_port),
                number => (at_task.clone(), number),
            };
            let (protocol, port_name) = (names::label(&port.protocol), names::label(&port.name));
            for protocol in if protocol.is_empty() { vec!["tcp", "udp"] } else { vec![&*protocol] }
            {
                let service = of_framework(&format!("_{name}._{protocol}"), "");
                if !port_name.is_empty() {
                    self.service(format!("_{port_name}.{service}"), &target, number);
                }
                self.service(service, &target, number);
            }
        }
    }

    fn add_service_names(&mut self, task: &Endpoint, framework: &str, label: &str) {
        let own = names::service(task.discovery_name.as_deref().unwrap_or(label), framework);
        let group = own.split_once('.').map_or("", |(_, group)| group);
        let aliases = task.aliases.iter().map(|alias| match alias.starts_with('/') {
            true => names::service(alias, framework),
            false => format!("{alias}.{group}"),
        });
        for name in aliases.chain([own.clone()]) {
            match task.number {
                Some(number) => {
                    self.add(format!("tasks.{name}"), Data::Peer);
                    self.add(names::numbered(&name, number), Data::Peer);
                }
                None => self.add(format!("tasks.{name}"), Data::Instance),
            }
            self.add_parents(&name);
            self.add(name, Data::Instance);
        }
        let hosts = task.ports.iter().flat_map(|port| &port.virtual_addresses).map(|it| &it.host);
        for host in hosts.filter(|host| host.parse::<Ipv4Addr>().is_err()) {
            let service = names::service(host, framework);
            let name =
                if exact_name(task).is_some() { names::of_path(host) } else { names::labels(host) };
            let of_dcos = format!("{name}.{framework}.l4lb.{DCOS_ZONE}");
            self.add(of_dcos, Data::Virtual(service.clone()));
            self.add_parents(&service);
            self.add(service.clone(), Data::Virtual(service));
        }
    }

    /// The groups of a service. Those of [`names::is_structural`] would select all tasks of a framework.
    fn add_parents(&mut self, service: &str) {
        let parents = service.match_indices('.').map(|(dot, _)| &service[dot + 1..]);
        let is_group = |it: &&str| it.ends_with(SERVICE_ZONE) && !names::is_structural(it);
        parents.take_while(is_group).for_each(|it| self.add(it.to_owned(), Data::Parent));
    }

    fn addresses(&mut self, name: &str, addresses: &[String]) {
        parse(addresses).for_each(|address| self.add(name.to_owned(), Data::Address(address)));
    }

    fn service(&mut self, name: String, target: &str, port: u32) {
        if let (Ok(port), true) = (u16::try_from(port), names::is_valid(target)) {
            self.add(name, Data::Service { target: target.to_owned(), port });
        }
    }

    fn add(&mut self, name: String, data: Data) {
        if names::is_valid(&name) {
            self.0.push(Record { name, data });
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::samples::{bridged, task};

    fn data(endpoint: &Endpoint, name: &str) -> Vec<String> {
        let found = of(endpoint).into_iter().filter(|record| record.name == name);
        let text = |record: Record| match record.data {
            Data::Address(address) => address.to_string(),
            Data::Service { target, port } => {
                format!("{} {port}", data(endpoint, &target).join(","))
            }
            other => format!("{other:?}"),
        };
        found.map(text).collect()
    }

    #[test]
    fn a_bridged_task_has_names_that_lead_to_it() {
        let service = "Virtual(\"db.shop.marathon.meros.internal.\")";
        for (name, expected) in [
            ("db.shop.marathon.mesos.", &["192.0.2.1"][..]),
            ("db-shop.marathon.mesos.", &["192.0.2.1"]),
            ("_db.shop._tcp.marathon.mesos.", &["192.0.2.1 31000"]),
            ("_sql._db-shop._tcp.marathon.mesos.", &["192.0.2.1 31000"]),
            ("_db-shop._udp.marathon.mesos.", &[]),
            ("_db-shop._udp.marathon.slave.mesos.", &["192.0.2.1 31000"]),
            ("db-shop.marathon.containerip.dcos.thisdcos.directory.", &["172.30.0.2"]),
            ("db-shop.marathon.autoip.dcos.thisdcos.directory.", &["192.0.2.1"]),
            ("shopdb.marathon.l4lb.thisdcos.directory.", &[service]),
            ("db.shop.marathon.meros.internal.", &["Instance", service]),
            ("tasks.db.shop.marathon.meros.internal.", &["Instance"]),
        ] {
            assert_eq!(data(&bridged(1), name), expected, "{name}");
        }
    }

    #[test]
    fn a_numbered_task_has_a_name_of_its_own_beside_each_name_of_its_service() {
        let plain = Endpoint { aliases: vec!["/back/sql".into()], ..task(1, 1) };
        let numbered = Endpoint { number: Some(0), ..plain.clone() };
        for (name, of_plain, of_numbered) in [
            ("db-0.shop", "", "Peer"),
            ("sql-0.back", "", "Peer"),
            ("db-1.shop", "", ""),
            ("tasks.db.shop", "Instance", "Peer"),
            ("db.shop", "Instance", "Instance"),
        ] {
            let name = format!("{name}.marathon.meros.internal.");
            let found = [&plain, &numbered].map(|it| data(it, &name).concat());
            assert_eq!(found, [of_plain, of_numbered], "{name}");
        }
    }

    #[test]
    fn a_port_without_a_mapping_is_at_the_containers_address() {
        let mut endpoint = bridged(1);
        endpoint.ports.push(endpoint.ports[0].clone());
        (endpoint.ports[1].host_port, endpoint.ports[1].container_port) = (0, 9_000);
        let found = data(&endpoint, "_db-shop._tcp.marathon.mesos.");
        assert_eq!(found, ["192.0.2.1 31000", "172.30.0.2 9000"]);
    }

    #[test]
    fn the_address_on_a_default_bridge_stays_on_its_host() {
        let mut endpoint = bridged(1);
        endpoint.ports.clear();
        let from = |endpoint: &Endpoint, here: &str| {
            Vec::from_iter(
                instance_addresses(endpoint, here.parse().unwrap()).map(|it| it.to_string()),
            )
        };
        assert_eq!(from(&endpoint, "192.0.2.1"), ["172.30.0.2"]);
        assert_eq!(from(&endpoint, "192.0.2.2"), ["192.0.2.1"]);
        let member = Endpoint { in_cluster_network: true, ..bridged(1) };
        let without_ports = Endpoint { resource_ports: Vec::new(), ..endpoint.clone() };
        assert!([member, without_ports].iter().all(|it| from(it, "192.0.2.2").is_empty()));
        endpoint.host_local_network = false;
        assert_eq!(from(&endpoint, "192.0.2.2"), ["172.30.0.2"]);
    }

    #[test]
    fn names_that_no_query_can_contain_are_left_out() {
        for name in ["", "?", "Ü b", &"a.".repeat(200), "a\n..b"] {
            let endpoint = Endpoint { discovery_name: Some(name.to_owned()), ..task(1, 1) };
            assert!(of(&endpoint).iter().all(|record| names::is_valid(&record.name)), "{name}");
        }
    }
}
