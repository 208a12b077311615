//! An instance gets its signal only after the gateway's requests for it have ended.

use std::path::Path;
use std::time::Duration;

use meros_test_kit::{until, within_patience};
use rustix::process::Signal;
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::time::sleep;

use super::site::{HTTP, Site, loopback_address};
use crate::app_routes::says;
use crate::cluster::Dev;
use crate::home::Home;
use crate::http::text;
use crate::marathon::{deploy, tasks};
use crate::masters::{CHANGING, leader};

/// Echoes a POST once its body is complete. It exits at once on SIGTERM.
const ECHO: &str = r#"
import os, pathlib, sys
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

class Echo(BaseHTTPRequestHandler):
    def do_POST(self):
        pathlib.Path(sys.argv[1], self.path[1:]).write_text(os.environ["MESOS_TASK_ID"])
        body = self.rfile.read(int(self.headers["Content-Length"]))
        self.send_response(200)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

ThreadingHTTPServer(("", int(os.environ["PORT0"])), Echo).serve_forever()
"#;

/// Far more than an instance without the wait would live: it has no delay.
const HOLD: Duration = Duration::from_millis(1_500);

#[tokio::test]
async fn a_long_post_gets_its_answer_during_an_update_a_drain_and_a_scale_down() {
    let dev = Dev::start(&["--agents", "2"]).await;
    dev.is_whole().await;
    deploy(&dev.marathon, &echo(&dev.home)).await;
    let gateway = until("the gateway's port is open", async || {
        let all = dev.master.get("/gateways").await;
        let address =
            all["gateways"][0]["http_address"].as_str().and_then(|it| it.rsplit_once(':'));
        address.map(|(_, port)| format!("127.0.0.1:{port}")).ok_or_else(|| all.to_string())
    })
    .await;

    for (name, command) in [
        ("update", "app update echo -e A=1 --detach"),
        ("drain", "agent drain AGENT --no-wait"),
        ("scale", "app scale echo 0 --detach"),
    ] {
        let (request, id) = begin_post(&gateway, name, dev.home.path()).await;
        let task =
            async || tasks(&dev.marathon, "/echo").await.into_iter().find(|it| it["id"] == *id);
        let agent = task().await.expect("it runs")["slaveId"].take();
        says(&dev, &format!("meros {}", command.replace("AGENT", text(&agent))), 0, &[]).await;
        until("the instance is being stopped", async || match task().await {
            Some(task) if task["state"] != "TASK_KILLING" => Err(task),
            _ => Ok(()),
        })
        .await;
        sleep(HOLD).await;

        finish_post(request, name).await;
        // Long before its limit.
        until("the instance has ended", async || task().await.map_or(Ok(()), Err)).await;
        until("the deployment has ended", async || {
            let running = dev.marathon.get("/v2/deployments").await;
            if running == json!([]) { Ok(()) } else { Err(running) }
        })
        .await;
    }
    dev.stop().await;
}

#[tokio::test]
async fn the_wait_for_a_request_outlasts_the_leading_master() {
    let mut site = Site::with_three_masters().await;
    let gateway = site.gateway(loopback_address()).await;
    let file = site.home.write("echo.json", echo(&site.home));
    site.admin(&format!("apply -f {file} --monitor 0s")).await;
    site.answers(&gateway, "http://echo.test", "501").await;
    let address = format!("{}:{HTTP}", gateway.ip);
    let (request, _) = begin_post(&address, "failover", site.home.path()).await;
    site.admin("app scale echo 0 --detach").await;
    site.says("task ls --json", "TASK_KILLING").await;

    let leads = leader(&site.masters).await;
    site.masters.remove(leads).process.signal(Signal::KILL);
    site.says("gateway ls --json", "\"current\": true").await;
    // Beyond the time that a new leader gives gateways to connect.
    sleep(Duration::from_secs(5) + HOLD).await;
    finish_post(request, "failover").await;
    site.says("deployments", "no deployments").await;
    site.stop(&[CHANGING, &["silent"]].concat()).await;
}

fn echo(home: &Home) -> Value {
    let program = home.write("echo.py", ECHO);
    json!({
        "id": "/echo", "cpus": 0.1, "mem": 64, "portDefinitions": [{"port": 0}],
        "cmd": format!("exec python3 {program} {}", home.path().display()),
        "labels": {"MEROS_KILL_DELAY": "0s", "MEROS_KILL_DELAY_MAX": "10m"},
        "routes": [{"domains": ["echo.test"]}],
    })
}

async fn finish_post(mut request: TcpStream, name: &str) {
    request.write_all(b"half").await.expect("the connection is open");
    let mut answer = String::new();
    within_patience("the answer", request.read_to_string(&mut answer)).await.expect("text");
    assert!(answer.starts_with("HTTP/1.1 200") && answer.ends_with("halfhalf"), "{name}: {answer}");
}

/// Sends half of a request. Returns once an instance has it, with the id of that task.
async fn begin_post(gateway: &str, name: &str, folder: &Path) -> (TcpStream, String) {
    let head = format!(
        "POST /{name} HTTP/1.1\r\nHost: echo.test\r\nConnection: close\r\nContent-Length: 8\r\n\r\nhalf"
    );
    until("an instance has the request", async || {
        let mut request = TcpStream::connect(gateway).await.expect("the gateway listens");
        request.write_all(head.as_bytes()).await.expect("the connection is open");
        let has_arrived = until("it has arrived, or is refused", async || {
            let id = std::fs::read_to_string(folder.join(name)).unwrap_or_default();
            match request.try_read(&mut [0]) {
                Ok(_) => Ok(None),
                Err(_) if !id.is_empty() => Ok(Some(id)),
                Err(error) => Err(error),
            }
        });
        let id = has_arrived.await;
        id.map(|id| (request, id)).ok_or("the gateway has no instance yet")
    })
    .await
}
