//! The kernel allows exactly what the model does.

use std::net::Ipv4Addr;
use std::time::Instant;

use meros_networks::policy::{Connection, Party, judge};
use meros_networks::prefix_of;
use meros_proto::networks::rule::Effect;
use meros_proto::networks::{
    Member, Network, Peer, PeerUpdate, PortMapping, PortRange, Rule, Selector, Update,
};
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};

use crate::lab::{Lab, OUTSIDE, PORTS, at, host_of};
use crate::traffic::{Client, check};

const NETWORKS: [&str; 4] =
    ["default/red", "default/blue", "shop/back", "shop/\" }; flush ruleset #"];
const NAMESPACES: [&str; 2] = ["default", "shop"];
const APPS: [&str; 2] = ["/web", "/db $x\n"];
const STEPS: usize = 8;

#[test]
fn verdicts_equal_the_model_with_wireguard() {
    compare(1, false);
}

#[test]
fn verdicts_equal_the_model_with_vxlan() {
    compare(2, true);
}

#[test]
fn a_host_takes_ten_thousand_members_and_a_thousand_rules() {
    let Some(mut lab) = Lab::new() else { return };
    let (web, far, late) = (at(0, 2), at(1, 2), at(1, 3));
    lab.add(web, "red").app = "/web".to_owned();
    lab.add(far, "red");
    lab.add(late, "blue").app = "/999".to_owned();
    lab.publish();
    let app = |name: String| {
        Some(Selector { apps: vec![format!("default:/{name}")], ..Selector::default() })
    };
    let rule = |index: u32| Rule {
        name: format!("default/{index}"),
        from: app("web".to_owned()),
        to: app(index.to_string()),
        ports: vec![PortRange { first: 80, last: 80, udp: false }],
        ..Rule::default()
    };
    lab.rules = (0..1000).map(rule).collect();
    let clients = [lab.clients(web, far, 80), lab.clients(web, late, 443)];
    let subnet = prefix_of("10.200.128.0/17".parse().unwrap());
    let member = |index: u32| Member {
        address: subnet.address + 2 + index,
        app: format!("/{}", index % 1000),
        ..lab.members[&far].clone()
    };
    let many = PeerUpdate {
        host: "many".to_owned(),
        peer: Some(Peer { subnets: vec![subnet], ..Peer::default() }),
        members: (0..10_000).map(member).collect(),
        ..PeerUpdate::default()
    };
    let one = PeerUpdate { members: vec![member(10_000)], ..many.clone() };
    let send = |lab: &mut Lab, what: &str, peer| {
        let (host, mut changes, start) = (&mut lab.hosts[0], Vec::new(), Instant::now());
        host.view.apply(Update { peers: vec![peer], ..Update::default() }, &mut changes);
        host.with(|network, view| network.apply(view, &changes).unwrap());
        eprintln!("{what}: {:?}", start.elapsed());
    };
    send(&mut lab, "one member", one.clone());
    send(&mut lab, "all members", many);
    send(
        &mut lab,
        "one more",
        PeerUpdate { removed: vec![subnet.address + 2], members: Vec::new(), ..one.clone() },
    );
    lab.publish();
    send(
        &mut lab,
        "one more, with rules",
        PeerUpdate { removed: vec![subnet.address + 3], members: Vec::new(), ..one },
    );
    let allowed = lab.clients(web, late, 80);
    check(clients[0].iter().chain([&allowed[0]]), clients[1].iter().chain([&allowed[1]]));
}

fn compare(seed: u64, unencrypted: bool) {
    let Some(mut lab) = Lab::new() else { return };
    let mut rng = StdRng::seed_from_u64(seed);
    lab.unencrypted = unencrypted;
    lab.lan.shell(
        "ip route add 10.200.0.0/24 via 192.0.2.1; ip route add 10.200.1.0/24 via 192.0.2.2",
    );
    let mut handles = None;
    for step in 0..STEPS {
        eprintln!("seed {seed}, step {step}");
        change(&mut lab, &mut rng, step);
        lab.publish();
        // An update that nft refused would be repaired by a new table.
        let tables = "nft --handle list table ip meros_network | sed -n 1p";
        let now = lab.hosts.each_ref().map(|it| it.namespace.shell(tables));
        assert_eq!(*handles.get_or_insert(now.clone()), now);
        // A new client may get the port of an earlier one.
        lab.hosts.iter().for_each(|it| _ = it.namespace.shell("conntrack --flush"));
        let clients = clients(&lab);
        let with = |verdict| clients.iter().filter(move |it| it.1 == verdict).map(|it| &it.0);
        check(with(true), with(false));
    }
    for host in &mut lab.hosts {
        // Packets fill these two sets.
        let content = "nft list table ip meros_network | sed -E '/set (judged|tried)/,/^\t}/d; s/ expires \\w+//g' | tr ',{}' '\\n\\n\\n' | sed 's/^[ \\t]*//; s/ *$//' | sort";
        let updated = host.namespace.shell(content);
        host.with(|network, view| network.reconcile(view).unwrap());
        assert_eq!(updated, host.namespace.shell(content), "updates leave nothing behind");
    }
}

fn change(lab: &mut Lab, rng: &mut StdRng, step: usize) {
    if step % 4 != 3 {
        let network =
            |name: &str| Network { name: name.to_owned(), internal: rng.random_bool(0.25) };
        lab.networks = NETWORKS.map(network).to_vec();
        lab.networks.retain(|_| rng.random_bool(0.9));
        lab.rules.retain(|_| rng.random_bool(0.5));
        lab.rules.extend((0..3).map(|_| rule(rng)));
        lab.rules
            .iter_mut()
            .enumerate()
            .for_each(|(index, it)| it.name = format!("default/{index}"));
    }
    for address in [0, 1].into_iter().flat_map(|host| [2, 3, 4].map(|number| at(host, number))) {
        match rng.random_range(0..6) {
            0 if step > 0 => lab.stop(address),
            3.. if step > 0 => {}
            _ => _ = lab.members.insert(address, member(address, rng)),
        }
    }
}

fn member(address: Ipv4Addr, rng: &mut StdRng) -> Member {
    let count = rng.random_range(1..=2);
    let port = |udp| PortMapping {
        host_port: 31_000 + u32::from(address.octets()[3]),
        container_port: (*PORTS.choose(rng).unwrap()).into(),
        udp,
    };
    Member {
        address: address.into(),
        ports: [false, true].map(port).to_vec(),
        namespace: (*NAMESPACES.choose(rng).unwrap()).to_owned(),
        networks: NETWORKS.sample(rng, count).map(|it| (*it).to_owned()).collect(),
        app: (*APPS.choose(rng).unwrap()).to_owned(),
        ..Member::default()
    }
}

fn rule(rng: &mut StdRng) -> Rule {
    let effect = if rng.random_bool(0.7) { Effect::Allow } else { Effect::LimitOut };
    let (from, to, count) = (Some(selector(rng)), Some(selector(rng)), rng.random_range(0..=2));
    let range = |_| {
        let (first, last) =
            *[(80, 80), (1, 442), (81, 70_000), (443, 443), (443, 80)].choose(rng).unwrap();
        PortRange { first, last, udp: rng.random() }
    };
    Rule {
        name: String::new(),
        effect: effect.into(),
        from,
        to,
        ports: (0..count).map(range).collect(),
    }
}

fn selector(rng: &mut StdRng) -> Selector {
    let mut selector = Selector::default();
    match rng.random() {
        true => selector.networks.push((*NETWORKS.choose(rng).unwrap()).to_owned()),
        false => selector.apps.push(format!(
            "{}:{}",
            NAMESPACES.choose(rng).unwrap(),
            APPS.choose(rng).unwrap()
        )),
    }
    let prefixes = ["0.0.0.0/0", "192.0.2.0/24", "198.51.100.7/32", "169.254.0.0/16", "10.0.0.0/8"];
    let count = rng.random_range(0..=2);
    selector.prefixes =
        prefixes.sample(rng, count).map(|it| prefix_of(it.parse().unwrap())).collect();
    selector
}

/// From every party to every other, also through host ports, and whether each is allowed.
fn clients(lab: &Lab) -> Vec<(Client, bool)> {
    let members = lab.members.values().map(Party::Member);
    let parties = Vec::from_iter(members.chain(OUTSIDE.map(Party::Outside)));
    let pairs = parties.iter().flat_map(|from| parties.iter().map(move |to| (*from, *to)));
    let address = |party| match party {
        Party::Member(member) => Ipv4Addr::from(member.address),
        Party::Outside(address) => address,
    };
    let mut clients = Vec::new();
    for (from, to) in pairs {
        let namespace = match (from, to) {
            (Party::Outside(_), Party::Outside(_)) => continue,
            (Party::Outside(_), _) => &lab.lan,
            _ => lab.container(address(from)),
        };
        let mut add = |asked: (Ipv4Addr, u16), port, is_udp, is_exempt: bool| {
            let network = |name: &str| lab.networks.iter().find(|it| it.name == name);
            let verdict = judge(Connection { from, to, port, is_udp }, network, lab.rules.iter());
            let mut client = Client::from(namespace, address(from), asked, is_udp);
            client.name += &format!(" from {}: {verdict:?}", address(from));
            clients.push((client, is_exempt || verdict.allows()));
        };
        for (port, is_udp) in PORTS.into_iter().flat_map(|it| [(it, false), (it, true)]) {
            // What a container sends to its own address never leaves it.
            add((address(to), port), port, is_udp, address(from) == address(to));
        }
        if let Party::Member(member) = to {
            let (host, is_public) =
                (lab.hosts[host_of(address(to))].address, matches!(from, Party::Outside(_)));
            for it in &member.ports {
                add((host, it.host_port as u16), it.container_port as u16, it.udp, is_public);
            }
        }
    }
    clients
}
