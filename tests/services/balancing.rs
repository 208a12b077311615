//! Virtual addresses, published ports and service ports, by nftables and by the proxy.

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::net::{Ipv4Addr, SocketAddr, TcpListener, UdpSocket};

use meros_test_kit::until;
use serde_json::{Value, json};

use crate::clients::{ask, ask_by_udp, reaches, virtual_address};
use crate::http::text;
use crate::lan::{HUB, Lan, Plan};
use crate::marathon::{deploy, deployed};

const PROXY: &str = "--load-balancer proxy";

pub(crate) fn on_host(mut app: Value, host: Ipv4Addr) -> Value {
    app["constraints"] = json!([["hostname", "IS", host.to_string()]]);
    app
}

async fn check_frontends(flags: &str) {
    let agent_flags = &format!("{flags} --service-port-groups external");
    let Some(lan) = Lan::start(Plan { agents: 2, agent_flags, ..Plan::default() }).await else {
        return;
    };
    let [near, far] = &lan.hosts[..] else { unreachable!() };
    let mut app = on_host(
        lan.app("/shop/web", 2, json!({"VIP_0": "/shop/web:80", "MEROS_PUBLISH": "8000"})),
        near.address,
    );
    app["labels"] = json!({"HAPROXY_GROUP": "external", "HAPROXY_0_PORT": "9000"});
    let tasks = deploy(&lan.marathon.api, &app).await;
    for host in &lan.hosts {
        reaches(Some(host), virtual_address(host, "shopweb", 80).await, &tasks).await;
        reaches(Some(host), (Ipv4Addr::LOCALHOST, 8_000).into(), &tasks).await;
        reaches(Some(host), (host.address, 8_000).into(), &tasks).await;
        reaches(None, (host.address, 9_000).into(), &tasks).await;
    }
    let seen = |replies: Vec<crate::clients::Reply>| replies[0].client.parse::<Ipv4Addr>().unwrap();
    let expected = if flags == PROXY { near.address } else { HUB };
    assert_eq!(seen(reaches(None, (near.address, 8_000).into(), &tasks).await), expected);
    assert_eq!(seen(reaches(None, (far.address, 8_000).into(), &tasks).await), far.address);
    assert!(lan.cli("services").await.contains("*:8000/tcp all agents 2/2 /shop/web"));

    // A UDP client that keeps its port moves on when its task is gone.
    let (socket, published) =
        (UdpSocket::bind((HUB, 0)).unwrap(), SocketAddr::from((far.address, 8_000)));
    let first = ask_by_udp(&socket, published).unwrap().task;
    let killed =
        lan.marathon.api.delete(&format!("/v2/apps/shop/web/tasks/{first}?scale=true")).await;
    deployed(&lan.marathon.api, &killed).await;
    assert_ne!(ask_by_udp(&socket, published).unwrap().task, first);

    // Without a ready task, and without any, connections fail at once.
    let address = virtual_address(far, "shopweb", 80).await;
    let fails_at_once = async || match far.run(|| ask(address)) {
        Err(error) if error.kind() != ErrorKind::TimedOut => Ok(()),
        other => Err(format!("{other:?}")),
    };
    lan.home.write("sick", "all");
    until("a refused connection", fails_at_once).await;
    until("the published port to refuse", async || match ask((far.address, 8_000).into()) {
        Err(error) if error.kind() == ErrorKind::ConnectionRefused => Ok(()),
        other => Err(format!("{other:?}")),
    })
    .await;
    deployed(&lan.marathon.api, &lan.marathon.api.delete("/v2/apps/shop/web").await).await;
    assert_eq!(fails_at_once().await, Ok(()));
    assert_eq!(ask((far.address, 8_000).into()).unwrap_err().kind(), ErrorKind::ConnectionRefused);
    lan.stop(&[]).await;
}

#[tokio::test]
async fn nftables_serves_all_kinds_of_frontends_on_every_host() {
    check_frontends("").await;
}

#[tokio::test]
async fn the_proxy_serves_all_kinds_of_frontends_on_every_host() {
    check_frontends(PROXY).await;
}

async fn check_options(agent_flags: &str) {
    let Some(lan) = Lan::start(Plan { agents: 2, agent_flags, ..Plan::default() }).await else {
        return;
    };
    let (marathon, host) = (&lan.marathon.api, &lan.hosts[0]);
    let mut tasks = Vec::new();
    for (id, weight, place) in [("/blue", "4", 0), ("/green", "1", 1), ("/idle", "0", 1)] {
        let labels = json!({"VIP_0": "shop:80", "MEROS_LB_WEIGHT": weight});
        tasks.extend(
            deploy(marathon, &on_host(lan.app(id, 1, labels), lan.hosts[place].address)).await,
        );
    }
    let address = virtual_address(host, "shop", 80).await;
    reaches(Some(host), address, &tasks[..2]).await;
    let mut counts = BTreeMap::<String, u32>::new();
    host.run(|| (0..500).for_each(|_| *counts.entry(ask(address).unwrap().task).or_default() += 1));
    // 400 are expected, with a standard deviation of 9.
    assert!((350..450).contains(&counts[text(&tasks[0]["id"])]) && counts.len() == 2, "{counts:?}");

    let mut sticky =
        lan.app("/sticky", 4, json!({"VIP_0": "sticky:80", "MEROS_LB_AFFINITY": "client"}));
    sticky["constraints"] = json!([["hostname", "GROUP_BY", "2"]]);
    let all = deploy(marathon, &sticky).await;
    let address = virtual_address(host, "sticky", 80).await;
    until("one task for one client", async || {
        let replies =
            host.run(|| (0..40).map(|_| ask(address).map(|it| it.task).ok()).collect::<Vec<_>>());
        let is_one =
            all.iter().any(|task| replies.iter().all(|it| it.as_deref() == task["id"].as_str()));
        if is_one { Ok(()) } else { Err(format!("{replies:?}")) }
    })
    .await;

    let mut local =
        lan.app("/local", 2, json!({"MEROS_PUBLISH": "8000", "MEROS_LB_PREFER_LOCAL": "true"}));
    local["constraints"] = json!([["hostname", "UNIQUE"]]);
    for task in deploy(marathon, &local).await {
        reaches(None, format!("{}:8000", text(&task["host"])).parse().unwrap(), &[task]).await;
    }
    lan.stop(&[]).await;
}

#[tokio::test]
async fn nftables_follows_weights_affinity_and_locality() {
    check_options("").await;
}

#[tokio::test]
async fn the_proxy_follows_weights_affinity_and_locality() {
    check_options(PROXY).await;
}

#[tokio::test]
async fn ports_and_addresses_that_are_in_use_are_left_alone() {
    let Some(mut lan) = Lan::start(Plan { agents: 1, ..Plan::default() }).await else { return };
    let host = lan.hosts[0].clone();
    let other = host.run(|| TcpListener::bind("0.0.0.0:8000")).unwrap();
    let labels = json!({"MEROS_PUBLISH": "8000,21500", "VIP_0": format!("{HUB}:5050"), "VIP_1": "203.0.113.7:80"});
    let tasks = deploy(&lan.marathon.api, &lan.app("/web", 1, labels)).await;
    reaches(Some(&host), "203.0.113.7:80".parse().unwrap(), &tasks).await;
    for why in ["*:8000/tcp error=Address already in use", "offers this port", "or a master's"] {
        lan.agents[0].role.process.logs(why).await;
    }
    let _client = crate::clients::connect((host.address, 8_000).into()).unwrap();
    assert_eq!(other.accept().unwrap().1.ip(), HUB);
    drop(other);
    reaches(None, (host.address, 8_000).into(), &tasks).await;

    let wrong = lan
        .marathon
        .api
        .post("/v2/apps", &lan.app("/wrong", 1, json!({"MEROS_PUBLISH": "http"})))
        .await;
    assert_eq!(
        wrong.expect(422)["details"][0]["path"],
        "/portDefinitions(0)/labels(MEROS_PUBLISH)"
    );
    lan.stop(&["not balancing a port"]).await;
}

#[tokio::test]
async fn five_thousand_services_are_served_and_return_after_the_rules_were_flushed() {
    let Some(lan) = Lan::start(Plan { agents: 2, ..Plan::default() }).await else { return };
    let (marathon, host) = (&lan.marathon.api, &lan.hosts[1]);
    let mut app = lan.app("/many", 1, json!({"VIP_0": "first:80"}));
    let port = |port: u32| {
        let labels =
            (0..25).map(|nth| (format!("VIP_{nth}"), json!(format!("s{}:80", port * 25 + nth))));
        json!({"port": 0, "labels": serde_json::Map::from_iter(labels)})
    };
    app["portDefinitions"].as_array_mut().unwrap().extend((0..200).map(port));
    let tasks = deploy(marathon, &app).await;
    let first = virtual_address(host, "first", 80).await;
    reaches(Some(host), first, &tasks).await;
    virtual_address(host, "s4999", 80).await;
    let backends =
        || host.shell("nft list map ip meros_services_5051 addresses_tcp_slots | grep -c ' : 198'");
    assert_eq!(backends(), "5001");

    host.shell("nft flush ruleset");
    reaches(Some(host), first, &tasks).await;
    assert_eq!(backends(), "5001");
    host.shell("nft flush ruleset");
    let more = deploy(marathon, &lan.app("/more", 1, json!({"VIP_0": "more:80"}))).await;
    reaches(Some(host), virtual_address(host, "more", 80).await, &more).await;
    reaches(Some(host), first, &tasks).await;
    assert_eq!(backends(), "5002");
    lan.stop(&[]).await;
}
