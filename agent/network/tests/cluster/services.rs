//! The addresses of services.

use std::net::Ipv4Addr;

use meros_agent_network::Backend;

use crate::lab::{Lab, at};
use crate::traffic::{Client, check};

const SERVICE: Ipv4Addr = Ipv4Addr::new(240, 0, 0, 1);
const ID: u64 = u64::MAX;

fn set(lab: &mut Lab, member: Ipv4Addr, is_ready: Option<bool>) {
    let backend = is_ready.map(|is_ready| Backend { service: SERVICE, id: ID, is_ready });
    lab.hosts[0].with(|network, _| network.services().set(member, backend));
}

#[test]
fn an_address_leads_to_ready_members_and_udp_clients_follow_it() {
    let Some(mut lab) = Lab::new() else { return };
    let (client, first, unready) = (at(0, 2), at(1, 2), at(1, 3));
    lab.add(client, "red");
    lab.add(first, "red");
    // A connection that went to it would get no answer.
    lab.add(unready, "blue");
    set(&mut lab, first, Some(true));
    set(&mut lab, unready, Some(false));
    // Another service loses its member at the same time.
    let other = Backend { service: Ipv4Addr::new(240, 0, 0, 2), id: 2, is_ready: true };
    lab.hosts[0].with(|network, _| network.services().set(at(1, 9), Some(other)));
    lab.publish();
    check(&lab.clients(client, first, 80), []);
    let clients = [80, 443].repeat(4).into_iter().map(|port| lab.clients(client, SERVICE, port));
    let clients = Vec::from_iter(clients);
    check(clients.iter().flatten(), []);

    // The client itself takes over.
    set(&mut lab, client, Some(true));
    set(&mut lab, first, None);
    set(&mut lab, at(1, 9), None);
    lab.stop(first);
    lab.publish();
    check(clients.iter().map(|[_, udp]| udp).chain(&lab.clients(client, SERVICE, 80)), []);

    // A change of the rules has that effect on a packet that is passing them.
    lab.hosts[0].namespace.shell("nft flush chain ip meros_network to_services");
    check(&lab.clients(client, SERVICE, 80), []);

    let range = "240.0.0.0/5".parse().unwrap();
    let left = lab.hosts[0].with(|network, _| network.services().take_over(range));
    assert_eq!(left, [(ID, SERVICE)].into());
}

#[test]
fn a_udp_client_leaves_a_stopping_member_for_a_ready_one() {
    let Some(mut lab) = Lab::new() else { return };
    let (client, old, new) = (at(0, 2), at(0, 3), at(0, 4));
    [client, old, new].into_iter().for_each(|it| _ = lab.add(it, "red"));
    set(&mut lab, old, Some(true));
    lab.publish();
    let flow = Client::new(lab.container(client), (SERVICE, 80), true);
    check([&flow], []);

    set(&mut lab, new, Some(true));
    set(&mut lab, old, Some(false));
    lab.container(old).shell("ip link set eth0 down");
    lab.publish();
    check([&flow], []);
}
