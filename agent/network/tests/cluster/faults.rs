//! Wrong sources, removed rights, and other programs that change the kernel.

use std::net::{IpAddr, Ipv4Addr};

use meros_proto::networks::Network;
use meros_test_kit::block_until;

use crate::lab::{Lab, OUTSIDE, at};
use crate::traffic::{Client, check};

#[test]
fn a_source_address_counts_only_from_its_own_link() {
    let Some(mut lab) = Lab::new() else { return };
    let (owner, other, near, far) = (at(0, 2), at(0, 3), at(0, 4), at(1, 2));
    [owner, near, far].into_iter().for_each(|it| _ = lab.add(it, "red"));
    let idle = at(0, 5);
    lab.add(idle, "red");
    lab.add(other, "blue");
    lab.publish();
    let foreign = Ipv4Addr::new(203, 0, 113, 9);
    check(&lab.clients(near, far, 80), []);
    for host in &mut lab.hosts {
        // The filter must not need the kernel's check, which a running agent would restore.
        host.network = None;
        host.namespace
            .shell("for it in /proc/sys/net/ipv4/conf/*/rp_filter; do echo 0 > $it; done");
    }
    lab.container(other)
        .shell(&format!("ip address add {owner} dev lo; ip address add {foreign} dev lo"));
    lab.lan.shell(&format!("ip address add {owner} dev lo; ip route add {far} via 192.0.2.2"));
    // A peer may use only its own subnets.
    lab.hosts[1].namespace.shell(&format!(
        "ip address add {idle} dev lo; nft insert rule ip meros_network outgoing accept"
    ));
    let wrong = [
        (lab.container(other), owner, near),
        (lab.container(other), owner, far),
        (lab.container(other), foreign, OUTSIDE[0]),
        (&lab.lan, owner, far),
        (&lab.hosts[1].namespace, idle, near),
    ];
    let wrong =
        wrong.map(|(namespace, source, to)| Client::from(namespace, source, (to, 80), true));
    let right = [
        lab.clients(near, far, 80),
        lab.clients(owner, near, 80),
        lab.clients(other, OUTSIDE[0], 80),
    ];
    check(right.iter().flatten(), &wrong);
    assert_eq!(right[0][0].arrived_from(), Some(IpAddr::V4(near)));
    assert_eq!(right[2][0].arrived_from(), Some(IpAddr::V4(lab.hosts[0].address)));
    assert_eq!(lab.container(other).shell("ip -6 address show dev eth0"), "");
}

#[test]
fn either_host_alone_ends_the_open_connections_of_a_removed_right() {
    let Some(mut lab) = Lab::new() else { return };
    let (kept, changed, far) = (at(0, 2), at(0, 3), at(1, 2));
    [kept, changed, far].into_iter().for_each(|it| _ = lab.add(it, "red"));
    lab.publish();
    let (control, open) = (
        lab.clients(kept, far, 80),
        [lab.clients(changed, far, 80), lab.clients(far, changed, 80)],
    );
    check(control.iter().chain(open.iter().flatten()), []);
    lab.hosts[1].network = None;
    lab.add(changed, "blue");
    lab.publish();
    check(&control, open.iter().flatten());
}

#[test]
fn two_reused_addresses_inherit_no_rights_although_each_host_has_missed_one() {
    let Some(mut lab) = Lab::new() else { return };
    let (kept, reused) = ([at(0, 2), at(1, 2)], [at(0, 3), at(1, 3)]);
    // The second host's new member is green, and the first one's blue. Each host takes the other's for such a one.
    lab.networks.push(Network { name: "default/green".to_owned(), internal: false });
    kept.into_iter().for_each(|it| _ = lab.add(it, "red"));
    lab.add(reused[0], "green");
    lab.add(reused[1], "blue");
    lab.publish();
    let agent = lab.hosts[0].network.take();
    lab.stop(reused[1]);
    lab.publish();
    lab.add(reused[1], "green");
    lab.publish();

    // The first agent returns to a new leader, which the second hasn't joined.
    lab.hosts[0].network = agent;
    let agent = lab.hosts[1].network.take();
    lab.unheard = Some(1);
    lab.stop(reused[0]);
    lab.publish();
    lab.add(reused[0], "blue");
    lab.publish();
    let control = lab.clients(kept[0], kept[1], 80);
    let new = [lab.clients(reused[0], reused[1], 80), lab.clients(reused[1], reused[0], 80)];
    check(&control, new.iter().flatten());
    lab.hosts[0].with(|network, view| network.reconcile(view).unwrap());
    check(&control, new.iter().flatten());

    (lab.hosts[1].network, lab.unheard) = (agent, None);
    lab.add(reused[1], "blue");
    lab.publish();
    check(&lab.clients(reused[0], reused[1], 80), []);
}

#[test]
fn traffic_stops_while_the_rules_are_flushed_and_resumes_after_each_loss() {
    let Some(mut lab) = Lab::new() else { return };
    let (member, near, far) = (at(0, 2), at(0, 3), at(1, 2));
    [member, near, far].into_iter().for_each(|it| _ = lab.add(it, "red"));
    lab.publish();
    let paths = [(member, near), (member, far), (far, member), (member, OUTSIDE[0])];
    let clients = paths.map(|(from, to)| Client::new(lab.container(from), (to, 80), true));
    check(&clients, []);
    let (control, intact) = (lab.clients(far, OUTSIDE[0], 80), lab.hosts[0].state());
    lab.hosts[0].disturb("nft flush ruleset");
    check(&control, &clients);
    lab.hosts[0].repair("the rules are back", |host| host.state() == intact);
    check(&clients, []);
    let delete_tunnel = "ip link delete $(ls /proc/sys/net/ipv4/conf | grep mrst)";
    // The only process with a UDP socket on this host is its wireguard-go, unless the kernel has WireGuard.
    let kill_tunnel = format!(
        "pid=$(ss -Hlunp | grep -o 'pid=[0-9]*' | sed -n '1s/pid=//p')
        if [ -n \"$pid\" ]; then kill -KILL $pid; else {delete_tunnel}; fi
        while ls /proc/sys/net/ipv4/conf | grep -q mrst; do sleep 0.01; done"
    );
    for loss in [
        "ip rule delete priority 73",
        "ip route flush table 28018",
        "nft delete table ip meros_network",
        "ip address delete 10.200.0.1/32 dev lo",
        delete_tunnel,
        &kill_tunnel,
    ] {
        lab.hosts[0].disturb(loss);
        lab.hosts[0].repair(loss, |host| host.state() == intact);
        check(&clients, []);
    }
    for loss in ["iptables --flush FORWARD", "iptables --flush INPUT"] {
        lab.hosts[0].disturb(loss);
        block_until(loss, || lab.hosts[0].state() == intact);
    }
}

#[test]
fn kernel_settings_are_restored_after_each_reset() {
    let Some(mut lab) = Lab::new() else { return };
    let (member, far) = (at(0, 2), at(1, 2));
    [member, far].into_iter().for_each(|it| _ = lab.add(it, "red"));
    lab.publish();
    let (host, top) = (&lab.hosts[0].namespace, "cd /proc/sys/net");
    let read = format!(
        "{top}; grep -s . ipv4/ip_forward ipv6/conf/mrs*/disable_ipv6 || true
        cd ipv4/conf; grep . eth0/forwarding mrs*/forwarding mrs*/rp_filter mrs*/src_valid_mark mrs*/route_localnet"
    );
    let intact = host.shell(&read);
    for reset in [
        "echo 0 > ipv4/ip_forward",
        "echo 0 > ipv4/conf/eth0/forwarding",
        "echo 1 | tee ipv4/conf/*/rp_filter",
        "echo 2 | tee ipv4/conf/mrs*/rp_filter",
        "[ ! -d ipv6 ] || echo 0 > ipv6/conf/all/disable_ipv6",
        "echo 0 | tee ipv4/conf/*/src_valid_mark ipv4/conf/*/route_localnet",
    ] {
        host.shell(&format!("{top}; {reset}"));
        block_until(reset, || host.shell(&read) == intact);
        check([far, OUTSIDE[0]].map(|it| lab.clients(member, it, 80)).iter().flatten(), []);
    }
}

#[test]
fn an_uplink_that_does_not_forward_is_reported_on_a_host_that_had_forwarding_on() {
    let Some(mut lab) = Lab::new() else { return };
    let setting =
        "echo 1 > /proc/sys/net/ipv4/ip_forward; echo 0 > /proc/sys/net/ipv4/conf/eth0/forwarding";
    lab.hosts[0].namespace.shell(setting);
    lab.add(at(0, 2), "red");
    lab.publish();
    let problems = lab.hosts[0].problems();
    lab.hosts[0].namespace.shell(problems.split('`').nth(1).expect(&problems));
    assert!(!lab.hosts[0].problems().contains("Forwarding"));
    check(&lab.clients(at(0, 2), OUTSIDE[0], 80), []);
}

#[test]
fn a_firewall_that_drops_everything_is_opened_and_removal_leaves_nothing() {
    let Some(mut lab) = Lab::new() else { return };
    let firewall = "iptables -P FORWARD DROP; iptables -P INPUT DROP";
    let before = lab.hosts.each_ref().map(|it| it.namespace.shell(firewall) + &it.state());
    [at(0, 2), at(1, 2)].into_iter().for_each(|it| _ = lab.add(it, "red"));
    lab.publish();
    check([at(1, 2), OUTSIDE[0]].map(|it| lab.clients(at(0, 2), it, 80)).iter().flatten(), []);
    for (host, before) in lab.hosts.iter_mut().zip(before) {
        let name = host.namespace.shell("ls /proc/sys/net/ipv4/conf | grep mrst");
        host.remove();
        assert_eq!(host.state(), before);
        block_until("no socket is left", || host.namespace.shell("ss -Hlun; ss -Hlx").is_empty());
        assert!(!std::fs::exists(format!("/var/run/wireguard/{name}.sock")).unwrap());
    }
}

#[test]
fn a_pool_that_overlaps_a_route_of_the_host_is_reported_and_leaves_that_route_alone() {
    let Some(mut lab) = Lab::new() else { return };
    lab.add(at(0, 2), "red");
    lab.publish();
    let host = &mut lab.hosts[0];
    host.disturb("ip route add 10.200.9.0/24 via 192.0.2.100");
    host.repair("it is reported", |it| it.problems().contains("route to 10.200.9.0/24"));
    assert!(host.namespace.shell("ip route get 10.200.9.1").contains("dev eth0"));
    check(&lab.clients(at(0, 2), OUTSIDE[0], 80), []);
}
