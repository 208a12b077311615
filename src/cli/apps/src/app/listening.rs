//! Warns of a new app's ports on which nothing listens, the result of naming the wrong port in `--publish`.

use std::io::ErrorKind;
use std::time::Duration;

use meros_cli_shared::client::api::Api;
use meros_draft::json::{items, text};
use meros_proto::labels::ROUTES;
use serde_json::Value;
use tokio::net::TcpStream;
use tokio::task::JoinSet;
use tokio::time::timeout;

/// A port that is silent for this long may be behind a firewall, and isn't reported.
const CONNECT_LIMIT: Duration = Duration::from_secs(1);
/// A proxy in front of the container accepts each connection, and closes it within this time.
const CLOSE_LIMIT: Duration = Duration::from_millis(200);
/// Of a range of ports, the first ones are enough.
const PORTS_MAX: usize = 8;

/// Connects to the TCP ports of one running task of the app `id`.
pub(super) async fn warn_of_closed_ports(marathon: &Api, id: &str) {
    let answer: Value = marathon.get(&super::path(id)).await.unwrap_or_default();
    let app = &answer["app"];
    let Some(task) = items(&app["tasks"]).find(|task| task["state"] == "TASK_RUNNING") else {
        return;
    };
    let host = text(&task["host"]);
    // The agent's loopback address means nothing on another machine.
    if is_loopback(host) && !is_loopback(host_of(&marathon.address())) {
        return;
    }
    let mappings = items(&app["container"]["portMappings"]).filter(|it| !it["hostPort"].is_null());
    let ports = mappings.chain(items(&app["portDefinitions"])).zip(items(&task["ports"]));
    let mut probes = JoinSet::new();
    for (port, outer) in ports.filter(|(it, _)| text(&it["protocol"]) == "tcp").take(PORTS_MAX) {
        let Some(outer) = outer.as_u64().and_then(|it| u16::try_from(it).ok()) else { continue };
        let mapped = port["containerPort"].as_u64().filter(|it| *it != 0);
        let host = host.to_owned();
        probes.spawn(async move { is_closed(&host, outer).await.then_some((mapped, outer)) });
    }
    let mut closed = Vec::from_iter(probes.join_all().await.into_iter().flatten());
    closed.sort_unstable();
    for (mapped, outer) in closed {
        let remedy = match mapped {
            Some(_) if app["labels"][ROUTES].is_string() => {
                "name the port that the image listens on: --domain NAME:PORT"
            }
            Some(_) => "name the port that the image listens on: --publish PUBLISHED:PORT",
            None => "make its program listen on that port",
        };
        let port = mapped.unwrap_or(outer.into());
        errln!("warning: nothing listens on port {port} of {id} yet");
        errln!("  hint: unless the app is still starting, {remedy}");
    }
}

async fn is_closed(host: &str, port: u16) -> bool {
    match timeout(CONNECT_LIMIT, TcpStream::connect((host, port))).await {
        Ok(Ok(stream)) => {
            matches!(timeout(CLOSE_LIMIT, stream.peek(&mut [0])).await, Ok(Ok(0) | Err(_)))
        }
        Ok(Err(error)) => error.kind() == ErrorKind::ConnectionRefused,
        Err(_) => false,
    }
}

/// The host of `[SCHEME://]HOST:PORT`.
fn host_of(address: &str) -> &str {
    let address = address.split_once("://").map_or(address, |(_, rest)| rest);
    address.rsplit_once(':').map_or(address, |(host, _)| host).trim_matches(['[', ']'])
}

fn is_loopback(host: &str) -> bool {
    host == "localhost" || host.parse().is_ok_and(|ip: std::net::IpAddr| ip.is_loopback())
}
