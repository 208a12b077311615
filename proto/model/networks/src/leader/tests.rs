//! Refusals, and cases that the simulation doesn't reach.

use meros_proto::networks::{PortMapping, Report, Update};

use super::*;

fn leader() -> Leader {
    let mut leader = Leader::default();
    leader.set_pools(vec!["10.0.0.0/8".parse().unwrap()], false);
    leader.set_network("n/a", Some(Network { name: "n/a".to_owned(), internal: false }));
    for host in 1..=3 {
        leader.set_subnets(&host.to_string(), vec![format!("10.0.{host}.0/24").parse().unwrap()]);
    }
    leader
}

fn member(host: u8, network: &str) -> Member {
    let (address, networks) = (Ipv4Addr::new(10, 0, host, 2).into(), vec![network.to_owned()]);
    Member { address, namespace: "n".to_owned(), networks, ..Member::default() }
}

fn first(host: u8, network: &str) -> Report {
    Report {
        sequence: 1,
        host: host.to_string(),
        reset: true,
        tunnel: Some(Tunnel { address: host.into(), port: 1, ..Tunnel::default() }),
        members: vec![member(host, network)],
        ..Report::default()
    }
}

fn take(leader: &mut Leader, stream: &Stream) -> Update {
    leader.take_update(stream).unwrap().unwrap_or_default()
}

#[test]
fn only_running_members_may_be_in_a_network_that_does_not_exist() {
    let mut leader = leader();
    let stream = leader.join(first(1, "n/removed")).unwrap();
    let running = member(1, "n/removed");
    for (member, reason) in [
        (Member { ready: true, ..running.clone() }, ""),
        (Member { task: "next".to_owned(), ..running.clone() }, "there is no network removed"),
        (member(1, "n/a"), ""),
        (member(1, "other/a"), "not in the task's namespace"),
        (member(2, "n/a"), "none of the agent's subnets"),
        (Member { networks: Vec::new(), ..running.clone() }, "1 to 32 networks"),
        (Member { hostname: "a".repeat(1 << 14), ..running }, "more than 16384 bytes"),
    ] {
        leader.report(&stream, Report { members: vec![member], ..Report::default() }).unwrap();
        let found =
            String::from_iter(take(&mut leader, &stream).refusals.into_iter().map(|it| it.reason));
        assert!(
            found.contains(reason) && found.is_empty() == reason.is_empty(),
            "{reason}: {found}"
        );
        assert_eq!(leader.hosts()["1"].members().len(), usize::from(reason.is_empty()));
    }
}

#[test]
fn a_wish_for_subnets_is_acknowledged_with_them_or_with_a_reason() {
    let mut leader = leader();
    let stream = leader.join(Report { subnets_wanted: 2, ..first(1, "n/a") }).unwrap();
    assert_eq!(take(&mut leader, &stream).acknowledged, 0);
    leader.set_shortage(stream.host(), "full");
    let update = take(&mut leader, &stream);
    assert_eq!((update.acknowledged, &*update.assignment.unwrap().shortage), (1, "full"));
    leader.set_subnets("1", ["10.0.1.0/24", "10.0.9.0/24"].map(|it| it.parse().unwrap()).to_vec());
    assert_eq!(take(&mut leader, &stream).assignment.unwrap().shortage, "");
    assert_eq!(leader.subnets_wanted().count(), 0);
}

#[test]
fn a_host_that_returns_with_a_new_id_replaces_the_old_one() {
    let mut leader = leader();
    let [old, peer] = [1, 2].map(|host| leader.join(first(host, "n/a")).unwrap());
    leader.leave(&old);
    assert_eq!(take(&mut leader, &peer).peers[0].members.len(), 1);
    leader.join(Report { tunnel: first(1, "").tunnel, ..first(3, "n/a") }).unwrap();
    let peers = take(&mut leader, &peer).peers;
    assert_eq!(
        Vec::from_iter(peers.iter().map(|it| (&*it.host, it.gone))),
        [("1", true), ("3", false)]
    );
}

#[test]
fn a_stream_needs_a_pool_and_an_address_outside_it_and_ends_with_the_next() {
    assert_eq!(Leader::default().join(first(1, "n/a")), Err(Rejected::NoPool));
    let (mut leader, address) = (leader(), Ipv4Addr::new(10, 9, 9, 9));
    let tunnel = Some(Tunnel { address: address.into(), ..Tunnel::default() });
    assert_eq!(leader.join(Report { tunnel, ..first(1, "n/a") }), Err(Rejected::InPool(address)));
    let [old, new] = [1, 1].map(|host| leader.join(first(host, "n/a")).unwrap());
    assert_eq!(leader.report(&old, Report::default()), Err(Rejected::Closed));
    leader.leave(&old);
    assert_eq!(take(&mut leader, &new).acknowledged, 1);
}

/// The first report of a host that relays, and whose member is alone in its network.
fn relaying(host: u8, host_ports: &[u32]) -> Report {
    let mut report = first(host, &format!("n/{host}"));
    let port = |number: &u32| PortMapping { host_port: *number, container_port: 80, udp: false };
    report.members[0].ports = host_ports.iter().map(port).collect();
    report.tunnel.as_mut().unwrap().relays = true;
    report
}

/// Each peer in the next update with its relayed ports, or as `gone`.
fn relayed(leader: &mut Leader, stream: &Stream) -> String {
    let peers = take(leader, stream).peers.into_iter().map(|update| {
        assert_eq!(update.members, [], "hosts learn nothing of other networks' members");
        let ports = update.peer.map(|peer| format!("{:?}", peer.relayed_tcp_ports));
        format!("{}: {}", update.host, ports.as_deref().unwrap_or("gone"))
    });
    Vec::from_iter(peers).join(", ")
}

#[test]
fn a_host_with_host_ports_is_a_peer_of_all_that_relay() {
    let mut leader = leader();
    let reports = [relaying(1, &[31_000]), relaying(2, &[]), first(3, "n/3")];
    let streams = reports.map(|report| leader.join(report).unwrap());
    let news = |leader: &mut Leader| streams.each_ref().map(|stream| relayed(leader, stream));
    assert_eq!(news(&mut leader), ["2: []", "1: [31000]", ""]);
    for (ports, expected) in [
        (&[31_001, 70_000][..], ["", "1: [31001]", ""]),
        (&[], ["2: gone", "1: gone", ""]),
        (&[31_002], ["2: []", "1: [31002]", ""]),
    ] {
        let report = Report { members: relaying(1, ports).members, ..Report::default() };
        leader.report(&streams[0], report).unwrap();
        assert_eq!(news(&mut leader), expected, "{ports:?}");
    }
    leader.set_pools(leader.pools().to_vec(), true);
    assert_eq!(news(&mut leader), ["2: gone", "1: gone", ""]);
}

#[test]
fn a_host_stays_a_peer_while_its_udp_port_is_vacant() {
    let mut leader = leader();
    let mut with_udp = relaying(1, &[31_000]);
    with_udp.members[0].ports[0].udp = true;
    let [target, client] = [with_udp, relaying(2, &[])].map(|report| leader.join(report).unwrap());
    take(&mut leader, &client);

    let report = Report { members: relaying(1, &[]).members, ..Report::default() };
    leader.report(&target, report).unwrap();
    let peer = take(&mut leader, &client).peers.remove(0).peer.unwrap();
    assert!(peer.relayed_udp_ports.is_empty());
    leader.set_pools(leader.pools().to_vec(), true);
    assert_eq!(relayed(&mut leader, &client), "1: gone");
}

#[test]
fn a_host_expects_relays_only_from_peers_that_were_told_to_relay() {
    let mut leader = leader();
    let neighbour = Report { members: first(2, "n/1").members, ..relaying(2, &[]) };
    let [target, _] =
        [relaying(1, &[31_000]), neighbour].map(|report| leader.join(report).unwrap());
    for is_encrypted in [false, true, false] {
        leader.set_pools(leader.pools().to_vec(), !is_encrypted);
        let peer = take(&mut leader, &target).peers.remove(0).peer.unwrap();
        assert_eq!(peer.tunnel.unwrap().relays, is_encrypted);
    }
}

#[test]
fn a_relaying_host_is_forgotten_when_it_gets_a_new_id_or_is_removed() {
    let mut leader = leader();
    let [target, old] =
        [relaying(1, &[31_000]), relaying(2, &[])].map(|report| leader.join(report).unwrap());
    assert_eq!(relayed(&mut leader, &target), "2: []");
    leader.leave(&old);
    let new = leader.join(Report { tunnel: relaying(2, &[]).tunnel, ..relaying(3, &[]) }).unwrap();
    assert_eq!(relayed(&mut leader, &target), "2: gone, 3: []");
    assert_eq!(relayed(&mut leader, &new), "1: [31000]");
    leader.remove_host("1");
    assert_eq!(relayed(&mut leader, &new), "1: gone");
}
