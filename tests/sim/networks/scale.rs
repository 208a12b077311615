//! What changes cost in a large cluster.

use std::collections::BTreeSet;
use std::net::Ipv4Addr;

use meros_networks::Ipv4Net;
use meros_networks::leader::{HostId, Leader, Stream};
use meros_proto::networks::{Member, Network, Report, Tunnel, Update};

const POOL: Ipv4Net = Ipv4Net::new_assert(Ipv4Addr::new(10, 0, 0, 0), 8);

fn member(host: u32, number: u32, network: u32) -> Member {
    let (address, networks) = (0x0a00_0000 + (host << 10) + number, vec![format!("n/{network}")]);
    Member { address, namespace: "n".into(), networks, task: "t".repeat(200), ..Member::default() }
}

fn join(leader: &mut Leader, host: u32, members: u32, network: u32) -> Stream {
    let name = format!("n/{network}");
    leader.set_pools(vec![POOL], false);
    leader.set_network(&name, Some(Network { name: name.clone(), internal: false }));
    let subnet = Ipv4Net::new_assert(member(host, 0, 0).address.into(), 22);
    leader.set_subnets(&host.to_string(), vec![subnet]);
    let report = Report {
        sequence: 1,
        host: host.to_string(),
        reset: true,
        tunnel: Some(Tunnel { address: host, port: 1, ..Tunnel::default() }),
        members: (0..members).map(|number| member(host, number, network)).collect(),
        ..Report::default()
    };
    leader.join(report).unwrap()
}

fn updates(leader: &mut Leader, stream: &Stream) -> Vec<Update> {
    std::iter::from_fn(|| leader.take_update(stream).unwrap()).collect()
}

#[test]
fn a_host_that_joins_5000_concerns_only_those_in_its_network() {
    let mut leader = Leader::default();
    let streams = Vec::from_iter((0..5_000).map(|host| join(&mut leader, host, 1, host / 4)));
    streams.iter().for_each(|it| drop(updates(&mut leader, it)));
    leader.take_woken();
    let new = join(&mut leader, 5_000, 1, 2);
    let concerned = BTreeSet::from(["8", "9", "10", "11", "5000"].map(HostId::from));
    assert_eq!(leader.take_woken(), concerned);
    for stream in &streams {
        let count = usize::from(concerned.contains(stream.host()));
        assert_eq!(updates(&mut leader, stream).len(), count, "{stream:?}");
    }
    assert_eq!(updates(&mut leader, &new)[0].peers.len(), 4);
    leader.remove_host("5000");
    assert_eq!(leader.take_woken(), concerned);
}

#[test]
fn a_large_network_is_acknowledged_with_its_last_part_and_then_sent_as_changes() {
    let mut leader = Leader::default();
    let streams = Vec::from_iter((0..11).map(|host| join(&mut leader, host, 1_000, 0)));
    let parts = updates(&mut leader, &streams[0]);
    let (last, earlier) = parts.split_last().unwrap();
    assert!(!earlier.is_empty() && earlier.iter().all(|it| it.acknowledged == 0));
    assert_eq!(last.acknowledged, 1);
    assert_eq!(parts.iter().flat_map(|it| &it.peers).flat_map(|it| &it.members).count(), 10_000);

    let members = vec![member(1, 1_000, 0)];
    let report = Report { sequence: 2, members: members.clone(), ..Report::default() };
    leader.report(&streams[1], report).unwrap();
    let peers = updates(&mut leader, &streams[0]).into_iter().flat_map(|it| it.peers);
    assert_eq!(Vec::from_iter(peers.map(|it| it.members)), [members]);
}
