//! A bridge of one host.

use std::net::Ipv4Addr;

use meros_agent_network::{Access, Bridge, PortMapping};

use crate::lab::{Lab, OUTSIDE};
use crate::namespace::Namespace;
use crate::traffic::{Client, Server, check};

#[test]
fn a_bridge_passes_a_firewall_and_has_the_mtu_of_the_default_route() {
    let Some(lab) = Lab::new() else { return };
    let (host, container) = (&lab.hosts[0], Namespace::new().unwrap());
    host.namespace.shell("iptables -P FORWARD DROP; ip link set eth0 mtu 1400");
    let before = host.state();
    let access = Access { publish_address: Ipv4Addr::UNSPECIFIED, is_routed: false };
    let mut bridge = Bridge::new("agent", "blue", None, access);
    let address = host.namespace.enter(|| {
        let endpoint = bridge.allocate(None).unwrap();
        let port = PortMapping { host: 31_000, container: 80, udp: false };
        assert!(bridge.publish(endpoint.address.addr(), &[port]).unwrap());
        endpoint.connect(container.fd()).unwrap();
        endpoint.address.addr()
    });
    assert!(container.shell("ip link show eth0").contains("mtu 1400"));
    let _server = Server::new(&container, (address, 80));
    let published = (host.address, 31_000);
    let paths = [(&container, (OUTSIDE[0], 80)), (&container, published), (&lab.lan, published)];
    lab.lan.shell(&format!("ip route add {address} via {}", host.address));
    let direct = Client::new(&lab.lan, (address, 80), true);
    check(&paths.map(|(from, to)| Client::new(from, to, false)), [&direct]);
    host.namespace.enter(|| bridge.remove().unwrap());
    assert_eq!(host.state(), before);
}
