//! Connections of a container to itself, and UDP clients that outlast their server, beside Docker's own rules.

use std::io;
use std::net::UdpSocket;
use std::time::Duration;

use meros_test_kit::until;
use serde_json::{Value, json};

use crate::clients::virtual_address;
use crate::containers::server;
use crate::http::text;
use crate::lan::{HUB, Host, Lan, Plan};
use crate::members::{self, Container, app, bridged, gets, run};
use crate::networks::published;

#[tokio::test]
async fn containers_of_both_runtimes_reach_themselves_and_inherit_udp_clients() {
    if std::env::var_os("MEROS_TEST_DOCKER").is_none() {
        return eprintln!("skipped: MEROS_TEST_DOCKER is not set");
    }
    let plan = Plan {
        agents: 2,
        has_docker: true,
        has_docker_rules: true,
        strangers: 1,
        ..Plan::default()
    };
    let Some(lan) = members::start(plan, &[]).await else { return };
    let [docker, other] = &lan.hosts[..] else { unreachable!() };
    // Docker does this only if it has turned forwarding on.
    docker.shell("iptables --list-rules DOCKER; iptables --policy FORWARD DROP");
    let outside = std::net::TcpListener::bind((HUB, 0)).unwrap();
    let outside = outside.local_addr().unwrap();
    let on_bridge = |id, host: &Host| server(id, host.address, &json!({}));
    let mut built_in = on_bridge("/built-in", docker);
    built_in["container"]["type"] = "MESOS".into();
    let apps = [
        (docker, published(app("/docker-member", docker, &["default"]))),
        (other, published(app("/built-in-member", other, &["default"]))),
        (docker, built_in),
        (docker, on_bridge("/docker", docker)),
    ];
    for (number, (host, mut app)) in (0..).zip(apps) {
        let (public, udp) = (8000 + number, 21_900 + number);
        let mappings = app["container"]["portMappings"].as_array_mut().unwrap();
        mappings[0]["labels"]["MEROS_PUBLISH"] = public.to_string().into();
        mappings.push(json!({"containerPort": 7000, "hostPort": udp, "protocol": "udp"}));
        let first = start(&lan, &app).await;
        let own = [
            (host.address, first.host_ports[0]).into(),
            (host.address, public).into(),
            virtual_address(host, &first.app[1..], 80).await,
        ];
        for address in own {
            gets(&first.network, address, &first.app).await;
        }
        until("a way out", async || first.connects(outside).then_some(()).ok_or("none")).await;

        let client = lan.strangers[0].run(|| UdpSocket::bind("0.0.0.0:0")).unwrap();
        answers(&first, &client, (host, udp)).await;
        let path = format!("/v2/apps{}", first.app);
        crate::marathon::deployed(&lan.marathon.api, &lan.marathon.api.delete(&path).await).await;
        client.send_to(b"between", (host.address, udp)).unwrap();
        answers(&start(&lan, &app).await, &client, (host, udp)).await;
    }
    members::stop(lan, &["is no task's"]).await;
}

async fn start(lan: &Lan, app: &Value) -> Container {
    match text(&app["networks"][0]["mode"]) {
        "container" => run(lan, app).await,
        _ => bridged(lan, app).await,
    }
}

/// Waits until a socket in the container has answered the client through a host port.
async fn answers(container: &Container, client: &UdpSocket, (host, port): (&Host, u16)) {
    let server = container.network.run(|| UdpSocket::bind("0.0.0.0:7000")).unwrap();
    for socket in [&server, client] {
        socket.set_read_timeout(Some(Duration::from_millis(200))).unwrap();
    }
    until(&format!("a UDP answer of {}", container.app), async || -> io::Result<usize> {
        client.send_to(b"?", (host.address, port))?;
        server.send_to(b"!", server.recv_from(&mut [0; 8])?.1)?;
        client.recv(&mut [0; 8])
    })
    .await;
}
