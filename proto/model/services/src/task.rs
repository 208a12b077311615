//! Derives the endpoint of a running task from its `TaskInfo` and its latest status.

use meros_proto::containers::DEFAULT_BRIDGE;
use meros_proto::resources::Ranges;
use meros_proto::services::endpoint::Readiness;
use meros_proto::services::{Endpoint, Port};
use meros_proto::v1;
use meros_proto::v1::container_info::docker_info::Network;

use crate::labels;

const PORTS_MAX: usize = 1_024;

/// The absolute id of the app or pod that a task of Marathon belongs to: `shop_web.instance-…` is of `/shop/web`.
pub fn app_of(task: &str) -> Option<String> {
    safe_app_of(task).map(|app| format!("/{}", app.replace('_', "/")))
}

/// The same as the task's id has it, such as `shop_web`.
pub fn safe_app_of(task: &str) -> Option<&str> {
    task.rsplit_once(".instance-").map(|(app, _)| app)
}

/// Whether gateways can use a port. Frameworks also write `http` and the like.
pub fn is_tcp(port: &Port) -> bool {
    !matches!(&*port.protocol, "udp" | "sctp")
}

/// What is known of a task in TASK_RUNNING.
#[derive(Debug, Clone, Copy)]
pub struct RunningTask<'a> {
    pub info: &'a v1::TaskInfo,
    pub status: &'a v1::TaskStatus,
    /// Its `ports` resource.
    pub ports: &'a Ranges,
    /// Its framework's last report to this leader.
    pub reported_ready: Option<bool>,
}

/// A port of the host, the container's port that it leads to, and their protocol.
type Mapping<'a> = (u32, u32, &'a str);

impl RunningTask<'_> {
    /// Completes `endpoint`, which names the task, its agent and its framework.
    pub fn endpoint(&self, mut endpoint: Endpoint) -> Endpoint {
        let discovery = self.info.discovery.as_deref();
        endpoint.discovery_name =
            discovery.and_then(|it| it.name.clone()).filter(|it| !it.is_empty());
        let aliases = label(&self.info.labels, labels::ALIASES).map(labels::aliases);
        endpoint.aliases = aliases.and_then(Result::ok).unwrap_or_default();
        let number = discovery.and_then(|it| label(&it.labels, labels::INSTANCE_NUMBER));
        endpoint.number = number.and_then(|it| it.parse().ok());
        let revision = discovery.and_then(|it| label(&it.labels, labels::REVISION));
        endpoint.revision = revision.unwrap_or_default().to_owned();

        // Some executors report the host's address for a task in the host's network.
        let addresses = self.networks().flat_map(|it| &it.ip_addresses).map(|it| it.ip_address());
        let own = addresses.filter(|it| !endpoint.host_addresses.iter().any(|host| host == it));
        let own = own.filter(|it| it.parse::<std::net::IpAddr>().is_ok());
        endpoint.container_addresses = own.map(str::to_owned).collect();
        endpoint.container_addresses.dedup();
        let has_container = !endpoint.container_addresses.is_empty();
        endpoint.in_cluster_network = has_container && self.is_in_cluster_network();
        endpoint.host_local_network =
            endpoint.in_cluster_network || has_container && self.is_on_default_bridge();

        let numbers = self.ports.numbers().filter_map(|number| u16::try_from(number).ok());
        endpoint.resource_ports = numbers.take(PORTS_MAX).map(u32::from).collect();
        let discovered = discovery.iter().flat_map(|it| &it.ports).flat_map(|it| &it.ports);
        let discovered = discovered.filter(|it| (1..=u32::from(u16::MAX)).contains(&it.number()));
        let discovered = discovered.map(|port| self.discovered_port(port, has_container));
        let labelled = self.labelled_ports(&endpoint.resource_ports);
        endpoint.ports = discovered.chain(labelled).take(PORTS_MAX).collect();
        endpoint.set_readiness(self.readiness());
        endpoint
    }

    fn readiness(&self) -> Readiness {
        let mut of_discovery = self.info.discovery.iter().map(|it| &it.labels);
        let awaits_report = of_discovery.any(|it| label(it, labels::REPORTS_READINESS).is_some());
        let answers = [
            (self.info.health_check.is_some(), self.status.healthy),
            (awaits_report, self.reported_ready),
        ];
        if answers.iter().any(|(_, answer)| *answer == Some(false)) {
            Readiness::NotReady
        } else if answers.iter().any(|(is_needed, answer)| *is_needed && answer.is_none()) {
            Readiness::Unknown
        } else {
            Readiness::Ready
        }
    }

    fn discovered_port(&self, port: &v1::Port, has_container: bool) -> Port {
        let is_of_host = match label(&port.labels, labels::NETWORK_SCOPE) {
            Some(scope) => scope != "container",
            None => !has_container || self.ports.has(port.number().into()),
        };
        let mut own = self.port(port.number(), port.protocol(), is_of_host);
        (own.name, own.discoverable) = (port.name().to_owned(), true);
        for (key, value) in pairs(&port.labels) {
            // Marathon refuses wrong values. With other frameworks they have no effect.
            let _ = labels::apply(&mut own, key, value);
        }
        // A port that the task doesn't own could be the published one itself, and form a loop.
        if own.host_port != 0 && !self.ports.has(own.host_port.into()) {
            (own.published_ports, own.service_port) = (Vec::new(), 0);
            own.loopback_ports.clear();
        }
        own
    }

    /// Task labels such as `VIP_1=tcp://web:80`, which refer to the `ports` resource by position.
    fn labelled_ports(&self, numbers: &[u32]) -> impl Iterator<Item = Port> {
        let all = pairs(&self.info.labels).filter(|(key, _)| labels::is_virtual_address(key));
        all.filter_map(|(key, value)| {
            let position: usize =
                key[3..].trim_start_matches(['_', 'P', 'O', 'R', 'T']).parse().ok()?;
            let (protocol, address) = value.split_once("://")?;
            let virtual_addresses = vec![labels::virtual_address(address)?];
            Some(Port { virtual_addresses, ..self.port(*numbers.get(position)?, protocol, true) })
        })
    }

    fn port(&self, number: u32, protocol: &str, is_of_host: bool) -> Port {
        let protocol = protocol.to_ascii_lowercase();
        let mapping = self.mappings().find(|(host, container, own)| {
            let own = if own.is_empty() { "tcp" } else { own };
            number == *if is_of_host { host } else { container }
                && (protocol.is_empty() || own.eq_ignore_ascii_case(&protocol))
        });
        let (host_port, container_port) = match mapping {
            Some((host, container, _)) => (host, container),
            None if is_of_host => (number, 0),
            None => (0, number),
        };
        let mut port = Port { protocol, host_port, container_port, weight: 1, ..Port::default() };
        for (key, value) in pairs(&self.info.labels).filter(|it| labels::applies_to_all_ports(it.0))
        {
            let _ = labels::apply(&mut port, key, value);
        }
        port
    }

    /// Those of the status cover the tasks of a group, whose executor has the network.
    fn mappings(&self) -> impl Iterator<Item = Mapping<'_>> {
        let containers = self.containers();
        let of_docker =
            containers.clone().flat_map(|it| &it.docker).flat_map(|it| &it.port_mappings);
        let networks = containers.flat_map(|it| &it.network_infos).chain(self.networks());
        let of_networks = networks.flat_map(|it| &it.port_mappings);
        let all = of_docker
            .map(|it| (it.host_port(), it.container_port(), it.protocol()))
            .chain(of_networks.map(|it| (it.host_port(), it.container_port(), it.protocol())));
        all.take(PORTS_MAX).filter(|it| u16::try_from(it.0.max(it.1)).is_ok())
    }

    fn is_on_default_bridge(&self) -> bool {
        match self.containers().find_map(|it| it.docker.as_ref()) {
            Some(docker) => docker.network() == Network::Bridge,
            // The default bridge has the same subnet on every host.
            None => self.networks().all(|it| ["", DEFAULT_BRIDGE].contains(&it.name())),
        }
    }

    /// Hosts without a member of its networks have no route to it.
    fn is_in_cluster_network(&self) -> bool {
        self.networks().any(|it| label(&it.labels, meros_proto::labels::CLUSTER_NETWORK).is_some())
    }

    fn containers(&self) -> impl Iterator<Item = &v1::ContainerInfo> + Clone {
        let of_executor = self.info.executor.iter().flat_map(|it| it.container.as_deref());
        self.info.container.as_deref().into_iter().chain(of_executor)
    }

    fn networks(&self) -> impl Iterator<Item = &v1::NetworkInfo> {
        self.status.container_status.iter().flat_map(|it| &it.network_infos)
    }
}

/// The numbers of a task's ports with the label [`labels::PRIVATE`]. A mistyped value counts as `true`.
pub fn private_ports(info: &v1::TaskInfo) -> impl Iterator<Item = u16> {
    let ports = info.discovery.iter().flat_map(|it| &it.ports).flat_map(|it| &it.ports);
    let is_private = |port: &&v1::Port| {
        label(&port.labels, labels::PRIVATE).is_some_and(|it| it.trim() != "false")
    };
    ports.filter(is_private).filter_map(|port| u16::try_from(port.number()).ok())
}

fn pairs(labels: &Option<v1::Labels>) -> impl Iterator<Item = (&str, &str)> {
    labels.iter().flat_map(|it| &it.labels).map(|label| (label.key(), label.value()))
}

fn label<'a>(labels: &'a Option<v1::Labels>, key: &str) -> Option<&'a str> {
    pairs(labels).find(|(own, _)| *own == key).map(|(_, value)| value)
}

#[cfg(test)]
mod tests {
    use meros_proto::json;
    use serde_json::{Value, json};

    use super::*;

    fn endpoint(info: &Value, status: &Value, reported_ready: Option<bool>) -> Endpoint {
        let task = RunningTask {
            info: &json::from_slice(info.to_string().as_bytes()).unwrap(),
            status: &json::from_slice(status.to_string().as_bytes()).unwrap(),
            ports: &Ranges::from_pairs([(31_000, 31_001)]).unwrap(),
            reported_ready,
        };
        task.endpoint(Endpoint { host_addresses: vec!["192.0.2.1".into()], ..Endpoint::default() })
    }

    fn labels(key: &str, value: &str) -> Value {
        json!({"labels": [{"key": key, "value": value}]})
    }

    fn with_address(address: &str) -> Value {
        json!({"container_status": {"network_infos": [{"ip_addresses": [{"ip_address": address}]}]}})
    }

    #[test]
    fn a_port_is_paired_with_the_address_of_its_scope() {
        let docker = json!({"docker": {"network": "BRIDGE", "port_mappings": [{"host_port": 31_000, "container_port": 80}]}});
        for (number, scope, address, expected) in [
            (31_000, Some("host"), "172.17.0.2", (31_000, 80)),
            (31_000, None, "172.17.0.2", (31_000, 80)),
            (80, None, "172.17.0.2", (31_000, 80)),
            (81, Some("container"), "172.17.0.2", (0, 81)),
            (81, None, "172.17.0.2", (0, 81)),
            (31_001, None, "192.0.2.1", (31_001, 0)),
        ] {
            let scope = scope.map(|scope| labels("network-scope", scope));
            let ports = json!({"ports": [{"number": number, "protocol": "tcp", "labels": scope}]});
            let info = json!({"container": docker, "discovery": {"ports": ports}});
            let endpoint = endpoint(&info, &with_address(address), None);
            let port = &endpoint.ports[0];
            assert_eq!((port.host_port, port.container_port), expected, "{number}");
            assert_eq!(endpoint.host_local_network, address != "192.0.2.1");
        }
    }

    #[test]
    fn other_hosts_reach_a_member_of_the_clusters_networks_by_its_host_ports() {
        let info = json!({"container": {"docker": {"network": "USER"}}});
        for (key, is_local) in [(meros_proto::labels::CLUSTER_NETWORK, true), ("other", false)] {
            let network = json!({"name": "a", "labels": labels(key, "true"), "ip_addresses": [{"ip_address": "10.0.0.2"}]});
            let status = json!({"container_status": {"network_infos": [network, network]}});
            let endpoint = endpoint(&info, &status, None);
            assert_eq!(endpoint.container_addresses, ["10.0.0.2"]);
            assert_eq!(endpoint.host_local_network, is_local);
        }
    }

    #[test]
    fn a_task_is_ready_when_all_that_check_it_say_so() {
        use Readiness::{NotReady, Ready, Unknown};
        let checked = json!({"health_check": {}});
        let reported = json!({"discovery": {"labels": labels(labels::REPORTS_READINESS, "true")}});
        for (info, healthy, report, expected) in [
            (&json!({}), None, None, Ready),
            (&json!({}), None, Some(false), NotReady),
            (&checked, None, Some(true), Unknown),
            (&checked, Some(true), None, Ready),
            (&checked, Some(false), Some(true), NotReady),
            (&reported, Some(true), None, Unknown),
            (&reported, None, Some(true), Ready),
        ] {
            let endpoint = endpoint(info, &json!({"healthy": healthy}), report);
            assert_eq!(endpoint.readiness(), expected, "{info} {healthy:?} {report:?}");
        }
    }

    #[test]
    fn a_task_label_refers_to_a_port_by_position() {
        let ports = |key| {
            endpoint(&json!({"labels": labels(key, "udp://log:514")}), &json!({}), None).ports
        };
        for key in ["VIP_1", "vip_PORT1"] {
            let [port] = &ports(key)[..] else { panic!("{key}") };
            assert_eq!(
                (port.host_port, &*port.protocol, port.virtual_addresses[0].port),
                (31_001, "udp", 514)
            );
        }
        assert_eq!(ports("VIP_2"), []);
    }

    #[test]
    fn only_a_port_that_the_task_owns_is_published() {
        for (number, expected) in [(31_000, vec![8080]), (8080, vec![])] {
            let port = json!({"number": number, "labels": labels(labels::PUBLISH, "8080")});
            let endpoint =
                endpoint(&json!({"discovery": {"ports": {"ports": [port]}}}), &json!({}), None);
            assert_eq!(endpoint.ports[0].published_ports, expected);
        }
    }
}
