//! Finds an app's ports on which nothing listens: it is still starting, or `--publish` names the wrong port.

use std::io::ErrorKind;
use std::time::Duration;

use futures_util::future::join_all;
use meros_api::workload::App;
use meros_cli_shared::client::addresses::Cluster;
use meros_cli_shared::client::api::Api;
use meros_cli_shared::cluster::marathon;
use meros_cli_shared::failure::Failure;
use meros_cli_shared::output::print::with_progress;
use meros_proto::labels::ROUTES;
use tokio::net::TcpStream;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};

/// A port that is silent for this long may be behind a firewall, and isn't reported.
const CONNECT_LIMIT: Duration = Duration::from_secs(1);
/// A proxy in front of the container accepts each connection, and closes it within this time.
const CLOSE_LIMIT: Duration = Duration::from_millis(200);
/// Of a range of ports, the first ones are enough.
const PORTS_MAX: usize = 8;
/// How long the apps of one deployment may take to listen, and the time between two attempts to connect.
const START_LIMIT: Duration = Duration::from_secs(30);
const START_PAUSE: Duration = Duration::from_millis(250);
/// Marathon learns within this time that the container of an unreachable port has ended. After it, a firewall is the cause.
const UNREACHABLE_LIMIT: Duration = Duration::from_secs(5);

/// What connections to the TCP ports of one running task have shown.
#[derive(Default)]
struct Probe {
    /// The port in the container, if it is another, and that of the host.
    closed: Vec<(Option<u16>, u16)>,
    is_any_open: bool,
    is_any_unreachable: bool,
}

impl Probe {
    /// How long the app is watched for a port that opens, or a task that fails.
    fn patience(&self, is_down: bool) -> Duration {
        match self {
            Self { is_any_open: true, .. } => Duration::ZERO,
            _ if is_down || !self.closed.is_empty() => START_LIMIT,
            Self { is_any_unreachable: true, .. } => UNREACHABLE_LIMIT,
            _ => Duration::ZERO,
        }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Port {
    Open,
    Closed,
    /// Behind a firewall, or its container is just being removed.
    Unreachable,
}

/// Waits until each app without a health check listens on one of its ports, since only then does its address answer.
///
/// # Errors
/// A task has failed meanwhile. Its last output was printed.
pub async fn await_start(cluster: &Cluster, ids: &[String]) -> Result<(), Failure> {
    let all = join_all(ids.iter().map(|id| await_listening(cluster, id)));
    with_progress("waiting for the ports", all).await.into_iter().collect()
}

/// Nothing tells of a port that opens, so this connects again and again.
async fn await_listening(cluster: &Cluster, id: &str) -> Result<(), Failure> {
    let marathon = Api::marathon(&cluster.marathon);
    let mut app = read(&marathon, id).await;
    // On a slow machine the first task may have failed already.
    let is_down = *app.instances != 0
        && *app.tasks_running == 0
        && app.last_task_failure.version == app.version;
    let earlier_failure = app.last_task_failure.task_id.given().filter(|_| !is_down).cloned();
    if !app.health_checks.is_empty() {
        return Ok(());
    }
    let (began, mut found) = (Instant::now(), probe(&marathon, &app).await);
    let mut patience = found.patience(is_down);
    while !found.is_any_open && began.elapsed() < patience {
        sleep(START_PAUSE).await;
        app = read(&marathon, id).await;
        let failure = &app.last_task_failure;
        if failure.task_id.is_given() && failure.task_id.given() != earlier_failure.as_ref() {
            super::why::quote_failed(cluster, &[id.to_owned()], &app.version).await;
            let cause = &failure.message;
            return Err(Failure::new(format!("{id} has failed before it listened: {cause}"))
                .hint(format!("`meros logs {id}` has all its output")));
        }
        found = probe(&marathon, &app).await;
        patience = patience.max(found.patience(is_down));
    }
    if !found.is_any_open {
        warn(id, &app, &found);
    }
    Ok(())
}

pub(super) async fn warn_of_closed_ports(marathon: &Api, id: &str) {
    let app = read(marathon, id).await;
    warn(id, &app, &probe(marathon, &app).await);
}

async fn read(marathon: &Api, id: &str) -> App {
    marathon::app(marathon, id).await.unwrap_or_default()
}

async fn probe(marathon: &Api, app: &App) -> Probe {
    let Some(task) = app.tasks.iter().find(|task| task.is_running()) else {
        return Probe::default();
    };
    let host = task.host.as_str();
    // The agent's loopback address means nothing on another machine.
    if is_loopback(host) && !is_loopback(host_of(&marathon.address())) {
        return Probe::default();
    }
    let mappings = app.container.port_mappings.iter().filter(|it| it.host_port.is_given());
    let ports = mappings.chain(app.port_definitions.iter()).zip(task.ports.iter().copied());
    let mut probes = JoinSet::new();
    for (port, outer) in ports.filter(|(it, _)| *it.protocol == "tcp").take(PORTS_MAX) {
        let mapped = Some(*port.container_port).filter(|it| *it != 0);
        let host = host.to_owned();
        probes.spawn(async move { (try_port(&host, outer).await, (mapped, outer)) });
    }
    let results = probes.join_all().await;
    let is_any_open = results.iter().any(|it| it.0 == Port::Open);
    let mut closed =
        Vec::from_iter(results.iter().filter(|it| it.0 == Port::Closed).map(|it| it.1));
    closed.sort_unstable();
    let is_any_unreachable = results.iter().any(|it| it.0 == Port::Unreachable);
    Probe { closed, is_any_open, is_any_unreachable }
}

fn warn(id: &str, app: &App, probe: &Probe) {
    for &(mapped, outer) in &probe.closed {
        let remedy = match mapped {
            Some(_) if app.labels.contains_key(ROUTES) => {
                "name the port that the image listens on: --domain NAME:PORT"
            }
            Some(_) => "name the port that the image listens on: --publish PUBLISHED:PORT",
            None => "make its program listen on that port",
        };
        let port = mapped.unwrap_or(outer);
        errln!("warning: nothing listens on port {port} of {id} yet");
        errln!("  hint: unless the app is still starting, {remedy}");
    }
}

async fn try_port(host: &str, port: u16) -> Port {
    match timeout(CONNECT_LIMIT, TcpStream::connect((host, port))).await {
        Ok(Ok(stream)) => match timeout(CLOSE_LIMIT, stream.peek(&mut [0])).await {
            Ok(Ok(0) | Err(_)) => Port::Closed,
            _ => Port::Open,
        },
        Ok(Err(error)) if error.kind() == ErrorKind::ConnectionRefused => Port::Closed,
        _ => Port::Unreachable,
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

#[cfg(test)]
mod tests {
    use tokio::net::TcpSocket;

    use super::*;

    #[test]
    fn a_task_whose_port_is_unreachable_is_watched_until_its_end_would_be_known() {
        for (is_any_open, is_any_unreachable, closed, is_down, seconds) in [
            (false, true, vec![], false, 5),
            (false, true, vec![(None, 80)], false, 30),
            (false, false, vec![], true, 30),
            (true, true, vec![(None, 80)], false, 0),
            (false, false, vec![], false, 0),
        ] {
            let probe = Probe { closed, is_any_open, is_any_unreachable };
            assert_eq!(probe.patience(is_down).as_secs(), seconds);
        }
    }

    #[tokio::test]
    async fn a_port_that_drops_packets_is_not_open() {
        let socket = TcpSocket::new_v4().unwrap();
        socket.bind(([127, 0, 0, 1], 0).into()).unwrap();
        let port = socket.local_addr().unwrap().port();
        assert_eq!(try_port("127.0.0.1", port).await, Port::Closed);
        // One connection fills the queue. The kernel drops the packets of the next.
        let _listener = socket.listen(0).unwrap();
        assert_eq!(try_port("127.0.0.1", port).await, Port::Open);
        assert_eq!(try_port("127.0.0.1", port).await, Port::Unreachable);
    }
}
