//! Autoscaling by a stand-in for Prometheus, and by the CPU time of real tasks.

use std::net::SocketAddr;

use meros_sdk::http::Method;
use serde_json::json;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpListener;
use tokio::sync::watch;

use crate::app_routes::{comes_to_say, route_has, says};
use crate::cluster::{Dev, Roles, registered};
use crate::home::Home;
use crate::http::list;
use crate::marathon::{deploy, running, sleeper};

const QUERY: &str = r#"sum(jobs{queue="a&b"})"#;

/// Answers [`QUERY`] with a series for each of the values that were sent last.
async fn prometheus() -> (SocketAddr, watch::Sender<Vec<&'static str>>) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let (address, (sender, values)) = (listener.local_addr().unwrap(), watch::channel(vec!["1"]));
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            let (mut stream, mut head) = (BufReader::new(stream), String::new());
            while let Ok(3..) = stream.read_line(&mut head).await {}
            let is_known = head.starts_with(
                "GET /p/api/v1/query?key=1&query=sum%28jobs%7Bqueue%3D%22a%26b%22%7D%29 ",
            );
            let series = Vec::from_iter(
                values.borrow().iter().map(|it| json!({"metric": {}, "value": [1.5, it]})),
            );
            let (status, body) = match is_known {
                true => (
                    200,
                    json!({"status": "success", "data": {"resultType": "vector", "result": series}}),
                ),
                false => (400, json!({"status": "error", "error": "parse error"})),
            };
            _ = stream
                .write_all(
                    format!("HTTP/1.1 {status} -\r\nconnection: close\r\n\r\n{body}").as_bytes(),
                )
                .await;
        }
    });
    (address, sender)
}

#[tokio::test]
async fn a_query_sets_the_number_and_definitions_leave_it_alone() {
    let (address, values) = prometheus().await;
    let url = format!("http://{address}/p/?key=1");
    let dev =
        Dev::start(&["--agents", "1", "--prometheus-url", &url, "--prometheus-interval", "100"])
            .await;
    dev.is_whole().await;
    let mut app = sleeper("/work", 1);
    app["autoscale"] = json!({
        "max": 5, "prometheus": {"query": QUERY, "targetPerInstance": 10},
        "scaleDown": {"stabilizationWindowSeconds": 0},
    });
    deploy(&dev.marathon, &app).await;
    values.send_replace(vec!["25"]);
    running(&dev.marathon, "/work", 3).await;
    let numbers = "result is 25 (target 10 for each instance), which needs 3";
    for command in ["meros why work", "meros app show work"] {
        says(&dev, command, 0, &["1 to 5 instances", "from 1 to 3", numbers]).await;
    }
    let page = dev.marathon.send(Method::GET, "/ui/app?id=/work", "").await.text;
    assert!(page.contains(numbers), "{page}");

    for (series, why) in
        [(vec![], "no series"), (vec!["1", "1"], "2 series"), (vec!["NaN"], "no number")]
    {
        values.send_replace(series);
        comes_to_say(&dev, "meros why work", why).await;
    }
    dev.home.write("work.json", &app);
    says(&dev, "meros apply -f work.json --monitor 0s", 0, &["no differences"]).await;
    dev.marathon.put("/v2/groups", &json!({"id": "/", "apps": [app]})).await.expect(200);
    says(&dev, "meros app scale work=4", 1, &["is autoscaled"]).await;
    assert_eq!(list(&dev.marathon.get("/v2/apps/work/versions").await["versions"]).len(), 1);
    says(
        &dev,
        "meros app update work -e A=1 --monitor 0s; meros app rollback work --yes --monitor 0s",
        0,
        &[],
    )
    .await;
    assert_eq!(dev.marathon.get("/v2/apps/work").await["app"]["instances"], 3);

    values.send_replace(vec!["0"]);
    running(&dev.marathon, "/work", 1).await;
    says(&dev, "meros app update work --autoscale-query 'sum(' --monitor 0s", 0, &[]).await;
    comes_to_say(&dev, "meros why work", "Prometheus answers: parse error").await;
    says(&dev, "meros app update work --autoscale off --replicas 2 --monitor 0s", 0, &[]).await;
    running(&dev.marathon, "/work", 2).await;
    dev.stop().await;
}

#[tokio::test]
async fn an_idle_app_stays_so_when_it_is_sent_back_and_can_be_suspended() {
    let dev = Dev::start(&["--agents", "1"]).await;
    dev.is_whole().await;
    let run =
        "meros app run --name a --cmd 'exec meros serve' --label MEROS_KILL_DELAY=0s --detach";
    for (wrong, code, why) in [
        ("--autoscale 0:3", 1, "needs a domain"),
        ("--autoscale 3:1", 2, "at least MIN"),
        ("--autoscale 1:3 --mode global", 1, "each agent"),
        ("--autoscale 1:3 --ordered", 1, "by hand"),
        ("--autoscale-cpu 50", 1, "isn't autoscaled"),
        ("--autoscale 1:3 --autoscale-query up", 1, "--autoscale-query-target"),
        ("--autoscale 1:3 --autoscale-query up --autoscale-query-target 1", 1, "--prometheus-url"),
    ] {
        says(&dev, &format!("{run} {wrong}"), code, &[why]).await;
    }
    says(&dev, &format!("{run} --domain a.test --autoscale 0:3 --replicas 0"), 0, &[]).await;
    route_has(&dev, "/a", "/backends/0/startsOnDemand", json!(true)).await;
    let send_back = "meros app export a >a.json; meros apply -f a.json --detach; meros app ls";
    says(&dev, send_back, 0, &["idle"]).await;
    says(&dev, &format!("meros app suspend a; {send_back}"), 0, &["suspended"]).await;
    route_has(&dev, "/a", "/backends/0/startsOnDemand", json!(null)).await;
    says(&dev, "meros app resume a --detach", 0, &[]).await;
    running(&dev.marathon, "/a", 1).await;
    dev.stop().await;
}

#[tokio::test]
async fn the_number_follows_the_cpu_time_of_real_tasks() {
    let mut roles = Roles::with_master(Home::new(), &["--usage-interval", "1secs"]).await;
    roles.agents = vec![roles.agent(1, &[]).await];
    registered(&roles.master.api, 1).await;
    let (marathon, busy) = (roles.marathon().await, roles.home.write("busy", ""));
    let mut app = sleeper("/busy", 1);
    app["cmd"] = json!(format!("while test -e {busy}; do :; done; exec sleep 1000"));
    // So low that a task gets more on a busy machine too.
    app["autoscale"] =
        json!({"max": 2, "cpuPercent": 5, "scaleDown": {"stabilizationWindowSeconds": 1}});
    marathon.api.post("/v2/apps", &app).await.expect(201);
    running(&marathon.api, "/busy", 2).await;
    std::fs::remove_file(busy).unwrap();
    running(&marathon.api, "/busy", 1).await;
    marathon.stop().await;
    roles.stop().await;
}
