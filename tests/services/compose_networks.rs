//! Compose projects and `app run` in a cluster with a pool.

use std::path::Path;

use meros_test_kit::until;
use serde_json::{Value, json};

use crate::containers::prints;
use crate::lan::{Lan, Plan};
use crate::members::{self, member};

/// Writes the project `name`, and returns the beginning of a command for it.
fn project(lan: &Lan, name: &str, services: Value, networks: Value) -> String {
    let file = json!({"name": name, "services": services, "networks": networks});
    format!("compose -f {}", lan.home.write(&format!("{name}.yaml"), file.to_string()))
}

/// Runs a command that has to succeed, and returns its output.
async fn succeeds(lan: &Lan, arguments: &str) -> String {
    let output = lan.cli(&format!("{arguments} 2>&1 && echo done")).await;
    assert!(output.ends_with("done"), "{arguments}: {output}");
    output
}

#[tokio::test]
async fn services_without_declared_ports_reach_only_those_of_their_networks() {
    let Some(images) = std::env::var_os("MEROS_TEST_IMAGES").filter(|_| members::has_tools())
    else {
        return eprintln!("skipped: needs MEROS_TEST_IMAGES and WireGuard");
    };
    let plan = Plan {
        agents: 3,
        agent_flags: "--cluster-network --container-networks blue=10.4.1.0/24",
        ..Plan::default()
    };
    let Some(lan) = Lan::start(plan).await else { return };
    for file in ["redis.tar", "postgres.tar"] {
        std::os::unix::fs::symlink(Path::new(&images).join(file), lan.home.join(file)).unwrap();
    }
    let service = |image: &str, command: Value, host: usize, networks: &[&str]| {
        let place = format!("node.hostname=={}", lan.hosts[host].address);
        json!({
            "image": image, "command": command, "networks": networks, "stop_grace_period": "1s",
            "environment": {"POSTGRES_HOST_AUTH_METHOD": "trust"},
            "deploy": {"placement": {"constraints": [place]}},
        })
    };
    let serve = json!(["sh", "-c", "echo hello > /tmp/index.html; exec httpd -f -h /tmp"]);

    let old = json!({"web": service("busybox", serve.clone(), 0, &[])});
    let old = project(&lan, "old", old, json!({}));
    succeeds(&lan, &format!("{old} up")).await;
    let before = lan.marathon.api.get("/v2/apps/old/web").await;
    succeeds(&lan, "network pool add main 10.200.0.0/16").await;
    succeeds(&lan, &format!("{old} up")).await;
    let after = lan.marathon.api.get("/v2/apps/old/web").await;
    assert_eq!(after["app"]["version"], before["app"]["version"], "it stays on the bridge");

    let mut services = json!({
        "front": service("busybox", serve, 0, &["public"]),
        "worker": service("postgres", json!(["sleep", "1000"]), 1, &["public", "data"]),
        "redis": service("redis", Value::Null, 2, &["public"]),
        "db": service("postgres", Value::Null, 2, &["data"]),
    });
    services["front"]["ports"] = json!(["8000:80"]);
    let shop = project(&lan, "shop", services, json!({"public": null, "data": {"internal": true}}));
    succeeds(&lan, &format!("{shop} up")).await;
    let db = member(&lan, "/shop/db").await["address"].as_str().unwrap().to_owned();
    let ping = "echo PING | nc -w 3 redis 6379";
    let open = format!("nc -w 2 {db} 5432 -e true 2>/dev/null && echo open || echo closed");
    let query = "psql -h tasks.db -U postgres -Atc \"select 6 * 7\"";
    prints(&lan, "/shop/worker", &format!("{ping}; {query}; {open}"), "+PONG 42 open").await;
    prints(&lan, "/shop/front", ping, "+PONG").await;
    let output = lan.cli(&format!("exec /shop/front -- sh -c '{open}'")).await;
    assert_eq!(output, "closed");
    let published =
        format!("timeout 3 busybox wget -Y off -qO- http://{}:8000/ || true", lan.hosts[1].address);
    until("the published port", async || match crate::lan::shell(&published) {
        page if page == "hello" => Ok(()),
        page => Err(page),
    })
    .await;

    let refusal = lan.cli("app run --name tool --network shop_dat busybox sleep 1000").await;
    assert!(refusal.contains("`meros network create shop_dat` creates it"), "{refusal}");
    succeeds(&lan, "app run --name local --network blue --replicas 0 busybox").await;
    succeeds(&lan, "app run --name tool --stop-grace-period 1s busybox sleep 1000").await;
    assert_eq!(member(&lan, "/tool").await["networks"], json!(["default/default"]));
    let tool = member(&lan, "/tool").await;
    let address = tool["address"].as_str().unwrap();
    let shown = lan.cli("app show tool").await;
    assert!(shown.contains("networks default") && shown.contains(address), "{shown}");
    let listed = lan.cli("tasks tool").await;
    assert!(listed.contains("AGE ADDRESS") && listed.ends_with(address), "{listed}");
    let on_bridge = lan.cli("app show local").await;
    assert!(on_bridge.contains("/local") && !on_bridge.contains("networks"), "{on_bridge}");

    let networks = async || lan.leader().await.get("/objects/networks").await;
    assert_eq!(networks().await[0]["spec"], json!({"internal": true}));
    succeeds(&lan, &format!("{shop} down")).await;
    // On a slow host the containers' addresses may outlast the command's wait.
    until("the removal of its networks", async || match networks().await {
        all if all == json!([]) => Ok(()),
        _ => Err(lan.cli(&format!("{shop} down")).await),
    })
    .await;
    members::stop(lan, &[]).await;
}
