//! Connections of hosts, published ports and bridges to the host ports of members.

use std::io::{self, BufRead, BufReader, ErrorKind, Read, Write};
use std::net::{IpAddr, Ipv4Addr, SocketAddr, TcpListener, TcpStream, UdpSocket};
use std::process::{Child, Command, Stdio};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::Duration;

use meros_agent_network::order::{BALANCED, BALANCER, BALANCER_SOURCES, MEMBER_TTLS, PUBLIC};
use meros_agent_network::{Access, Bridge};
use meros_proto::networks::PortMapping;
use meros_test_kit::{PATIENCE, block_until};

use crate::lab::{Host, Lab, OUTSIDE, PRIVATE_PORT, at};
use crate::namespace::Namespace;
use crate::traffic::{Client, Server, check};

const PUBLIC_PORT: u16 = 31_080;
/// No echo server listens on it.
const SPARE_PORT: u16 = 31_090;
/// Both lead to the private port. The first is published on the hosts, and the second is that of a virtual address.
const PUBLISHED: u16 = 8_000;
const VIRTUAL: (Ipv4Addr, u16) = (Ipv4Addr::new(240, 0, 0, 1), 8_001);
const PUBLISHED_SPARE: u16 = 8_002;
/// Linux gives it to no client by itself.
const LOW_PORT: u16 = 7_946;
const ALL_BUT_SYNS: &str = "not tcp or tcp[tcpflags] != tcp-syn";

/// From the first host to the spare port. Each side sends only when the test says so.
struct Flow {
    client: UdpSocket,
    server: UdpSocket,
}

impl Flow {
    fn new(lab: &Lab) -> Self {
        let ([near, far], member) = (&lab.hosts, at(1, 2));
        let client = near.namespace.enter(|| UdpSocket::bind((near.address, 0)).unwrap());
        client.connect((far.address, SPARE_PORT)).unwrap();
        let server = lab.container(member).enter(|| UdpSocket::bind((member, SPARE_PORT)).unwrap());
        server.set_read_timeout(Some(PATIENCE)).unwrap();
        Self { client, server }
    }

    /// Returns the source that the server saw.
    fn ask(&self) -> SocketAddr {
        self.client.send(b"question").unwrap();
        receive(&self.server, &mut [0; 8]).unwrap().1
    }
}

/// The end of any child process can interrupt a socket that has a timeout.
fn receive(socket: &UdpSocket, buffer: &mut [u8]) -> io::Result<(usize, SocketAddr)> {
    loop {
        match socket.recv_from(buffer) {
            Err(error) if error.kind() == ErrorKind::Interrupted => {}
            outcome => return outcome,
        }
    }
}

/// The second host has a member with a public and a private port, and each host has a load balancer.
fn with_server(relays: bool) -> Option<Lab> {
    let mut lab = Lab::new()?;
    let ports = [(PUBLIC_PORT, 80), (PRIVATE_PORT, 443), (SPARE_PORT, SPARE_PORT.into())];
    let mappings = ports.map(|(host, container_port)| {
        [false, true].map(|udp| PortMapping { host_port: host.into(), container_port, udp })
    });
    lab.relays = relays;
    lab.add(at(1, 2), "red").ports = mappings.concat();
    lab.add(at(0, 2), "red");
    lab.add(at(0, 3), "blue");
    lab.publish();
    let backends =
        [format!("{}:{PRIVATE_PORT}", lab.hosts[1].address), format!("{}:443", at(1, 2))];
    let spare = format!("{}:{SPARE_PORT}", lab.hosts[1].address);
    for (host, backend) in lab.hosts.iter().zip(backends) {
        let rule = |port: u16, mark: u32, backend: &str| {
            format!(
                "meta l4proto {{ tcp, udp }} th dport {port} ct mark set {mark} dnat to {backend}"
            )
        };
        let rules = [
            rule(PUBLISHED, BALANCED | PUBLIC, &backend),
            rule(VIRTUAL.1, BALANCED, &backend),
            rule(PUBLISHED_SPARE, BALANCED | PUBLIC, &spare),
        ]
        .join("; ");
        host.namespace.shell(&format!(
            "nft 'table ip balancer {{
                chain incoming {{ type nat hook prerouting priority {BALANCER}; {rules}; }}
                chain sent {{ type nat hook output priority {BALANCER}; {rules}; }}
                chain outgoing {{ type nat hook postrouting priority {BALANCER_SOURCES}; ct mark != 0 masquerade; }}
                chain forwarded {{ type filter hook forward priority 0; ct mark & {PUBLIC} != 0 ip ttl {MEMBER_TTLS} ip ttl set 64; }}
            }}'"
        ));
    }
    Some(lab)
}

fn put_router_between_hosts(lab: &Lab) {
    lab.lan.shell("cd /proc/sys/net/ipv4; echo 1 > ip_forward; echo 0 | tee conf/*/send_redirects");
    for (host, other) in lab.hosts.iter().zip(lab.hosts.iter().rev()) {
        host.namespace.shell(&format!("ip route add {} via {}", other.address, OUTSIDE[0]));
    }
}

/// Containers on a new bridge of this host.
fn bridged<const COUNT: usize>(lab: &Lab, host: usize) -> [Namespace; COUNT] {
    let access = Access { publish_address: Ipv4Addr::UNSPECIFIED, is_routed: false };
    let mut bridge = Bridge::new("agent", "blue", None, access);
    std::array::from_fn(|_| {
        let container = Namespace::new().unwrap();
        let connect = || bridge.allocate(None).unwrap().connect(container.fd()).unwrap();
        lab.hosts[host].namespace.enter(connect);
        container
    })
}

fn clients(paths: &[(&Namespace, (Ipv4Addr, u16))]) -> Vec<Client> {
    let both = paths.iter().enumerate().flat_map(|(index, (from, to))| {
        [false, true].map(|is_udp| {
            let mut client = Client::new(from, *to, is_udp);
            client.name += &format!(" on path {index}");
            client
        })
    });
    both.collect()
}

/// TCP would take a slow first handshake for the round-trip time, and repeat a lost segment only after minutes.
fn await_tunnel(lab: &Lab) {
    check(&lab.clients(at(0, 2), at(1, 2), 80), []);
}

/// It ends with the first packet that is neither the tunnel's nor ARP.
fn capture_clear_text(lab: &Lab) -> Child {
    capture_among(lab, "ip")
}

fn capture_among(lab: &Lab, packets: &str) -> Child {
    let filter = format!(
        "-i host1 -Z root --immediate-mode -n -c 1 ip and ({packets}) and not udp port 51871 and not igmp"
    );
    let mut command = Command::new("tcpdump");
    command.args(filter.split(' ')).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut capture = lab.lan.enter(|| command.spawn().unwrap());
    let mut said = BufReader::new(capture.stderr.as_mut().unwrap()).lines();
    assert!(said.any(|line| line.unwrap().contains("listening on")));
    capture
}

#[track_caller]
fn assert_all_was_encrypted(lab: &Lab, capture: Child) {
    let far = &lab.hosts[1];
    let _last = Client::new(&lab.lan, (far.address, 9), true);
    let first_in_clear = String::from_utf8(capture.wait_with_output().unwrap().stdout).unwrap();
    assert!(first_in_clear.contains(&format!("> {}.9:", far.address)), "{first_in_clear}");
}

#[test]
fn every_path_to_a_host_port_of_a_member_takes_the_tunnel_and_keeps_its_source() {
    let Some(lab) = with_server(true) else { return };
    let (near, far, [container]) = (&lab.hosts[0], &lab.hosts[1], bridged(&lab, 0));
    let capture = capture_clear_text(&lab);

    let relayed = clients(&[
        (&near.namespace, (far.address, PRIVATE_PORT)),
        (&near.namespace, VIRTUAL),
        (&lab.lan, (near.address, PUBLISHED)),
        (&container, (near.address, PUBLISHED)),
        (&container, (far.address, PUBLIC_PORT)),
        (lab.container(at(0, 3)), (near.address, PUBLISHED)),
    ]);
    check(&relayed, []);
    for client in &relayed {
        assert_eq!(client.arrived_from(), Some(IpAddr::V4(near.address)), "{}", client.name);
    }
    assert_all_was_encrypted(&lab, capture);
}

#[test]
fn a_flow_keeps_to_the_tunnel_if_its_client_forgets_it_before_an_answer() {
    let Some(lab) = with_server(true) else { return };
    let flow = Flow::new(&lab);
    let capture = capture_clear_text(&lab);
    await_tunnel(&lab);

    let source = flow.ask();
    lab.hosts[0].namespace.shell("conntrack -F");
    flow.server.send_to(b"answer", source).unwrap();
    // The answer has arrived before these do.
    check(&lab.clients(at(0, 2), at(1, 2), 80), []);
    flow.ask();
    assert_all_was_encrypted(&lab, capture);
}

#[test]
fn no_datagram_leaves_in_clear_after_the_host_of_the_member_forgot_its_flow() {
    let Some(lab) = with_server(true) else { return };
    let flow = Flow::new(&lab);
    let capture = capture_clear_text(&lab);
    await_tunnel(&lab);

    let of_host = flow.ask();
    let outsider = lab.lan.enter(|| UdpSocket::bind((OUTSIDE[0], LOW_PORT)).unwrap());
    outsider.send_to(b"question", (lab.hosts[0].address, PUBLISHED_SPARE)).unwrap();
    let (_, of_outsider) = receive(&flow.server, &mut [0; 8]).unwrap();
    lab.hosts[1].namespace.shell("conntrack -F");
    for source in [of_host, of_outsider] {
        flow.server.send_to(b"answer", source).unwrap();
    }
    flow.ask();
    assert_all_was_encrypted(&lab, capture);
}

#[test]
fn no_late_answer_leaves_in_clear_after_a_restart_of_the_agent_or_the_loss_of_the_table() {
    for meanwhile in ["true", "nft flush ruleset"] {
        let Some(mut lab) = with_server(true) else { return };
        let flow = Flow::new(&lab);
        let capture = capture_clear_text(&lab);
        check(&lab.clients(at(0, 2), at(1, 2), 80), []);

        let source = flow.ask();
        let far = &mut lab.hosts[1];
        far.network = None;
        far.namespace.shell(meanwhile);
        far.start();
        far.with(|network, view| network.reconcile(view).unwrap());
        far.namespace.shell("conntrack -F");
        flow.server.send_to(b"answer", source).unwrap();
        assert_all_was_encrypted(&lab, capture);
    }
}

#[test]
fn a_balanced_flow_keeps_its_backend_when_the_agent_restarts() {
    let Some(mut lab) = with_server(true) else { return };
    let _server = Server::new(lab.container(at(1, 2)), (at(1, 2), SPARE_PORT));
    let (far, near) = (lab.hosts[1].address, &mut lab.hosts[0]);
    // Stale flows are forgotten in the order of their ports, so this one is the last.
    let restart = |host: &mut Host| {
        let socket = host.namespace.enter(|| UdpSocket::bind((host.address, 0)).unwrap());
        socket.send_to(b"stale", (far, PRIVATE_PORT)).unwrap();
        host.network = None;
        host.start();
        host.with(|network, view| network.reconcile(view).unwrap());
        let listing = format!("conntrack -L -p udp --dport {PRIVATE_PORT}");
        block_until("stale flows are forgotten", || host.namespace.shell(&listing).is_empty());
    };
    restart(near);
    let client = Client::new(&lab.lan, (near.address, PUBLISHED_SPARE), true);
    check([&client], []);

    // A flow that is balanced anew now gets no backend.
    near.namespace.shell("nft flush chain ip balancer incoming");
    restart(near);
    check([&client], []);
}

#[test]
fn the_refusal_of_a_datagram_for_an_ended_member_takes_the_tunnel() {
    let Some(mut lab) = with_server(true) else { return };
    let Flow { client, .. } = Flow::new(&lab);
    check(&lab.clients(at(0, 2), at(1, 2), 80), []);
    lab.hosts[0].network = None;
    lab.unheard = Some(0);
    lab.stop(at(1, 2));
    lab.publish();

    let capture = capture_clear_text(&lab);
    client.set_read_timeout(Some(PATIENCE)).unwrap();
    client.send(b"question").unwrap();
    assert_eq!(receive(&client, &mut [0; 8]).unwrap_err().kind(), ErrorKind::ConnectionRefused);
    assert_all_was_encrypted(&lab, capture);
}

#[test]
fn datagrams_keep_to_the_tunnel_while_their_member_restarts() {
    let Some(mut lab) = with_server(true) else { return };
    let (port, member) = ((lab.hosts[1].address, PUBLIC_PORT), lab.members[&at(1, 2)].clone());
    let capture = capture_clear_text(&lab);
    let earlier = Client::new(&lab.hosts[0].namespace, port, true);
    check([&earlier], []);

    for rewrites_table in [false, true] {
        lab.stop(at(1, 2));
        lab.publish();
        if rewrites_table {
            lab.hosts[0].with(|network, view| network.reconcile(view).unwrap());
        }
        let meanwhile = Client::new(&lab.hosts[0].namespace, port, true);
        check(&lab.clients(at(0, 2), OUTSIDE[0], 80), [&meanwhile]);
        lab.members.insert(at(1, 2), member.clone());
        lab.publish();
        check([&earlier, &meanwhile], []);
    }
    assert_all_was_encrypted(&lab, capture);
}

#[test]
fn a_sender_gets_no_error_while_its_host_learns_of_a_new_peer() {
    let Some(mut lab) = Lab::new() else { return };
    lab.add(at(1, 2), "red").ports =
        vec![PortMapping { host_port: PUBLIC_PORT.into(), container_port: 80, udp: true }];
    lab.unheard = Some(1);
    lab.publish();
    let port = (lab.hosts[1].address, PUBLIC_PORT);
    let sender = lab.hosts[0].namespace.enter(|| UdpSocket::bind("0.0.0.0:0").unwrap());

    let (running, stopped) = mpsc::channel::<()>();
    let sending = std::thread::spawn(move || {
        while stopped.recv_timeout(Duration::from_micros(100)) == Err(RecvTimeoutError::Timeout) {
            sender.send_to(b"question", port).unwrap();
        }
    });
    lab.unheard = None;
    lab.publish();
    drop(running);
    sending.join().unwrap();
    check([&Client::new(&lab.hosts[0].namespace, port, true)], []);
}

#[test]
fn a_program_of_the_host_can_take_the_port_of_an_ended_member() {
    let Some(mut lab) = with_server(true) else { return };
    lab.stop(at(1, 2));
    lab.publish();
    let ([near, far], [container]) = (&lab.hosts, bridged(&lab, 0));
    let port = (far.address, PUBLIC_PORT);
    let _server = Server::new(&far.namespace, port);
    let sources = [&near.namespace, &container, lab.container(at(0, 2))];
    check(&clients(&sources.map(|source| (source, port))), []);
}

#[test]
fn a_connection_waits_for_the_tunnel_if_its_host_has_not_heard_of_the_member() {
    let Some(mut lab) = with_server(true) else { return };
    put_router_between_hosts(&lab);
    let [container] = bridged(&lab, 0);
    let port = (lab.hosts[1].address, PUBLIC_PORT + 1);
    lab.add(at(1, 3), "red").ports =
        vec![PortMapping { host_port: port.1.into(), container_port: 80, udp: false }];
    lab.unheard = Some(1);
    lab.publish();

    let capture = capture_among(&lab, ALL_BUT_SYNS);
    let early = [&lab.hosts[0].namespace, &container].map(|from| Client::new(from, port, false));
    check(&lab.clients(at(0, 2), OUTSIDE[0], 80), &early);
    let report = format!("connections to members came from {} outside", lab.hosts[0].address);
    block_until(&report, || lab.hosts[1].problems().contains(&report));
    lab.unheard = None;
    lab.publish();
    check(&early, []);
    assert_all_was_encrypted(&lab, capture);
}

#[test]
fn a_host_without_its_table_is_refused_and_reported_until_it_relays_again() {
    let Some(mut lab) = with_server(true) else { return };
    let port = (lab.hosts[1].address, PUBLIC_PORT);
    await_tunnel(&lab);
    let earlier = clients(&[(&lab.hosts[0].namespace, port)]);
    check(&earlier, []);

    lab.hosts[0].disturb("nft flush ruleset; echo 128 > /proc/sys/net/ipv4/ip_default_ttl");
    let later = clients(&[(&lab.hosts[0].namespace, port)]);
    check(&clients(&[(&lab.lan, port)]), earlier.iter().chain(&later));
    let report = format!("unencrypted packets for members came from {},", lab.hosts[0].address);
    block_until(&report, || lab.hosts[1].problems().contains(&report));

    lab.hosts[0].repair("the table is back", |host| host.state().contains("table ip meros"));
    let capture = capture_among(&lab, &format!("host {} or dst port 9", lab.hosts[0].address));
    check(earlier.iter().chain(&later), []);
    assert_all_was_encrypted(&lab, capture);
}

#[test]
fn clients_behind_a_peer_that_is_their_nat_router_reach_only_public_ports() {
    let Some(lab) = with_server(true) else { return };
    put_router_between_hosts(&lab);
    let ([near, far], laptop) = (&lab.hosts, Namespace::new().unwrap());
    near.namespace.shell(&format!(
        "ip link add vpn up type veth peer eth0 netns {}; ip address add 203.0.113.1/24 dev vpn
        nft delete table ip meros_forwarding
        iptables -t nat -A POSTROUTING -s 203.0.113.2 -j MASQUERADE",
        laptop.path()
    ));
    laptop.shell("ip link set eth0 up; ip address add 203.0.113.2/24 dev eth0; ip route add default via 203.0.113.1");
    let public = [(far.address, PUBLIC_PORT), (far.address, PUBLISHED), (near.address, PUBLISHED)];
    let private = clients(&[(&laptop, (far.address, PRIVATE_PORT))]);
    check(&clients(&public.map(|to| (&laptop, to))), &private);
}

#[test]
fn a_late_answer_that_looks_like_gossip_is_reported() {
    let Some(mut lab) = with_server(true) else { return };
    let (flow, near) = (Flow::new(&lab), &lab.hosts[0]);
    // Neither answers in the tunnel nor flows from other ports are reported.
    check(&clients(&[(&near.namespace, (lab.hosts[1].address, PUBLIC_PORT))]), []);
    let _own = Client::new(lab.container(at(1, 2)), (near.address, LOW_PORT + 1), true);
    flow.server.send_to(b"answer", (near.address, LOW_PORT)).unwrap();

    let report = format!("unencrypted UDP to {}:{LOW_PORT} from", near.address);
    block_until(&report, || lab.hosts[1].problems().contains(&report));
    assert!(!lab.hosts[1].problems().contains(&at(1, 2).to_string()));
}

#[test]
fn a_connection_goes_on_in_the_tunnel_after_the_host_of_the_member_forgot_it() {
    let Some(lab) = with_server(true) else { return };
    let ([near, far], member) = (&lab.hosts, at(1, 2));
    let listener = lab.container(member).enter(|| TcpListener::bind((member, SPARE_PORT)).unwrap());
    await_tunnel(&lab);
    let capture = capture_clear_text(&lab);
    let mut client =
        near.namespace.enter(|| TcpStream::connect((far.address, SPARE_PORT)).unwrap());
    client.set_read_timeout(Some(PATIENCE)).unwrap();
    let (mut server, _) = listener.accept().unwrap();

    far.namespace.shell("conntrack -F");
    server.write_all(b"answer").unwrap();
    client.write_all(b"question").unwrap();
    assert_all_was_encrypted(&lab, capture);
    let mut answer = [0; 6];
    client.read_exact(&mut answer).unwrap();
    assert_eq!(&answer, b"answer");
}

#[test]
fn a_member_reaches_the_programs_of_a_peer_from_the_port_on_which_it_listens() {
    let Some(lab) = with_server(true) else { return };
    let (flow, near) = (Flow::new(&lab), &lab.hosts[0]);
    let assert_reaches = |port: u16| {
        let program = near.namespace.enter(|| UdpSocket::bind((near.address, port)).unwrap());
        program.set_read_timeout(Some(PATIENCE)).unwrap();
        flow.server.send_to(b"gossip", (near.address, port)).unwrap();
        assert_eq!(receive(&program, &mut [0; 8]).unwrap().0, 6);
    };
    check(&lab.clients(at(0, 2), at(1, 2), 80), []);

    assert_reaches(u16::MAX);
    flow.ask();
    assert_reaches(LOW_PORT);
}

#[test]
fn a_private_port_refuses_bridges_of_any_host_with_or_without_relays() {
    for relays in [true, false] {
        let Some(lab) = with_server(relays) else { return };
        let [near, far] = &lab.hosts;
        let (private, public) = ((far.address, PRIVATE_PORT), (far.address, PUBLIC_PORT));
        let ([remote, with_low_ttl], [local]) = (bridged(&lab, 0), bridged(&lab, 1));
        with_low_ttl.shell("echo 20 > /proc/sys/net/ipv4/ip_default_ttl");
        let (friend, stranger) = (lab.container(at(0, 2)), lab.container(at(0, 3)));
        let mut open = vec![(&near.namespace, private), (&far.namespace, private)];
        open.extend([(friend, private), (friend, VIRTUAL)]);
        let mut closed = vec![(stranger, private), (stranger, VIRTUAL)];
        for container in [&remote, &with_low_ttl, &local] {
            open.extend([(container, public), (container, (near.address, PUBLISHED))]);
            closed.extend([(container, private), (container, VIRTUAL)]);
        }
        check(&clients(&open), &clients(&closed));
    }
}

#[test]
fn relaying_begins_without_ending_a_connection_and_fails_closed() {
    let Some(mut lab) = with_server(false) else { return };
    let port = (lab.hosts[1].address, PRIVATE_PORT);
    let published = (lab.hosts[0].address, PUBLISHED);
    let connect = |lab: &Lab| clients(&[(&lab.hosts[0].namespace, port), (&lab.lan, published)]);
    let earlier = connect(&lab);
    check(&earlier, []);
    await_tunnel(&lab);
    lab.relays = true;
    lab.publish();
    let later = connect(&lab);
    check(earlier.iter().chain(&later), []);

    lab.hosts[0].disturb("ip rule delete priority 71");
    check(&lab.clients(at(0, 2), OUTSIDE[0], 80), &later);
    lab.hosts[0]
        .repair("the rule is back", |host| host.namespace.shell("ip rule").contains("28019"));
    check(&later, []);

    // The first host doesn't learn that the member has ended.
    lab.hosts[0].network = None;
    lab.unheard = Some(0);
    lab.stop(at(1, 2));
    lab.publish();
    let refused =
        lab.hosts[0].namespace.enter(|| TcpStream::connect_timeout(&port.into(), PATIENCE));
    assert_eq!(refused.unwrap_err().kind(), ErrorKind::ConnectionRefused);
}
