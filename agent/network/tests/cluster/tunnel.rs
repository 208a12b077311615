//! What is between the hosts.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream, UdpSocket};
use std::os::unix::fs::PermissionsExt;
use std::process::{Command, Stdio};

use meros_agent_network::DEFAULT_TUNNEL_PORT;
use meros_proto::networks::{PeerUpdate, Update};
use meros_test_kit::{PATIENCE, block_until};

use crate::lab::{Lab, OUTSIDE, at};
use crate::traffic::{Client, check};

/// With a member on each host.
fn pair() -> Option<Lab> {
    let mut lab = Lab::new()?;
    [at(0, 2), at(1, 2)].into_iter().for_each(|it| _ = lab.add(it, "red"));
    Some(lab)
}

/// Whether packets between the hosts show what the members send.
fn shows_payload(lab: &Lab) -> bool {
    let mut command = Command::new("tcpdump");
    command.args("-i host0 -Z root --immediate-mode -n -A -c 20 ip and greater 80".split(' '));
    command.stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut capture = lab.lan.enter(|| command.spawn().unwrap());
    let mut said = BufReader::new(capture.stderr.take().unwrap()).lines();
    assert!(said.any(|line| line.unwrap().contains("listening on")));
    let clients = lab.clients(at(0, 2), at(1, 2), 80);
    check(&clients, []);
    String::from_utf8_lossy(&capture.wait_with_output().unwrap().stdout).contains("TOKN")
}

#[test]
fn a_capture_has_no_payload_unless_encryption_is_off() {
    let Some(mut lab) = pair() else { return };
    for unencrypted in [true, false] {
        lab.unencrypted = unencrypted;
        lab.publish();
        assert_eq!(shows_payload(&lab), unencrypted);
    }
}

#[test]
fn a_connection_survives_a_restart_of_the_agent_and_a_new_key() {
    let Some(mut lab) = pair() else { return };
    lab.publish();
    // TCP would take a slow first handshake for the round-trip time.
    check(&lab.clients(at(0, 2), at(1, 2), 80), []);
    let clients = lab.clients(at(0, 2), at(1, 2), 80);
    check(&clients, []);
    let host = &mut lab.hosts[0];
    let (devices, first) = (host.namespace.shell("ip link"), host.with(|it, _| it.tunnel()));
    host.network = None;
    check(&clients, []);
    host.start();
    host.with(|network, view| network.reconcile(view).unwrap());
    assert_eq!(
        (host.namespace.shell("ip link"), host.with(|it, _| it.tunnel())),
        (devices, first.clone())
    );
    let key = std::fs::metadata(host.directory.path().join("network/wireguard.key")).unwrap();
    assert_eq!(key.permissions().mode() & 0o777, 0o600);

    host.with(|network, _| network.rotate_key().unwrap());
    assert_ne!(host.with(|it, _| it.tunnel()), first);
    // The peer knows only the old key.
    check(&lab.clients(at(0, 2), OUTSIDE[0], 80), &clients);
    lab.publish();
    check(&clients, []);
}

#[test]
fn a_taken_port_and_a_blocked_one_are_reported_until_they_work() {
    let Some(mut lab) = pair() else { return };
    let taken =
        lab.hosts[0].namespace.enter(|| UdpSocket::bind(("0.0.0.0", DEFAULT_TUNNEL_PORT)).unwrap());
    lab.publish();
    let client = Client::new(lab.container(at(0, 2)), (at(1, 2), 80), true);
    check(&lab.clients(at(0, 2), at(0, 2), 80), [&client]);
    assert!(lab.hosts[0].problems().contains("another program has UDP port 51871"));
    block_until("the other host notices", || {
        lab.hosts[1].problems().contains("handshake with 192.0.2.1:51871")
    });
    drop(taken);
    lab.hosts[0].repair("there is a tunnel", |it| it.with(|network, _| network.has_tunnel()));
    check([&client], []);
    block_until("no problem is left", || lab.hosts.each_mut().map(|it| it.problems()) == ["", ""]);
}

/// The hosts' firewalls drop all that the agent hasn't opened, and the second host's agent is down.
fn faults_of_the_path_are_reported_until_they_end(unencrypted: bool) {
    let Some(mut lab) = pair() else { return };
    lab.hosts.iter().for_each(|it| _ = it.namespace.shell("iptables -P INPUT DROP"));
    lab.unencrypted = unencrypted;
    lab.publish();
    lab.hosts[1].network = None;
    let block =
        "nft 'add table ip test; add chain ip test in { type filter hook input priority 0; }
        add rule ip test in udp dport 51871 drop'";
    let (lan, path) = (lab.lan.path(), lab.hosts[1].namespace.path());
    for (place, fault, repair, expected) in [
        (path, block, "nft delete table ip test", "no answer from 192.0.2.2:51871"),
        (
            lan,
            "ip link set host1 mtu 1400",
            "ip link set host1 mtu 1500",
            "black hole on the way to 192.0.2.2:51871",
        ),
    ] {
        let run = |lab: &Lab, script| lab.lan.shell(&format!("nsenter --net={place} {script}"));
        let client = Client::new(lab.container(at(0, 2)), (at(1, 2), 80), true);
        check([&client], []);
        run(&lab, fault);
        block_until(expected, || lab.hosts[0].problems().contains(expected));
        drop(client);
        run(&lab, repair);
        block_until("the report ends without traffic", || lab.hosts[0].problems().is_empty());
    }
}

#[test]
fn a_port_that_becomes_blocked_and_a_black_hole_are_reported_with_wireguard() {
    faults_of_the_path_are_reported_until_they_end(false);
}

#[test]
fn a_port_that_becomes_blocked_and_a_black_hole_are_reported_with_vxlan() {
    faults_of_the_path_are_reported_until_they_end(true);
}

#[test]
fn large_transfers_pass_after_the_mtu_of_the_hosts_has_shrunk() {
    const BYTES: usize = 300_000;
    let Some(mut lab) = pair() else { return };
    lab.publish();
    assert!(lab.container(at(0, 2)).shell("ip link show eth0").contains("mtu 1440"));
    for host in &mut lab.hosts {
        host.disturb("ip link set eth0 mtu 1300");
        host.repair("the MTU follows", |it| it.with(|network, _| network.condition().mtu) == 1240);
    }
    let listener = lab.container(at(1, 2)).enter(|| TcpListener::bind("0.0.0.0:81").unwrap());
    let mut sender = lab.container(at(0, 2)).enter(|| TcpStream::connect((at(1, 2), 81)).unwrap());
    let (mut receiver, _) = listener.accept().unwrap();
    receiver.set_read_timeout(Some(PATIENCE)).unwrap();
    let sending = std::thread::spawn(move || sender.write_all(&vec![7; BYTES]).unwrap());
    assert_eq!(receiver.read_to_end(&mut Vec::new()).unwrap(), BYTES);
    sending.join().unwrap();
}

#[test]
fn the_kernels_wireguard_is_preferred_and_a_removed_peer_is_shut_out() {
    let Some(mut lab) = pair() else { return };
    lab.publish();
    let has_it = lab.lan.shell("ip link add probe type wireguard && echo yes || true") == "yes";
    let (host, clients) = (&lab.hosts[0].namespace, lab.clients(at(1, 2), at(0, 2), 80));
    assert_eq!(host.shell("ip link show type wireguard").contains("mrstw"), has_it);
    check(&clients, []);
    let peers = "wg show $(ls /proc/sys/net/ipv4/conf | grep mrst) allowed-ips";
    assert!(host.shell(peers).contains("10.200.1.0/24"));

    // The other host keeps its peer, and goes on sending.
    let gone = PeerUpdate { host: "1".to_owned(), gone: true, ..PeerUpdate::default() };
    let (host, mut changes) = (&mut lab.hosts[0], Vec::new());
    host.view.apply(Update { peers: vec![gone], ..Update::default() }, &mut changes);
    host.with(|network, view| network.apply(view, &changes).unwrap());
    assert_eq!(host.namespace.shell(peers), "");
    check(&lab.clients(at(1, 2), OUTSIDE[0], 80), &clients);
}
