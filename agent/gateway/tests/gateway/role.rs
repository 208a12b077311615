//! Ports, leaders, restarts, upgrades, and what operators see.

use std::cell::Cell;
use std::fs;
use std::os::unix::fs::PermissionsExt as _;

use meros_link::gateway::{Cluster, Instance, Update};
use meros_test_kit::until_true;
use tokio::net::{TcpListener, TcpStream};

use crate::app::{echo, manual};
use crate::client::{OK, get, soon, with_body};
use crate::leader::{Leader, certificate, route};
use crate::limits::http2;
use crate::protocols::{SWITCH, UPGRADE};
use crate::site::Site;

#[tokio::test]
async fn ports_are_open_only_while_they_are_needed_and_free() {
    let (site, _) = Site::with("", vec![], vec![]).await;
    let open = async || {
        [TcpStream::connect(site.http).await.is_ok(), TcpStream::connect(site.https).await.is_ok()]
    };
    assert_eq!(open().await, [false, false]);
    let other = TcpListener::bind(site.http).await.unwrap();
    site.put(vec![route("shop")], vec![]).await;
    site.reports_problem("in use by another program").await;
    drop(other);
    site.leader
        .until(|seen| {
            seen.reports
                .iter()
                .flat_map(|it| &it.state)
                .any(|it| it.http_address == site.http.to_string() && it.problems.is_empty())
        })
        .await;
    assert_eq!(site.get("shop.test").await.status, 503);

    let cluster = Cluster { published_ports: vec![site.http.port().into()], ..Cluster::default() };
    site.leader.send(Update { cluster: Some(cluster), ..Update::default() }).await;
    site.reports_problem("an app publishes port").await;
    until_true("the first port to close", async || open().await == [false, true]).await;
    site.leader.send(Update { reset: true, ..Update::default() }).await;
    until_true("both ports to close", async || open().await == [false, false]).await;
}

#[tokio::test]
async fn a_silent_leader_is_left_and_the_next_one_completes_its_instances_later() {
    let [a, b, c] = ["a", "b", "c"].map(|it| echo("shop", it));
    let (site, _) = Site::with("", vec![route("shop")], vec![a.clone(), b, c]).await;
    let next = Leader::start();
    let cluster = Cluster { masters: vec![next.address.to_string()], ..Cluster::default() };
    site.leader.send(Update { cluster: Some(cluster), ..Update::default() }).await;
    site.leader.seen.send_modify(|it| it.is_silent = true);

    let agents = vec!["agent-a".to_owned(), "agent-b".to_owned()];
    next.send(Update {
        reset: true,
        routes: vec![route("shop")],
        awaited_agents: agents.clone(),
        ..Update::default()
    })
    .await;
    assert_eq!(site.leader.seen.borrow().streams.len(), 1, "the silent one is asked last");
    assert_eq!(next.seen.borrow().reports[0].hello.as_ref().unwrap().groups, ["external"]);
    assert_eq!(site.shares(4).await, "a=2 b=2");
    next.send(Update {
        instances: vec![Instance { ready: None, ..a }],
        settled_agents: agents,
        ..Update::default()
    })
    .await;
    assert_eq!(site.shares(4).await, "a=4");
}

#[tokio::test]
async fn a_stop_finishes_requests_and_a_restart_needs_no_master() {
    let (instance, app) = manual("slow", "b");
    let (site, gateway) =
        Site::with("", vec![route("shop"), route("slow")], vec![echo("shop", "a"), instance]).await;
    site.leader
        .send(Update { certificates: vec![certificate("shop.test")], ..Update::default() })
        .await;
    let mut idle = site.begin("").await;
    let (mut client, mut server) = (site.begin(get("slow.test", &[])).await, app.request().await);
    gateway.stop.cancel();
    assert_eq!(idle.rest().await, "");
    server.send(OK).await;
    assert_eq!(client.reply().await.status, 200);
    gateway.ended().await;
    assert_eq!(
        fs::metadata(site.work_dir().join("routes")).unwrap().permissions().mode() & 0o777,
        0o600
    );

    site.leader.seen.send_modify(|it| it.is_silent = true);
    site.start("").await.unwrap();
    assert!(site.curl("https://shop.test").await.contains("name: a"));
}

#[tokio::test]
async fn the_file_of_0_3_0_is_read_and_a_damaged_one_is_ignored() {
    let sample = include_bytes!("../../../../tests/formats/0.3.0/gateway-routes");
    for (bytes, health) in
        [(&sample[..], 200), (&sample[..40], 503), (b"meros gateway routes 2\n", 503)]
    {
        let site = Site::new();
        fs::create_dir(site.work_dir()).unwrap();
        fs::write(site.work_dir().join("routes"), bytes).unwrap();
        assert_eq!(site.start("").await.unwrap().get("/health").await.status, health);
        if health == 200 {
            // Its instance is ready, and has no address that this test could reach by accident.
            assert_eq!(site.get("shop.test/api").await.source(), "no-port");
        }
    }
}

#[tokio::test]
async fn upgrades_under_load_fail_no_request() {
    let (site, mut gateway) = Site::with("", vec![route("shop")], vec![echo("shop", "a")]).await;
    let (request, answers) = (with_body("POST", "shop.test", "order"), Cell::new(0));
    let load = async |keeps_alive: bool| {
        let mut wire = site.begin("").await;
        loop {
            let reply = wire.ask(&request).await;
            assert_eq!(reply.body, "order");
            answers.update(|it| it + 1);
            if !keeps_alive || reply.header("connection") == "close" {
                wire = site.begin("").await;
            }
        }
    };
    let upgrades = async {
        for _ in 0..5 {
            let failure =
                site.start(&format!("--status-address={}", site.leader.address)).await.unwrap_err();
            assert!(failure.contains("--status-address"), "{failure}");
            let next = site.start("").await.unwrap();
            assert_eq!(next.status, gateway.status);
            std::mem::replace(&mut gateway, next).ended().await;
            answers.set(0);
            until_true("answers of the next gateway", async || answers.get() > 50).await;
        }
    };
    tokio::select! {
        _ = async { tokio::join!(load(true), load(true), load(false), load(false)) } => {}
        () = upgrades => {}
    }
    assert_eq!(gateway.get("/health").await.status, 200);
}

#[tokio::test]
async fn a_replaced_gateway_keeps_its_streams_and_follows_updates() {
    let ((instance, app), mut sleeping) = (manual("chat", "b"), route("shop"));
    sleeping.backends[0].starts_on_demand = true;
    let (site, old) = Site::with("", vec![route("chat"), sleeping], vec![instance]).await;
    let open = async || {
        let (mut client, mut server) =
            (site.begin(get("chat.test", &UPGRADE)).await, app.request().await);
        server.send(SWITCH).await;
        assert_eq!(client.reply().await.status, 101);
        (client, server)
    };
    let mut multiplexed = http2(&site).await;
    let waiting = multiplexed
        .send_request(http::Request::get("http://shop.test/").body(()).unwrap(), true)
        .unwrap()
        .0;
    let (mut client, mut server) = open().await;
    let new = site.start("--drain-timeout-seconds=1").await.unwrap();
    site.leader
        .until(|seen| seen.reports.iter().flat_map(|it| &it.state).any(|it| it.draining))
        .await;
    until_true("a GOAWAY", async || {
        multiplexed.clone().ready().await.is_err_and(|it| it.is_go_away())
    })
    .await;
    site.put(vec![], vec![echo("shop", "a")]).await;
    assert_eq!(soon(waiting).await.unwrap().status(), 200);
    client.send("still here").await;
    server.until("still here").await;
    drop((client, server));
    old.ended().await;

    let (mut client, _server) = open().await;
    site.start("").await.unwrap();
    new.ended().await;
    assert_eq!(client.rest().await, "");
}

#[tokio::test]
async fn requests_show_in_the_metrics_and_in_a_bounded_log() {
    let (site, gateway) = Site::with(
        "--access-log=~/log --access-log-bytes=4KB",
        vec![route("shop")],
        vec![echo("shop", "a")],
    )
    .await;
    assert_eq!(site.shares(40).await, "a=40");
    site.ask(get("none.test/a?secret", &["User-Agent: \"quoted\""])).await;
    let metrics = gateway.get("/metrics").await.body;
    for line in [
        r#"requests_total{route="default/shop",code="2xx"} 40"#,
        r#"latency_seconds_bucket{route="default/shop",le="+Inf"} 40"#,
        "unrouted_requests_total 1",
        "connected 1",
    ] {
        assert!(metrics.contains(&format!("\nmeros_gateway_{line}\n")), "{metrics}");
    }
    gateway.stop.cancel();
    gateway.ended().await;
    let [log, older] =
        ["log", "log.1"].map(|it| fs::read_to_string(site.folder.path().join(it)).unwrap());
    assert!(log.len().max(older.len()) <= 4_096 && older.contains(r#""route":"default/shop""#));
    let last: serde_json::Value = serde_json::from_str(log.lines().last().unwrap()).unwrap();
    assert_eq!(
        ["client", "path", "error", "user_agent"].map(|it| &last[it]),
        ["127.0.0.1", "/a", "no-route", "\"quoted\""]
    );
}

#[tokio::test]
async fn a_wrong_flag_is_named() {
    for flag in [
        "--master=zk://a:1/b",
        "--trusted-proxies=10.0.0.0/33",
        "--proxy-protocol",
        "--threads=0",
        "--max-body-bytes=0",
        "--access-log=~/no/log",
    ] {
        let failure = Site::new().start(flag).await.unwrap_err();
        assert!(failure.contains(flag.split('=').next().unwrap()), "{failure}");
    }
}
