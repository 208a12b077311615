//! New connections per second through nftables, the proxy and HAProxy.
//!
//! Client, balancer and backends share the machine, so the figure is per second of its CPU time.

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::path::Path;
use std::time::{Duration, Instant};

use serde_json::json;

use super::{RUN_TIME, RUNS, app, is_installed, queries};
use crate::cluster::Place;
use crate::deploy::Marathon;
use crate::machine;
use crate::report::{Figure, Must, Report};
use crate::role::Role;

/// Where the simulated tasks "listen".
pub(super) const BACKEND_PORTS: [u16; 2] = [31_000, 31_001];
const CLIENTS: usize = 16;
const HAPROXY: &str = "defaults\n mode tcp\n timeout connect 3s\n timeout client 30s\n timeout server 30s\n\
    listen web\n bind 127.0.0.1:7000\n server a 127.0.0.1:31000\n server b 127.0.0.1:31001\n";

/// For each run: connections per second, and per CPU second.
pub(super) type Rates = (Vec<f64>, Vec<f64>);

/// Each answers a byte and then waits for the client to close.
pub(super) fn start_backends() -> anyhow::Result<()> {
    for port in BACKEND_PORTS {
        let listener = TcpListener::bind(("127.0.0.1", port))?;
        for listener in (0..CLIENTS).map(|_| listener.try_clone()) {
            let listener = listener?;
            std::thread::spawn(move || {
                for mut stream in listener.incoming().flatten() {
                    let _ = stream
                        .read(&mut [0])
                        .and_then(|_| stream.write(b"!"))
                        .and_then(|_| stream.read(&mut [0]));
                }
            });
        }
    }
    Ok(())
}

pub(super) async fn of_haproxy(place: &Place) -> anyhow::Result<Rates> {
    if !is_installed("haproxy") {
        return Ok(Rates::default());
    }
    let folder = place.folder()?;
    let configuration = folder.path().join("haproxy.cfg");
    std::fs::write(&configuration, HAPROXY)?;
    let _haproxy =
        Role::start(Path::new("haproxy"), &["-q", "-f", &configuration.display().to_string()])?;
    rates(([127, 0, 0, 1], 7_000).into())
}

pub(super) async fn measure(
    marathon: &Marathon,
    haproxy: Rates,
    report: &mut Report,
) -> anyhow::Result<()> {
    let apps = BACKEND_PORTS.map(|port| {
        let mut app = app(&format!("web{port}"), port);
        app["portDefinitions"][0]["labels"] = json!({"VIP_0": "web:80", "MEROS_PUBLISH": "7001"});
        app
    });
    marathon.deploy("apps", &apps).await?;
    let virtual_address = SocketAddr::new(queries::until_resolved("web")?, 80);
    let (kernel, proxy) = (rates(virtual_address)?, rates(([127, 0, 0, 1], 7_001).into())?);
    for (name, runs, limit, must) in [
        ("connections", kernel.0, &haproxy.0, Must::Nothing),
        ("connections_per_cpu_second", kernel.1, &haproxy.1, Must::RatioAtLeast(1.0)),
        ("proxy_connections", proxy.0, &haproxy.0, Must::Nothing),
        ("proxy_connections_per_cpu_second", proxy.1, &haproxy.1, Must::Nothing),
    ] {
        report.add(Figure { name, unit: "1/s", runs, limit: limit.clone(), must });
    }
    report.note("the limit of connections is HAProxy in TCP mode");
    Ok(())
}

/// One request on a new connection. It ends with a reset, so that no port waits in TIME_WAIT.
pub(super) fn request(address: SocketAddr) -> std::io::Result<()> {
    let mut stream = TcpStream::connect(address)?;
    rustix::net::sockopt::set_socket_linger(&stream, Some(Duration::ZERO))?;
    stream.write_all(b"?")?;
    stream.read_exact(&mut [0])
}

pub(super) fn until_answered(address: SocketAddr) -> anyhow::Result<()> {
    let began = Instant::now();
    while let Err(error) = request(address) {
        anyhow::ensure!(began.elapsed().as_secs() < 30, "{address} doesn't answer: {error}");
        std::thread::sleep(Duration::from_millis(1));
    }
    Ok(())
}

fn rates(address: SocketAddr) -> anyhow::Result<Rates> {
    until_answered(address)?;
    let run = |_| {
        let (began, busy_before) = (Instant::now(), machine::busy_time()?);
        let client = move || {
            let requests =
                std::iter::from_fn(|| (began.elapsed() < RUN_TIME).then(|| request(address)));
            requests.collect::<std::io::Result<Vec<()>>>()
        };
        let mut count = 0.0;
        for client in Vec::from_iter((0..CLIENTS).map(|_| std::thread::spawn(client))) {
            count += client.join().expect("a client doesn't panic")?.len() as f64;
        }
        let busy = machine::busy_time()? - busy_before;
        Ok((count / began.elapsed().as_secs_f64(), count / busy.as_secs_f64()))
    };
    (0..RUNS).map(run).collect()
}
