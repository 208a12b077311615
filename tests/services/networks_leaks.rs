//! Members, rules, networks and agents leave nothing in the kernel of any host.

use meros_test_kit::until;
use serde_json::json;

use crate::cluster::AWAY;
use crate::lan::{Lan, Plan};
use crate::leaks::{Inventory, assert_no_network};
use crate::members::{self, WARNINGS, app, put, run};
use crate::networks::published;

const RELAYED: &str = "nft table ip meros_network set relayed_ports";

#[tokio::test]
async fn what_is_removed_leaves_nothing_on_hosts_with_wireguard() {
    remove_everything(true).await;
}

#[tokio::test]
async fn what_is_removed_leaves_nothing_on_hosts_with_vxlan() {
    remove_everything(false).await;
}

async fn remove_everything(is_encrypted: bool) {
    let Some(mut lan) = members::start_without_pool(Plan { agents: 2, ..Plan::default() }).await
    else {
        return;
    };
    put(&lan, "network-pools/main", json!({"cidr": "10.200.0.0/16", "encrypted": is_encrypted}))
        .await;
    let hosts @ [near, far] = &lan.hosts.clone()[..] else { unreachable!() };
    let mut first = Vec::new();
    for (name, host) in [("front", near), ("idle", far)] {
        put(&lan, &format!("networks/{name}"), json!({})).await;
        let kept = run(&lan, &published(app(&format!("/{name}"), host, &[name]))).await;
        first.push((format!("{} . {}", host.address, kept.host_ports[0]), kept.network.address));
    }
    let mut before = Vec::new();
    for (own, host) in hosts.iter().enumerate() {
        let balancer = "nft table ip meros_services_5051";
        let is_complete = |it: &Inventory| {
            let other = hosts[1 - own].address.to_string();
            // With WireGuard, the first members' host ports make the hosts peers.
            (!is_encrypted || it.has(RELAYED, &other) && it.has("route", &format!("{other} via")))
                && it.has("nft table ip meros_network", "goto draw_1_from_0")
                && it.has("nft table ip meros_forwarding", "")
                && it.has(balancer, &first[1 - own].0)
                && it.has(&format!("{balancer} map containers"), &first[own].1.to_string())
        };
        let settled = until("the rules of the first members", async || {
            let inventory = Inventory::of(host);
            if is_complete(&inventory) { Ok(inventory) } else { Err(format!("{inventory:#?}")) }
        });
        before.push(settled.await);
    }

    put(&lan, "networks/back", json!({})).await;
    let rule = json!({"effect": "allow", "from": {"apps": ["/front"]}, "to": {"networks": ["back"]}, "ports": ["81"]});
    put(&lan, "network-rules/debug", rule).await;
    let api = run(&lan, &published(app("/api", far, &["front", "back"]))).await;
    let db = run(&lan, &published(app("/db", near, &["back"]))).await;
    api.reaches(&db, 81).await;
    let (during, own, remote) = (Inventory::of(near), db.network.address, api.network.address);
    let of_tunnel = match is_encrypted {
        true => (RELAYED, format!("{} . tcp . {}", far.address, api.host_ports[0])),
        false => ("destination", String::new()),
    };
    assert_eq!(during.has("peer", &far.address.to_string()), is_encrypted);
    for (kind, text) in [
        ("device", format!("{:08x}", own.to_bits())),
        ("route", format!("{own} ")),
        ("neighbour", format!("{own} ")),
        ("nft", remote.to_string()),
        of_tunnel,
    ] {
        assert!(during.has(kind, &text) && !before[0].has(kind, &text), "{kind}: {during:#?}");
    }
    for app in ["api", "db"] {
        lan.marathon.api.delete(&format!("/v2/apps/{app}")).await.expect(200);
    }
    remove(&lan, "network-rules/debug").await;
    remove(&lan, "networks/back").await;
    for (host, before) in hosts.iter().zip(&before) {
        before.until_nothing_is_added(host).await;
    }

    let late = run(&lan, &app("/late", far, &["front"])).await;
    late.reaches(&members::find(&lan, "/front").await, 80).await;
    lan.agents.remove(1).role.stop_allowing(&[AWAY, &WARNINGS].concat()).await;
    assert_no_network(far);
    before[0].until_nothing_is_added(near).await;
    until("the end of the last peer", async || {
        let (left, address) = (Inventory::of(near), far.address.to_string());
        let kinds = ["peer", "route", "nft table ip meros_network"];
        kinds.into_iter().find(|kind| left.has(kind, &address)).map_or(Ok(()), Err)
    })
    .await;
    members::stop(lan, &[]).await;
}

/// A network can be removed once its members have ended.
async fn remove(lan: &Lan, object: &str) {
    until(&format!("the removal of {object}"), async || {
        let answer = lan.leader().await.delete(&format!("/objects/{object}")).await;
        if answer.status == 204 { Ok(()) } else { Err(format!("{answer:?}")) }
    })
    .await;
}
