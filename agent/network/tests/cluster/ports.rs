//! Host ports, virtual addresses, and what members and hosts reach of each other.

use std::net::{IpAddr, Ipv4Addr};

use meros_agent_network::order::{BALANCED, BALANCER, BALANCER_SOURCES, PUBLIC};
use meros_proto::networks::PortMapping;

use crate::lab::{Lab, OUTSIDE, at};
use crate::traffic::{Client, Server, check};

fn host_port() -> Vec<PortMapping> {
    [false, true].map(|udp| PortMapping { host_port: 31_000, container_port: 80, udp }).to_vec()
}

#[test]
fn a_host_port_is_public_but_closed_to_members_that_its_host_has_never_heard_of() {
    let Some(mut lab) = Lab::new() else { return };
    let (server, friend, stranger, host) = (at(1, 2), at(0, 2), at(0, 3), lab.hosts[1].address);
    lab.add(server, "red").ports = host_port();
    lab.add(friend, "red");
    lab.publish();
    // What a load balancer does for a virtual address on one host, and for a published port on the other.
    let (virtual_address, mark) = (Ipv4Addr::new(240, 0, 0, 1), BALANCED | PUBLIC);
    for (index, rule) in [
        format!("ip daddr {virtual_address} ct mark set {BALANCED} dnat to {host}"),
        format!("meta l4proto {{ tcp, udp }} th dport 8000 ct mark set {mark} dnat to {server}:80"),
    ]
    .iter()
    .enumerate()
    {
        lab.hosts[index].namespace.shell(&format!(
            "nft 'table ip balancer {{
                chain incoming {{ type nat hook prerouting priority {BALANCER}; {rule}; }}
                chain outgoing {{ type nat hook postrouting priority {BALANCER_SOURCES}; ct mark != 0 masquerade; }}
            }}'"
        ));
    }
    let known = [host, virtual_address].map(|it| lab.clients(friend, it, 31_000));
    let outside = [false, true].map(|udp| Client::new(&lab.lan, (host, 31_000), udp));
    let own = [host, Ipv4Addr::LOCALHOST]
        .map(|it| Client::new(&lab.hosts[1].namespace, (it, 31_000), false));
    let hairpin = lab.clients(server, host, 31_000);
    check(known.iter().flatten().chain(&outside).chain(&own).chain(&hairpin), []);
    assert!(known.iter().flatten().all(|it| it.arrived_from() == Some(IpAddr::V4(friend))));
    assert!(outside.iter().all(|it| it.arrived_from() == Some(IpAddr::V4(OUTSIDE[0]))));

    // Neither host learns anything of the other's member.
    lab.hosts[1].network = None;
    lab.members.remove(&server);
    lab.add(stranger, "blue");
    lab.publish();
    let refused = [host, virtual_address].map(|it| lab.clients(stranger, it, 31_000));
    let published = lab.clients(stranger, host, 8000);
    check(published.iter().chain(&outside), refused.iter().chain(&known).flatten());
}

/// The replacement of the table has that effect on a packet that is passing it.
#[test]
fn a_connection_that_matches_nothing_at_first_still_reaches_its_host_port() {
    let Some(mut lab) = Lab::new() else { return };
    lab.add(at(0, 2), "red").ports = host_port();
    lab.publish();
    let (host, port) = (&lab.hosts[0].namespace, (lab.hosts[0].address, 31_000));

    host.shell("for chain in incoming own; do nft flush chain ip meros_network $chain; done");
    check(&[&lab.lan, host].map(|it| Client::new(it, port, false)), []);
}

#[test]
fn udp_clients_follow_a_host_port_to_its_next_member() {
    let Some(mut lab) = Lab::new() else { return };
    lab.add(at(0, 2), "red");
    lab.publish();
    let port = (lab.hosts[1].address, 31_000);
    let clients = [&lab.lan, lab.container(at(0, 2))].map(|it| Client::new(it, port, true));
    check(&lab.clients(at(0, 2), OUTSIDE[0], 80), &clients);
    for number in [2, 3] {
        // The successor comes before its predecessor has gone.
        lab.add(at(1, number), "red").ports = host_port();
        lab.publish();
        lab.stop(at(1, number - 1));
        lab.publish();
        check(&clients, []);
    }
}

#[test]
fn hosts_reach_all_members_and_an_internal_member_only_its_name_server() {
    let Some(mut lab) = Lab::new() else { return };
    let (open, internal, gateway, address) = (at(0, 2), at(0, 3), at(0, 1), lab.hosts[0].address);
    lab.networks[1].internal = true;
    lab.add(open, "red");
    lab.add(internal, "blue");
    lab.publish();
    let on_host = [(0, gateway, 53), (0, gateway, 80), (0, address, 80), (1, at(1, 1), 53)];
    let _servers =
        on_host.map(|(host, it, port)| Server::new(&lab.hosts[host].namespace, (it, port)));
    let of_hosts = lab.hosts.iter().flat_map(|host| {
        [Ipv4Addr::UNSPECIFIED, host.address]
            .map(|it| Client::from(&host.namespace, it, (internal, 80), false))
    });
    let of_hosts = Vec::from_iter(of_hosts);
    let clients = |(from, to, port)| lab.clients(from, to, port);
    let allowed = [(open, gateway, 53), (open, address, 80), (internal, gateway, 53)].map(clients);
    let blocked =
        [(internal, gateway, 80), (internal, address, 80), (open, at(1, 1), 53)].map(clients);
    lab.lan.shell(&format!("ip route add {gateway} via {address}"));
    let from_lan = Client::new(&lab.lan, (gateway, 53), true);
    check(allowed.iter().flatten().chain(&of_hosts), blocked.iter().flatten().chain([&from_lan]));
}
