//! An agent's host forwards for its containers and published ports, and doesn't become a router.

use std::net::{Ipv4Addr, SocketAddr, TcpListener, TcpStream};
use std::time::Duration;

use meros_test_kit::until;
use serde_json::json;

use crate::clients::virtual_address;
use crate::containers::server;
use crate::http::text;
use crate::lan::{Host, Lan, Plan};
use crate::marathon::deploy;

const FORWARDING: &str = "cat /proc/sys/net/ipv4/ip_forward";

fn connects(from: &Host, address: SocketAddr) -> bool {
    from.run(|| TcpStream::connect_timeout(&address, Duration::from_millis(400))).is_ok()
}

pub(crate) async fn is_open(from: &Host, address: impl Into<SocketAddr>) {
    let address = address.into();
    until(&format!("{} to reach {address}", from.address), async || {
        connects(from, address).then_some(()).ok_or("no answer")
    })
    .await;
}

pub(crate) async fn closes(from: &Host, address: SocketAddr) {
    until(&format!("{address} to close for {}", from.address), async || {
        (!connects(from, address)).then_some(()).ok_or("an answer")
    })
    .await;
}

#[track_caller]
pub(crate) fn is_closed(from: &Host, address: impl Into<SocketAddr>) {
    let address = address.into();
    assert!(!connects(from, address), "{} reaches {address}", from.address);
}

fn listen(host: &Host) -> (TcpListener, SocketAddr) {
    let listener = host.run(|| TcpListener::bind((host.address, 0))).unwrap();
    let address = listener.local_addr().unwrap();
    (listener, address)
}

/// Starts a container on a host, with port 80 published at `port`. Returns its own address.
async fn container(
    lan: &Lan,
    id: &str,
    host: &Host,
    port: u16,
    network: Option<&str>,
) -> SocketAddr {
    let mut app = server(id, host.address, &json!({}));
    app["container"]["portMappings"][0]["labels"]["MEROS_PUBLISH"] = port.to_string().into();
    if let Some(name) = network {
        app["networks"] = json!([{"mode": "container", "name": name}]);
    }
    let tasks = deploy(&lan.marathon.api, &app).await;
    (text(&tasks[0]["ipAddresses"][0]["ipAddress"]).parse::<Ipv4Addr>().unwrap(), 80).into()
}

#[tokio::test]
async fn a_neighbour_reaches_only_published_ports_and_a_router_stays_one() {
    let agent_flags = "--container-networks blue=10.4.1.0/24";
    let plan = Plan { agents: 2, strangers: 1, agent_flags, ..Plan::default() };
    let Some(mut lan) = Lan::start(plan).await else { return };
    let [host, router, neighbour] =
        [&lan.hosts[0], &lan.hosts[1], &lan.strangers[0]].map(Host::clone);
    router.shell("echo 1 > /proc/sys/net/ipv4/ip_forward");
    let behind = host.attach(&lan.home, "eth1", "192.0.2", false);
    let on_lan_bridge = host.attach(&lan.home, "br0", "10.9.1", true);
    let behind_router = router.attach(&lan.home, "eth1", "203.0.113", false);
    let listeners = [&behind, &behind_router, &neighbour].map(listen);
    let [at_behind, at_behind_router, at_neighbour] = listeners.each_ref().map(|it| it.1);

    let web = container(&lan, "/web", &host, 8_000, None).await;
    let blue = container(&lan, "/blue", &host, 8_001, Some("blue")).await;
    let at_router = container(&lan, "/other", &router, 8_002, None).await;
    let service = virtual_address(&host, "web", 80).await;
    // As another container engine or a hypervisor would make it.
    let guest = host.attach(&lan.home, "guests", "10.9.2", true);
    neighbour.shell(&format!(
        "ip route replace default via {}; ip route add 203.0.113.0/24 via {}",
        host.address, router.address
    ));

    let check = async || {
        for port in [8_000, 8_001, 8_002] {
            is_open(&neighbour, (host.address, port)).await;
        }
        is_open(&neighbour, blue).await;
        is_open(&neighbour, at_behind_router).await;
        is_open(&guest, at_neighbour).await;
        is_open(&guest, service).await;
        is_open(&host, at_behind).await;
        std::thread::scope(|scope| {
            for (from, to) in [
                (&neighbour, at_behind),
                (&neighbour, web),
                (&neighbour, service),
                (&behind, at_neighbour),
                (&on_lan_bridge, at_neighbour),
            ] {
                scope.spawn(move || is_closed(from, to));
            }
        });
    };
    check().await;
    let script =
        format!("nc -w 3 {} {} </dev/null; echo $?", at_neighbour.ip(), at_neighbour.port());
    let accepted = std::thread::spawn({
        let listener = listeners[2].0.try_clone().unwrap();
        move || {
            listener
                .incoming()
                .flatten()
                .any(|it| it.peer_addr().is_ok_and(|it| it.ip() == host.address))
        }
    });
    crate::containers::prints(&lan, "/web", &script, "0").await;
    assert!(accepted.join().unwrap());

    // As `systemctl reload nftables` does. New containers start, too.
    for command in ["nft flush ruleset", "nft flush table ip meros_forwarding"] {
        host.shell(command);
        closes(&neighbour, at_behind).await;
        is_open(&guest, service).await;
        check().await;
    }
    host.shell("nft flush ruleset");
    container(&lan, "/later", &host, 8_003, None).await;
    is_open(&neighbour, (host.address, 8_003)).await;

    // Restarted agents find forwarding on, and no rules.
    for (agent, host) in lan.agents.iter_mut().zip(&lan.hosts) {
        agent.kill().await;
        host.shell("nft flush ruleset");
        agent.start_again(&lan.home).await;
        agent.role.process.logs("container network ready").await;
    }
    check().await;
    neighbour.shell(&format!("ip route add 172.30.0.0/16 via {}", router.address));
    is_open(&router, at_router).await;
    is_closed(&neighbour, at_router);

    host.shell("ip link delete guests");
    let opened = lan
        .hosts
        .iter()
        .map(|it| it.run(|| std::fs::File::open("/proc/thread-self/ns/net").unwrap()));
    let namespaces = Vec::from_iter(opened);
    lan.stop(&["overlayfs"]).await;
    let forwarding = namespaces.iter().map(|namespace| {
        nix::sched::setns(namespace, nix::sched::CloneFlags::CLONE_NEWNET).unwrap();
        crate::lan::shell(FORWARDING)
    });
    assert_eq!(Vec::from_iter(forwarding), ["0", "1"], "each is as it was");
}

#[tokio::test]
async fn settings_that_another_program_resets_are_restored_without_making_the_host_a_router() {
    let Some(lan) = Lan::start(Plan { agents: 1, strangers: 1, ..Plan::default() }).await else {
        return;
    };
    let (host, neighbour) = (&lan.hosts[0], &lan.strangers[0]);
    let behind = host.attach(&lan.home, "eth1", "192.0.2", false);
    let (_listener, at_behind) = listen(&behind);
    neighbour.shell(&format!("ip route replace default via {}", host.address));
    container(&lan, "/web", host, 8_000, None).await;
    let task = lan.marathon.api.get("/v2/apps/web/tasks").await["tasks"][0].take();
    let port = u16::try_from(task["ports"][0].as_u64().unwrap()).unwrap();
    for reset in [
        "echo 0 > ip_forward",
        "echo 0 | tee conf/meros*/forwarding",
        "echo 0 | tee conf/*/forwarding conf/*/route_localnet",
    ] {
        host.shell(&format!("cd /proc/sys/net/ipv4; {reset}"));
        is_open(neighbour, (host.address, 8_000)).await;
        is_open(host, (Ipv4Addr::LOCALHOST, port)).await;
        is_closed(neighbour, at_behind);
    }
    is_open(host, at_behind).await;
    lan.stop(&["overlayfs"]).await;
}
