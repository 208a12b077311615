//! Ports that are published only on the hosts with a ready instance.

use std::io::ErrorKind;
use std::net::{SocketAddr, UdpSocket};

use meros_test_kit::until;
use serde_json::json;

use crate::clients::{ask, ask_by_udp, connect};
use crate::lan::{HUB, Host, Plan};
use crate::marathon::deploy;
use crate::members::{self, gets};

async fn refuses(host: &Host, port: u16) {
    until(&format!("{} to refuse port {port}", host.address), async || {
        match connect((host.address, port).into()) {
            Err(error) if error.kind() == ErrorKind::ConnectionRefused => Ok(()),
            other => Err(format!("{other:?}")),
        }
    })
    .await;
}

async fn sees_the_client(address: SocketAddr) {
    until(&format!("the task behind {address} to see the client"), async || {
        let by_udp = UdpSocket::bind("0.0.0.0:0").and_then(|it| ask_by_udp(&it, address));
        match [ask(address), by_udp] {
            [Ok(tcp), Ok(udp)] if tcp == udp && tcp.client == HUB.to_string() => Ok(()),
            other => Err(format!("{other:?}")),
        }
    })
    .await;
}

#[tokio::test]
async fn only_a_host_with_a_ready_instance_answers_and_it_keeps_the_clients_address() {
    let Some(lan) = members::start(Plan { agents: 2, ..Plan::default() }, &[]).await else {
        return;
    };
    let [with, without] = &lan.hosts[..] else { unreachable!() };
    let labels = json!({"MEROS_PUBLISH": "8000", "MEROS_PUBLISH_MODE": "local", "MEROS_PUBLISH_LOCAL": "8100"});
    let mut plain = lan.app("/plain", 1, labels);
    plain["constraints"] = json!([["hostname", "IS", with.address.to_string()]]);
    deploy(&lan.marathon.api, &plain).await;
    let published = SocketAddr::from((with.address, 8_000));
    sees_the_client(published).await;
    // The other host has the task's routes once its loopback port leads there.
    until("the loopback port", async || without.run(|| ask(([127, 0, 0, 1], 8_100).into()))).await;
    refuses(without, 8_000).await;
    lan.home.write("sick", "all");
    refuses(with, 8_000).await;
    lan.home.write("sick", "");
    sees_the_client(published).await;

    let script = "mkdir -p /tmp/cgi-bin; cd /tmp/cgi-bin; printf '#!/bin/sh\\necho; echo $$REMOTE_ADDR' > index.cgi; \
        chmod +x index.cgi; exec httpd -f -p 0.0.0.0:80 -h /tmp";
    let web = json!({
        "image": "busybox", "command": ["sh", "-c", script], "stop_grace_period": "0s",
        "ports": [{"published": 8_001, "target": 80, "mode": "local"}],
        "deploy": {"placement": {"constraints": [format!("node.hostname=={}", without.address)]}},
    });
    let file = lan.home.write("compose.yaml", json!({"name": "shop", "services": {"web": web}}));
    let output = lan.cli(&format!("compose -f {file} up --monitor 0s 2>&1 && echo done")).await;
    assert!(output.ends_with("done"), "{output}");
    members::member(&lan, "/shop/web").await;
    gets(with, (without.address, 8_001).into(), &with.address.to_string()).await;
    refuses(with, 8_001).await;
    let task = lan.cli(&format!("compose -f {file} ps")).await;
    let task = task.split(' ').find(|it| it.starts_with("shop_web.")).expect(&task);
    let why = lan.cli(&format!("network why {task} {} 8001", without.address)).await;
    assert!(
        why.contains("may connect to /shop/web") && why.contains("on 80 by the published port"),
        "{why}"
    );
    let why = lan.cli(&format!("network why {task} {} 8001 2>&1 || true", with.address)).await;
    assert!(why.contains("only on hosts with an instance"), "{why}");
    let listed = lan.cli("service list").await;
    assert!(listed.contains("*:8001/tcp its ready tasks' agents 1/1"), "{listed}");
    members::stop(lan, &[]).await;
}
