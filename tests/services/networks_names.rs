//! Names and addresses of services in the cluster's networks.

use std::io::ErrorKind;
use std::net::{Ipv4Addr, UdpSocket};
use std::time::Duration;

use hickory_proto::op::ResponseCode::{self, NXDomain, NoError};
use hickory_proto::rr::RecordType::{self, A, AAAA, PTR};
use serde_json::json;

use crate::clients::{resolve, resolves_to};
use crate::containers::prints;
use crate::lan::Plan;
use crate::marathon::{deployed, running};
use crate::members::{self, Container, app, find, gets, member, put, run};
use crate::wait::until;

const NETWORKS: [(&str, bool); 2] = [("front", false), ("back", true)];

pub(crate) fn gateway(of: &Container) -> Ipv4Addr {
    let route = of.network.shell("ip route show default");
    route.split_whitespace().find_map(|it| it.parse().ok()).expect("a default route")
}

/// Waits for exactly this answer.
async fn hears(
    client: &Container,
    name: &str,
    kind: RecordType,
    code: ResponseCode,
    values: &[&str],
) {
    let server = (gateway(client), 53);
    until(&format!("{} to hear {code} {values:?} of {name}", client.app), async || {
        match client.network.run(|| resolve(server, name, kind)) {
            Ok(answer) if answer.0 == code && answer.1 == values => Ok(()),
            other => Err(format!("{other:?}")),
        }
    })
    .await;
}

pub(crate) async fn service_address(client: &Container, name: &str) -> Ipv4Addr {
    let server = (gateway(client), 53);
    until(&format!("the address of the service {name}"), async || {
        let answer = client.network.run(|| resolve(server, name, A));
        let address = answer.as_ref().ok().and_then(|it| it.1.concat().parse().ok());
        address.filter(|it: &Ipv4Addr| it.octets()[0] >= 240).ok_or(format!("{answer:?}"))
    })
    .await
}

#[tokio::test]
async fn a_member_finds_what_it_may_reach_on_every_port_and_nothing_else() {
    let Some(lan) = members::start(Plan { agents: 2, ..Plan::default() }, &NETWORKS).await else {
        return;
    };
    let [near, far] = &lan.hosts[..] else { unreachable!() };
    let web = run(&lan, &app("/shop/web", near, &["front"])).await;
    let mut api = app("/store/api", far, &["front", "back"]);
    api["labels"] = json!({"MEROS_DNS_ALIASES": "/front/search.node"});
    let api = run(&lan, &api).await;
    // It never gets healthy.
    let mut db = app("/db", near, &["back"]);
    db["container"]["docker"]["parameters"] = json!([{"key": "hostname", "value": "zoo1"}]);
    db["healthChecks"] =
        json!([{"protocol": "MESOS_TCP", "port": 82, "maxConsecutiveFailures": 0}]);
    lan.marathon.api.post("/v2/apps", &db).await.expect(201);
    running(&lan.marathon.api, "/db", 1).await;
    let db = find(&lan, "/db").await;
    assert_ne!(member(&lan, "/db").await["ready"], true);

    let script =
        "get api:81; get search.node; get tasks.api; get api.store.marathon.meros.internal";
    prints(&lan, "/shop/web", script, &["/store/api"; 4].join(" ")).await;
    prints(&lan, "/store/api", "get db:81; get zoo1; get api", "/db /db /store/api").await;
    prints(&lan, "/db", "get api", "/store/api").await;

    let address = db.network.address.to_string();
    let reverse =
        format!("{}.in-addr.arpa.", Ipv4Addr::from(db.network.address.to_bits().swap_bytes()));
    let instance = format!("{}.db.meros.internal.", address.replace('.', "-"));
    hears(&api, &reverse, PTR, NoError, &[&instance]).await;
    hears(&api, "tasks.db.", AAAA, NoError, &[]).await;
    hears(&web, "store.marathon.meros.internal.", A, NoError, &[]).await;
    // The host's own lookup is cached, and must not be given to `web`.
    resolves_to(near, "db.marathon.mesos.", A, std::slice::from_ref(&address)).await;
    assert_eq!(
        near.run(|| resolve((gateway(&web), 53), "db.marathon.mesos.", A)).unwrap().1,
        [&*address]
    );
    let names = ["db.marathon.mesos.", "tasks.db.marathon.meros.internal.", &instance];
    for name in names {
        hears(&api, name, A, NoError, &[&address]).await;
        hears(&web, name, A, NXDomain, &[]).await;
    }
    hears(&web, &reverse, PTR, NXDomain, &[]).await;

    let service = service_address(&api, "db.").await;
    assert!(!web.connects((service, 81).into()));
    let rule = json!({"effect": "allow", "from": {"apps": ["/shop/web"]}, "to": {"apps": ["/db"]}, "ports": ["81"]});
    put(&lan, "network-rules/debug", rule).await;
    prints(&lan, "/shop/web", "get db:81", "/db").await;
    assert!(!web.connects((service_address(&web, "db.").await, 80).into()));
    lan.leader().await.delete("/objects/network-rules/debug").await.expect(204);
    hears(&web, "db.marathon.meros.internal.", A, NXDomain, &[]).await;
    members::stop(lan, &[]).await;
}

#[tokio::test]
async fn a_services_address_outlasts_its_tasks_the_agent_and_a_flush() {
    let Some(mut lan) = members::start(Plan { agents: 2, ..Plan::default() }, &NETWORKS).await
    else {
        return;
    };
    let [near, far] = &lan.hosts.clone()[..] else { unreachable!() };
    let web = run(&lan, &app("/web", near, &["front"])).await;
    let first = run(&lan, &app("/api", far, &["front"])).await;
    let service = service_address(&web, "api.").await;
    let works = async || gets(&web.network, (service, 81).into(), "/api").await;
    works().await;

    let marathon = &lan.marathon.api;
    deployed(marathon, &marathon.post("/v2/apps/api/restart", &json!({})).await).await;
    until("the end of the first task", async || {
        let slots = near.shell("nft list map ip meros_network backends");
        let old = first.network.address.to_string();
        if slots.split([' ', ',']).any(|it| it == old) { Err(slots) } else { Ok(()) }
    })
    .await;
    works().await;
    near.shell("nft flush ruleset");
    works().await;

    lan.agents[0].kill().await;
    works().await;
    let server = (gateway(&web), 53);
    let outcome = web.network.run(|| {
        let socket = UdpSocket::bind("0.0.0.0:0")?;
        socket.set_read_timeout(Some(Duration::from_millis(300)))?;
        socket.connect(server)?;
        socket.send(&[0; 12])?;
        socket.recv(&mut [0; 12])
    });
    assert_eq!(outcome.unwrap_err().kind(), ErrorKind::WouldBlock, "a query is not refused");
    lan.masters[0].kill().await;
    lan.agents[0].start_again(&lan.home).await;
    assert_eq!(service_address(&web, "api.").await, service);
    works().await;
    lan.masters[0].start_again(&lan.home).await;
    crate::cluster::registered(&lan.masters[0].role.api, 2).await;
    members::stop(lan, &["master"]).await;
}
