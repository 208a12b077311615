//! Ports that a Compose file keeps private answer within the cluster, and nowhere else.

use std::net::{Ipv4Addr, SocketAddr};

use meros_sdk::http::Method;
use meros_test_kit::until;
use serde_json::{Value, json};

use crate::containers::{prints, server};
use crate::forwarding::{closes, is_closed, is_open};
use crate::http::text;
use crate::lan::{Host, Lan, Plan, shell};
use crate::marathon::{deploy, deployed, running};

/// A service on a host, with further `keys`.
fn service(host: &Host, mut keys: Value) -> Value {
    keys["image"] = "busybox".into();
    keys["command"] =
        json!(["sh", "-c", "echo $$MARATHON_APP_ID > /tmp/index.html; exec httpd -f -h /tmp"]);
    keys["stop_grace_period"] = "1s".into();
    keys["deploy"] =
        json!({"placement": {"constraints": [format!("node.hostname=={}", host.address)]}});
    keys
}

fn write(lan: &Lan, services: &Value) -> String {
    lan.home.write("compose.yaml", json!({"name": "shop", "services": services}).to_string())
}

/// The port that an app's task has of its agent.
async fn host_port(lan: &Lan, app: &str) -> SocketAddr {
    let task = running(&lan.marathon.api, app, 1).await.remove(0);
    format!("{}:{}", text(&task["host"]), task["ports"][0]).parse().unwrap()
}

#[tokio::test]
async fn exposed_and_loopback_ports_are_closed_to_hosts_outside_the_cluster() {
    let has_docker = std::env::var_os("MEROS_TEST_DOCKER").is_some();
    let agent_flags = "--private-port-clients 198.51.100.112";
    let plan = Plan { agents: 2, strangers: 2, has_docker, agent_flags, ..Plan::default() };
    let Some(mut lan) = Lan::start(plan).await else { return };
    let [first, second, stranger, friend] =
        [&lan.hosts[0], &lan.hosts[1], &lan.strangers[0], &lan.strangers[1]].map(Host::clone);
    let services = json!({
        "db": service(&first, json!({"expose": [80]})),
        "admin": service(&second, json!({"ports": ["127.0.0.1:8011:80"]})),
        "public": service(&second, json!({"ports": ["80"]})),
    });
    let file = write(&lan, &services);
    let output = lan.cli(&format!("compose up --monitor 0s {file}")).await;
    assert!(output.contains(" done in "), "{output}");
    let [db, admin] = [host_port(&lan, "/shop/db").await, host_port(&lan, "/shop/admin").await];
    let public = host_port(&lan, "/shop/public").await;

    prints(&lan, "/shop/admin", "get db", "/shop/db").await;
    let check = async |lan: &Lan| {
        prints(lan, "/shop/public", "get db; get admin", "/shop/db /shop/admin").await;
        is_open(&stranger, public).await;
        for (host, private) in [(&first, admin), (&second, db)] {
            is_open(host, (Ipv4Addr::LOCALHOST, 8_011)).await;
            assert_eq!(
                host.shell("busybox wget -Y off -qO- http://127.0.0.1:8011/"),
                "/shop/admin"
            );
            is_open(&friend, private).await;
            is_closed(&stranger, private);
            is_closed(&stranger, (host.address, 8_011));
        }
    };
    check(&lan).await;
    let shown = lan.cli(&format!("compose ps {file}")).await;
    assert!(
        shown.contains(" 127.0.0.1:8011->80/tcp")
            && shown.contains(&format!("{} 80/tcp", first.address)),
        "{shown}"
    );

    // Docker doesn't restore its own rules, but its proxies keep serving.
    for (host, private) in [(&first, db), (&second, admin)] {
        host.shell("nft flush ruleset");
        closes(&stranger, private).await;
    }
    check(&lan).await;

    // A firewall's file may contain a copy of the tables that has become outdated.
    let saved = lan.home.join("saved.nft");
    second.shell(&format!("(echo flush ruleset; nft list ruleset) > {saved}"));
    lan.cli("app restart --monitor 0s /shop/admin").await;
    let admin = host_port(&lan, "/shop/admin").await;
    second.shell(&format!("nft -f {saved}"));
    is_open(&friend, admin).await;
    closes(&stranger, admin).await;
    let check = async |lan: &Lan| {
        prints(lan, "/shop/public", "get db; get admin", "/shop/db /shop/admin").await;
        is_open(&stranger, public).await;
        is_open(&friend, admin).await;
        is_closed(&stranger, admin);
    };
    check(&lan).await;

    lan.agents[1].kill().await;
    is_closed(&stranger, admin);
    second.shell("nft flush ruleset");
    lan.agents[1].start_again(&lan.home).await;
    check(&lan).await;
    lan.stop(&["overlayfs", "is no task's"]).await;
}

#[tokio::test]
async fn an_agent_without_nft_starts_only_the_tasks_whose_private_ports_it_can_close() {
    let has_docker = std::env::var_os("MEROS_TEST_DOCKER").is_some();
    let plan = Plan { agents: 1, strangers: 1, has_docker, ..Plan::default() };
    let Some(mut lan) = Lan::start(plan).await else { return };
    let (host, stranger) = (lan.hosts[0].clone(), lan.strangers[0].clone());
    lan.agents[0].kill().await;
    shell("mount --bind /bin/false $(command -v nft)");
    lan.agents[0].start_again(&lan.home).await;
    let app = |id: &str, runtime: &str| {
        let mut app = server(id, host.address, &json!({}));
        app["container"]["type"] = runtime.into();
        app["container"]["portMappings"][0]["labels"] = json!({"MEROS_PRIVATE": "true"});
        app
    };

    deploy(&lan.marathon.api, &app("/proxied", "MESOS")).await;
    let fetch = format!("busybox wget -Y off -qO- http://{}/", host_port(&lan, "/proxied").await);
    until("the agent's host to be admitted", async || {
        let page = host.shell(&format!("{fetch} || true"));
        if page == "/proxied" { Ok(()) } else { Err(page) }
    })
    .await;
    assert_eq!(stranger.shell(&format!("{fetch} || true")), "");

    let on_host = lan.app("/on-host", 1, json!({"MEROS_PRIVATE": "true"}));
    let refused = [Some(on_host), has_docker.then(|| app("/docker", "DOCKER"))];
    for app in refused.iter().flatten() {
        let (marathon, id) = (&lan.marathon.api, text(&app["id"]));
        marathon.send(Method::POST, "/v2/apps", &app.to_string()).await.expect(201);
        until("the cause of the failure", async || {
            let failure =
                marathon.get(&format!("/v2/apps{id}")).await["app"]["lastTaskFailure"].take();
            let message = failure["message"].as_str().unwrap_or_default();
            let is_told =
                message.contains("would be open to every host") && message.contains("nftables");
            if is_told { Ok(()) } else { Err(failure) }
        })
        .await;
    }

    lan.agents[0].kill().await;
    lan.agents[0].start_again_with(&lan.home, "--private-port-clients 0.0.0.0/0").await;
    is_open(&stranger, host_port(&lan, "/on-host").await).await;
    shell("umount --lazy $(command -v nft)");
    lan.stop(&["overlayfs", "nft", "private port"]).await;
}

#[tokio::test]
async fn a_port_is_closed_when_it_becomes_private_and_open_again_for_the_next_task() {
    let Some(lan) = Lan::start(Plan { agents: 1, strangers: 1, ..Plan::default() }).await else {
        return;
    };
    let (marathon, stranger) = (&lan.marathon.api, &lan.strangers[0]);
    let file = write(&lan, &json!({"db": service(&lan.hosts[0], json!({"ports": ["80"]}))}));
    lan.cli(&format!("compose up --monitor 0s {file}")).await;
    is_open(stranger, host_port(&lan, "/shop/db").await).await;

    write(&lan, &json!({"db": service(&lan.hosts[0], json!({"expose": [80]}))}));
    lan.cli(&format!("compose up --monitor 0s {file}")).await;
    let private = host_port(&lan, "/shop/db").await;
    is_open(&lan.hosts[0], private).await;
    is_closed(stranger, private);

    // The next task that gets the port is public.
    deployed(marathon, &marathon.delete("/v2/apps/shop/db").await).await;
    let mut app = server("/next", lan.hosts[0].address, &json!({}));
    app["container"]["portMappings"][0]["hostPort"] = private.port().into();
    deploy(marathon, &app).await;
    is_open(stranger, private).await;
    lan.stop(&["overlayfs"]).await;
}
