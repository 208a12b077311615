//! Names and addresses of services in the cluster's networks.

use std::io::ErrorKind;
use std::net::{Ipv4Addr, TcpListener, UdpSocket};
use std::process::Command;
use std::time::Duration;

use hickory_proto::op::ResponseCode::{self, NXDomain, NoError};
use hickory_proto::rr::RecordType::{self, A, AAAA, PTR};
use meros_test_kit::until;
use rustix::process::{Pid, Signal, kill_process};
use serde_json::json;

use crate::clients::{resolve, resolves_to};
use crate::containers::prints;
use crate::image::{Image, Layer};
use crate::lan::{HUB, Lan, Plan};
use crate::leftovers::processes_of;
use crate::marathon::{deployed, running, tasks};
use crate::members::{self, Container, app, find, gets, member, put, run};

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

/// The DNS fallbacks of the agent with this number.
fn fallbacks(lan: &Lan, agent: u8) -> Vec<Pid> {
    let all = processes_of(lan.home.join(&format!("host-{agent}-agent")).as_ref()).into_iter();
    let all = all.filter(|it| it.to_string().contains(" dns-fallback "));
    all.filter_map(|it| Pid::from_raw(it.pid)).collect()
}

/// Waits until the first agent has one fallback, other than `former`.
async fn fallback(lan: &Lan, former: Option<Pid>) -> Pid {
    until("one DNS fallback", async || match fallbacks(lan, 1)[..] {
        [only] if Some(only) != former => Ok(only),
        ref all => Err(format!("{all:?}")),
    })
    .await
}

async fn kill_fallback(lan: &Lan) -> Pid {
    let pid = fallback(lan, None).await;
    kill_process(pid, Signal::KILL).unwrap();
    until("its end", async || fallbacks(lan, 1).contains(&pid).then_some("it").map_or(Ok(()), Err))
        .await;
    pid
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
    prints(&lan, "/db", "get api; get db", "/store/api /db").await;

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
    let reverse = format!("{}.in-addr.arpa.", Ipv4Addr::from(service.to_bits().swap_bytes()));
    hears(&api, &reverse, PTR, NoError, &["db."]).await;
    for (from, says) in [("web", "may not connect to /db"), ("store_api", "may connect to /db")] {
        let why = lan.cli(&format!("network why {from} {service} 81")).await;
        assert!(why.contains(says) && why.contains("on 81 by the service address"), "{why}");
    }
    // The name of a service leads to no port of a host, whether it is the client's or the service's.
    let _listeners = [near, far].map(|it| it.run(|| TcpListener::bind("0.0.0.0:6379")).unwrap());
    gets(&api.network, (service, 81).into(), "/db").await;
    let at_host = (near.address, 6_379).into();
    until("the host's port", async || api.connects(at_host).then_some(()).ok_or("closed")).await;
    assert!(!api.connects((service, 6_379).into()));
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
    // Only a task with a grace period gets this delay.
    let plan = Plan { agents: 2, agent_flags: "--kill-delay 10mins", ..Plan::default() };
    let Some(mut lan) = members::start(plan, &NETWORKS).await else { return };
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

    // A service without ports goes on answering while other hosts withdraw it.
    let mut abrupt = app("/db", far, &["front"]);
    abrupt["taskKillGracePeriodSeconds"] = json!(1);
    abrupt["cmd"] = json!(format!("trap exit TERM; ({}) & wait", members::SERVE));
    let old = run(&lan, &abrupt).await;
    gets(&web.network, (service_address(&web, "db.").await, 80).into(), "/db").await;
    marathon.post("/v2/apps/db/restart", &json!({})).await.expect(200);
    until("the kill of the old task", async || {
        let all = tasks(marathon, "/db").await;
        all.iter().any(|it| it["state"] == "TASK_KILLING").then_some(()).ok_or_else(|| json!(all))
    })
    .await;
    web.reaches(&old, 80).await;

    near.shell("nft flush ruleset");
    works().await;

    lan.agents[0].kill().await;
    works().await;
    kill_fallback(&lan).await;
    let server = (gateway(&web), 53);
    let outcome = web.network.run(|| {
        let socket = UdpSocket::bind("0.0.0.0:0")?;
        socket.set_read_timeout(Some(Duration::from_millis(300)))?;
        socket.connect(server)?;
        socket.send(&[0; 12])?;
        crate::clients::receive(&socket, &mut [0; 12])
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

#[tokio::test]
async fn members_resolve_what_they_may_reach_while_their_agent_is_down() {
    let Some(mut lan) = members::start(Plan { agents: 1, ..Plan::default() }, &NETWORKS).await
    else {
        return;
    };
    let host = lan.hosts[0].clone();
    let web = run(&lan, &app("/web", &host, &["front"])).await;
    let api = run(&lan, &app("/api", &host, &["front", "back"])).await;
    let db = run(&lan, &app("/db", &host, &["back"])).await;
    let service = service_address(&web, "api.").await;
    let of_db = service_address(&api, "db.").await;
    let killed = kill_fallback(&lan).await;
    let first = fallback(&lan, Some(killed)).await;

    lan.agents[0].kill().await;
    crate::upstream::start();
    hears(&web, "www.example.", A, NoError, &[&HUB.to_string()]).await;
    hears(&db, "www.example.", A, NXDomain, &[]).await;
    hears(&web, "db.", A, NXDomain, &[]).await;
    hears(&web, "api.marathon.meros.internal.", A, NoError, &[&service.to_string()]).await;
    hears(&api, "tasks.db.", A, NoError, &[&db.network.address.to_string()]).await;
    assert_eq!(service_address(&api, "db.").await, of_db);
    let hidden = web.network.run(|| resolve((gateway(&web), 53), "db.marathon.meros.internal.", A));
    assert_eq!(hidden.unwrap().1, [""; 0]);
    gets(&web.network, (service, 81).into(), "/api").await;

    // The next agent has the same sockets, and news.
    lan.agents[0].start_again(&lan.home).await;
    fallback(&lan, Some(first)).await;
    crate::cluster::registered(&lan.masters[0].role.api, 1).await;
    let rule = json!({"effect": "allow", "from": {"apps": ["/web"]}, "to": {"apps": ["/db"]}});
    put(&lan, "network-rules/debug", rule).await;
    prints(&lan, "/web", "get db", "/db").await;
    resolves_to(&host, "leader.mesos.", A, &[HUB.to_string()]).await;
    let stopped = lan.agents[0].role.process.terminated().await;
    assert!(stopped.stderr.contains("its tasks run on"), "{}", stopped.stderr);
    assert_eq!(service_address(&web, "db.").await, of_db);
    resolves_to(&host, "leader.mesos.", A, &[HUB.to_string()]).await;

    // An agent with a new work directory couldn't find it, and needs its ports.
    std::fs::remove_file(lan.home.join("host-1-agent/dns-fallback.sock")).unwrap();
    until("no DNS fallback", async || fallbacks(&lan, 1).is_empty().then_some(()).ok_or("one"))
        .await;
    lan.agents[0].start_again(&lan.home).await;
    assert_eq!(service_address(&web, "db.").await, of_db);
    crate::cluster::registered(&lan.masters[0].role.api, 1).await;
    members::stop(lan, &["is no task's"]).await;
}

#[tokio::test]
async fn musl_finds_names_with_dots_peers_and_the_names_of_addresses() {
    if Command::new("musl-gcc").arg("--version").output().is_err() {
        return eprintln!("skipped: needs musl-gcc");
    }
    let Some(lan) = members::start(Plan { agents: 1, ..Plan::default() }, &[]).await else {
        return;
    };
    let (source, program) =
        (concat!(env!("CARGO_MANIFEST_DIR"), "/tests/services/lookup.c"), lan.home.join("lookup"));
    crate::lan::shell(&format!("musl-gcc -static -o {program} {source}"));
    let layer = Layer::default().file("bin/lookup", std::fs::read(program).unwrap());
    Image::busybox().layer(layer).save(&lan.home, "musl");
    let mut web = app("/shop/web", &lan.hosts[0], &["default"]);
    web["container"]["docker"]["image"] = "musl".into();
    let mut db = app("/shop/db", &lan.hosts[0], &["default"]);
    db["labels"] = json!({"MEROS_DNS_ALIASES": "search.node"});
    db["container"]["docker"]["parameters"] = json!([{"key": "hostname", "value": "zoo1"}]);
    let (web, db) = (run(&lan, &web).await, run(&lan, &db).await);
    let (service, address) = (service_address(&web, "db.").await, db.network.address);
    crate::upstream::start();
    let script = format!(
        "for name in db search.node tasks.db zoo1 www.example nobody; do lookup $name; done; lookup -r {address}"
    );
    let instance = format!("{}.db.meros.internal", address.to_string().replace('.', "-"));
    let expected = format!("{service} {service} {address} {address} {HUB} none {instance}");
    prints(&lan, "/shop/web", &script, &expected).await;
    members::stop(lan, &[]).await;
}
