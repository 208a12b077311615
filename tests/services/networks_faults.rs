//! The cluster's networks while agents, masters and rules are lost.

use meros_test_kit::until;
use rustix::process::Signal;
use serde_json::json;

use crate::cluster::{AWAY, registered};
use crate::http::{list, text};
use crate::lan::{HUB, Lan, Plan, shell};
use crate::marathon::deploy;
use crate::members::{self, app, member, put, run};

const NETWORKS: [(&str, bool); 2] = [("front", false), ("back", false)];

#[tokio::test]
async fn traffic_and_isolation_outlast_agents_masters_and_a_flush() {
    let Some(mut lan) = members::start(Plan { agents: 2, ..Plan::default() }, &NETWORKS).await
    else {
        return;
    };
    let [near, far] = &lan.hosts.clone()[..] else { unreachable!() };
    let web = run(&lan, &app("/web", near, &["front"])).await;
    let api = run(&lan, &app("/api", far, &["front", "back"])).await;
    let db = run(&lan, &app("/db", near, &["back"])).await;
    let mut brief = app("/brief", near, &["front"]);
    brief["labels"] = json!({"MEROS_RESTART": "never"});
    let brief = run(&lan, &brief).await;
    let check = async || {
        web.reaches(&api, 81).await;
        api.reaches(&db, 81).await;
        assert!(!web.connects(db.at(81)));
    };
    near.shell("nft flush ruleset");
    check().await;

    let (meros, second) = (env!("CARGO_BIN_EXE_meros"), lan.home.join("second"));
    let line = format!(
        "{meros} agent --allow-anonymous --master {HUB}:5050 --ip {} --port 0 --no-dns --load-balancer none",
        near.address
    );
    let refusal = near.shell(&format!("! {line} --work-dir {second} --cluster-network 2>&1"));
    assert!(refusal.contains("another agent of this host"), "{refusal}");

    lan.masters[0].kill().await;
    lan.agents[0].kill().await;
    check().await;
    near.shell("nft flush ruleset");
    assert!(!web.connects(db.at(81)) && !web.connects(api.at(81)), "no rules, no traffic");
    brief.network.kill_process();
    lan.agents[0].start_again(&lan.home).await;
    check().await;

    lan.masters[0].start_again(&lan.home).await;
    registered(&lan.masters[0].role.api, 2).await;
    until("the members that are left", async || {
        let shown = lan.leader().await.get("/networks").await;
        let mut apps =
            Vec::from_iter(list(&shown["members"]).iter().map(|it| it["app"].to_string()));
        apps.sort();
        if apps.concat() == r#""/api""/db""/web""# { Ok(()) } else { Err(shown) }
    })
    .await;
    let late = run(&lan, &app("/late", near, &["back"])).await;
    assert!(late.network.address > brief.network.address, "addresses are reused last");
    late.reaches(&api, 80).await;
    check().await;
    members::stop(lan, &["master", "is no task's"]).await;
}

#[tokio::test]
async fn a_host_keeps_the_subnet_that_a_restored_backup_lacks() {
    if !members::has_tools() {
        return eprintln!("skipped: needs tcpdump, and WireGuard or wireguard-go");
    }
    let plan = Plan { agents: 1, agent_flags: "--cluster-network", ..Plan::default() };
    let Some(mut lan) = Lan::start(plan).await else { return };
    let (host, backup) = (lan.hosts[0].clone(), lan.home.join("backup"));
    // A subnet has one address for a container.
    put(&lan, "network-pools/main", json!({"cidr": "10.200.0.0/24", "subnetLength": 30})).await;
    let early = run(&lan, &app("/early", &host, &["default"])).await;
    lan.cli(&format!("master backup {backup}")).await;
    let late = run(&lan, &app("/late", &host, &["default"])).await;

    // It would end the task that the backup lacks.
    lan.marathon.process.signal(Signal::STOP);
    lan.masters[0].kill().await;
    let (meros, work_dir) = (env!("CARGO_BIN_EXE_meros"), lan.home.join("master-0"));
    shell(&format!("rm -r {work_dir}; {meros} master restore {backup} --work-dir {work_dir}"));
    lan.masters[0].start_again(&lan.home).await;
    let master = &lan.masters[0].role.api;
    registered(master, 1).await;
    until("both members", async || {
        let shown = master.get("/networks").await;
        if list(&shown["members"]).len() == 2 { Ok(()) } else { Err(shown) }
    })
    .await;
    early.reaches(&late, 80).await;
    lan.marathon.process.signal(Signal::CONT);
    let agent = lan.agents.remove(0).role;
    // A refusal would be among its warnings.
    agent.stop_allowing(&[AWAY, &members::WARNINGS].concat()).await;
}

#[tokio::test]
async fn a_host_gives_back_the_subnet_of_a_pool_that_it_routes_elsewhere() {
    if !members::has_tools() {
        return eprintln!("skipped: needs tcpdump, and WireGuard or wireguard-go");
    }
    let plan = Plan { agents: 1, agent_flags: "--cluster-network", ..Plan::default() };
    let Some(lan) = Lan::start(plan).await else { return };
    let host = lan.hosts[0].clone();
    host.shell(&format!(
        "for it in 172.17.0.0/16 10.200.0.0/25; do ip route add $it via {HUB}; done"
    ));
    put(&lan, "network-pools/typo", json!({"cidr": "172.17.0.0/16"})).await;
    until("the shortage", async || {
        let shown = lan.leader().await.get("/networks").await["hosts"][0].clone();
        let is_short = shown["shortage"].as_str().is_some_and(|it| it.contains("can use"));
        if is_short && shown["subnets"] == json!([]) { Ok(()) } else { Err(shown) }
    })
    .await;
    assert_eq!(
        lan.leader().await.get("/objects/network-pools/typo").await["status"]["assigned"],
        0
    );
    put(&lan, "network-pools/main", json!({"cidr": "10.200.0.0/24"})).await;
    lan.cli("network pool rm typo").await;
    let web = run(&lan, &app("/web", &host, &["default"])).await;
    let api = run(&lan, &app("/api", &host, &["default"])).await;
    assert!(web.network.address.octets()[3] > 128);
    web.reaches(&api, 80).await;
    host.shell("ip route delete 10.200.0.0/25");
    members::stop(lan, &[]).await;
}

#[tokio::test]
async fn a_service_leaves_out_the_members_of_a_silent_host_until_it_answers_again() {
    let Some(lan) = members::start(Plan { agents: 2, ..Plan::default() }, &NETWORKS).await else {
        return;
    };
    let [near, far] = &lan.hosts.clone()[..] else { unreachable!() };
    let client = run(&lan, &app("/client", near, &["front"])).await;
    let mut web = app("/web", near, &["front"]);
    (web["instances"], web["constraints"]) = (2.into(), json!([["hostname", "UNIQUE"]]));
    let tasks = deploy(&lan.marathon.api, &web).await;
    let remote = tasks.iter().find(|it| it["host"] == far.address.to_string()).unwrap();
    let remote = text(&remote["ipAddresses"][0]["ipAddress"]);
    let service = (members::resolve(&lan, "/client", "web.").await, 80).into();
    let uses_remote = async || {
        until("a connection to the other host", async || {
            near.shell("conntrack -F 2>&1");
            let has_connected = client.connects(service);
            let flows =
                near.shell(&format!("conntrack -L -p tcp --reply-src {remote} 2>/dev/null"));
            if has_connected && !flows.is_empty() { Ok(()) } else { Err(flows) }
        })
        .await;
    };
    uses_remote().await;
    far.shell("nft 'table ip cut { chain in { type filter hook input priority 0; udp dport 51871 drop; }; }'");
    until("only connections to this host", async || {
        (1..=30).try_for_each(|number| match members::fetch(&client.network, service) {
            Ok(page) if page.ends_with("/web\n") => Ok(()),
            other => Err(format!("{other:?} for request {number}")),
        })
    })
    .await;
    far.shell("nft delete table ip cut");
    uses_remote().await;
    members::stop(lan, &[]).await;
}

#[tokio::test]
async fn members_start_under_a_new_leader_and_a_removed_agent_is_shut_out() {
    let agent_flags = "--cluster-network-key-rotation 2secs";
    let plan = Plan { agents: 2, has_standbys: true, agent_flags, ..Plan::default() };
    let Some(mut lan) = members::start(plan, &NETWORKS).await else { return };
    let [near, far] = &lan.hosts.clone()[..] else { unreachable!() };
    let web = run(&lan, &app("/web", near, &["front"])).await;
    let leader = lan.leader().await.address;
    lan.masters.iter_mut().find(|it| it.role.api.address == leader).unwrap().kill().await;
    let api = run(&lan, &app("/api", far, &["front"])).await;
    web.reaches(&api, 80).await;

    let key =
        || far.shell(&format!("od -x {}/wireguard.key", lan.home.join("host-2-agent/network")));
    let first = key();
    until("another key", async || if key() == first { Err("the same") } else { Ok(()) }).await;
    api.reaches(&web, 80).await;

    let agent = member(&lan, "/api").await["agent"].clone();
    lan.agents[1].role.process.signal(Signal::STOP);
    let call =
        json!({"type": "MARK_AGENT_GONE", "mark_agent_gone": {"agent_id": {"value": agent}}});
    assert!(lan.leader().await.post("/api/v1", &call).await.status < 300);
    until("the loss of its routes", async || {
        let subnet =
            format!("{}/26", std::net::Ipv4Addr::from_bits(api.network.address.to_bits() & !63));
        let routes = near.shell("ip route show table all");
        if routes.contains(&subnet) { Err(routes) } else { Ok(()) }
    })
    .await;
    api.loses(web.at(80)).await;
    api.reaches(&api, 80).await;

    // It learns of its removal, and leaves.
    let mut removed = lan.agents.remove(1);
    removed.role.process.signal(Signal::CONT);
    removed.role.process.ended().await;
    members::stop(lan, &["master"]).await;
}
