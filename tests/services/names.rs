//! DNS, and the HTTP API of mesos-dns.

use std::net::SocketAddr;

use hickory_proto::op::ResponseCode;
use hickory_proto::rr::RecordType;
use meros_test_kit::until;
use serde_json::{Value, json};

use crate::clients::{DNS, resolve, resolves_to};
use crate::http::{list, text};
use crate::lan::{HUB, Host, Lan, Plan};
use crate::marathon::{deploy, deployed, running};
use crate::upstream;

fn hosts_of(tasks: &[Value]) -> Vec<String> {
    tasks.iter().map(|task| text(&task["host"]).to_owned()).collect()
}

fn http_get(host: &Host, path: &str) -> Value {
    let body = host.shell(&format!("busybox wget -Y off -qO- http://{}:8123{path}", DNS.0));
    serde_json::from_str(&body).expect("JSON")
}

#[tokio::test]
async fn every_agent_answers_for_tasks_of_all_hosts_and_follows_their_changes() {
    let Some(lan) = Lan::start(Plan { agents: 2, ..Plan::default() }).await else { return };
    let marathon = &lan.marathon.api;
    let missing = lan.hosts[0].run(|| resolve(DNS, "db.shop.marathon.mesos.", RecordType::A));
    assert_eq!(missing.unwrap().0, ResponseCode::NXDomain);
    let mut app = lan.app("/shop/db", 2, json!({}));
    app["constraints"] = json!([["hostname", "UNIQUE"]]);
    let tasks = deploy(marathon, &app).await;
    for host in &lan.hosts {
        for name in [
            "db.shop.marathon.mesos.",
            "DB-shop.marathon.slave.mesos.",
            "db.shop.marathon.meros.internal.",
            "slave.mesos.",
        ] {
            resolves_to(host, name, RecordType::A, &hosts_of(&tasks)).await;
        }
        for name in ["leader.mesos.", "master0.mesos.", "marathon.mesos."] {
            resolves_to(host, name, RecordType::A, &[HUB.to_string()]).await;
        }
    }

    let host = &lan.hosts[0];
    for (name, code) in [
        ("meros.internal.", ResponseCode::NoError),
        ("marathon.meros.internal.", ResponseCode::NoError),
        ("shop.marathon.meros.internal.", ResponseCode::NoError),
        ("_tcp.marathon.mesos.", ResponseCode::NoError),
        ("marathon.slave.mesos.", ResponseCode::NoError),
        ("blog.marathon.meros.internal.", ResponseCode::NXDomain),
    ] {
        until(&format!("{code} for {name}"), async || {
            match host.run(|| resolve(DNS, name, RecordType::A)) {
                Ok(answer) if answer == (code, Vec::new()) => Ok(()),
                other => Err(format!("{other:?}")),
            }
        })
        .await;
    }
    let services = http_get(host, "/v1/services/_http._db.shop._tcp.marathon.mesos");
    let mut targets = Vec::new();
    for task in &tasks {
        let found = list(&services).iter().find(|it| it["ip"] == task["host"]).expect("each task");
        assert_eq!(found["port"], task["ports"][0].to_string());
        resolves_to(
            host,
            text(&found["host"]),
            RecordType::A,
            &hosts_of(std::slice::from_ref(task)),
        )
        .await;
        targets.push(format!("0 1 {} {}", task["ports"][0], text(&found["host"])));
    }
    resolves_to(host, "_db.shop._udp.marathon.mesos.", RecordType::SRV, &targets).await;
    assert_eq!(http_get(host, "/v1/hosts/nothing.mesos"), json!([{"host": "", "ip": ""}]));
    assert_eq!(list(&http_get(host, "/v1/enumerate")["frameworks"][0]["tasks"]).len(), 2);
    assert_eq!(
        http_get(host, "/v1/axfr")["Records"]["SRVs"]["_leader._tcp.mesos."],
        json!(["leader.mesos.:5050"])
    );

    // mesos-dns doesn't look at health, but the name of a service does.
    lan.home.write("sick", text(&tasks[0]["id"]));
    resolves_to(host, "db.shop.marathon.meros.internal.", RecordType::A, &hosts_of(&tasks[1..]))
        .await;
    resolves_to(host, "db.shop.marathon.mesos.", RecordType::A, &hosts_of(&tasks)).await;
    lan.home.write("sick", "");
    deployed(marathon, &marathon.put("/v2/apps/shop/db", &json!({"instances": 1})).await).await;
    let left = running(marathon, "/shop/db", 1).await;
    resolves_to(host, "db.shop.marathon.mesos.", RecordType::A, &hosts_of(&left)).await;
    lan.stop(&[]).await;
}

#[tokio::test]
async fn other_names_are_forwarded_and_only_loopback_is_listened_on() {
    let Some(lan) = Lan::start(Plan { agents: 1, ..Plan::default() }).await else { return };
    let host = &lan.hosts[0];
    let ask = || host.run(|| resolve(DNS, "www.example.", RecordType::A)).unwrap();
    assert_eq!(ask().0, ResponseCode::ServFail, "no upstream server listens yet");
    upstream::start();
    assert_eq!(ask(), (ResponseCode::NoError, vec![HUB.to_string()]));
    assert!(resolve(SocketAddr::from((host.address, 53)), "leader.mesos.", RecordType::A).is_err());
    lan.stop(&[]).await;
}

#[tokio::test]
async fn lists_leave_out_the_tasks_that_acls_hide_while_agents_still_serve_them() {
    let acls = r#"--acls {"view_tasks":[{"principals":{"type":"ANY"},"users":{"type":"NONE"}}]}"#;
    let Some(lan) = Lan::start(Plan { agents: 1, master_flags: acls, ..Plan::default() }).await
    else {
        return;
    };
    let tasks = deploy(&lan.marathon.api, &lan.app("/web", 1, json!({"VIP_0": "web:80"}))).await;
    resolves_to(&lan.hosts[0], "web.marathon.mesos.", RecordType::A, &hosts_of(&tasks)).await;
    assert_eq!(
        http_get(&lan.hosts[0], "/v1/enumerate"),
        json!({"frameworks": [{"name": "marathon", "tasks": []}]})
    );
    let listed = lan.leader().await.get("/services").await;
    assert!(listed["services"] == json!([]) && !listed.to_string().contains("web"), "{listed}");
    lan.stop(&[]).await;
}
