//! The time from a request until a container on another host sees its effect, in a small and a large cluster.

use std::io;
use std::net::{Ipv4Addr, UdpSocket};
use std::time::{Duration, Instant};

use anyhow::ensure;
use meros_sdk::http::Method;
use serde_json::{Value, json};
use tokio::task::spawn_blocking;
use tokio::time::sleep;

use super::hosts::Node;
use super::lab::{Lab, Tunnel};
use super::{Flags, crowd};
use crate::cluster::Place;
use crate::report::{Figure, Must, Report, milliseconds};

const ROUNDS: u32 = 15;
const PROBE_INTERVAL: Duration = Duration::from_millis(1);
/// No answer for so long means that the way is closed.
const SILENCE: Duration = Duration::from_millis(500);
const PATIENCE: Duration = Duration::from_secs(120);

/// The milliseconds of each round.
struct Times {
    reachable: Vec<f64>,
    closed: Vec<f64>,
}

pub(super) async fn run(flags: &Flags, place: &Place, report: &mut Report) -> anyhow::Result<()> {
    let lab = Lab::start(place, Tunnel::Vxlan, 2).await?;
    let [client, _] = lab.pair().await?;
    let other = lab.run("other", 1, "back").await?;
    let few = measure(&lab, [&client, &other], 0).await?;
    let _crowd = crowd::with_rules(&lab, flags.addresses, flags.rules).await?;
    let many = measure(&lab, [&client, &other], ROUNDS).await?;
    for ([among_few, among_many, ratio], few, many) in [
        (
            ["reachable_among_few", "reachable_among_many", "reachable_ratio"],
            few.reachable,
            many.reachable,
        ),
        (["closed_among_few", "closed_among_many", "closed_ratio"], few.closed, many.closed),
    ] {
        report.add(milliseconds(among_few, few.clone(), 200.0));
        report.add(milliseconds(among_many, many.clone(), 200.0));
        let must = Must::RatioAtMost(1.5);
        report.add(Figure { name: ratio, unit: "ms", runs: many, limit: few, must });
    }
    report.note(
        "reachable: from the POST of an app, with its launch; closed: from the DELETE of a rule",
    );
    Ok(())
}

/// `other` is the last container that its host had before the `earlier` ones. Addresses are handed out in turn.
async fn measure(lab: &Lab, [client, other]: [&Node; 2], earlier: u32) -> anyhow::Result<Times> {
    let mut times = Times { reachable: Vec::new(), closed: Vec::new() };
    let in_ms = |from: Instant, to: Instant| to.saturating_duration_since(from).as_secs_f64() * 1e3;
    let rule =
        json!({"effect": "allow", "from": {"apps": ["/client"]}, "to": {"apps": ["/other"]}});
    let echo = other.namespace.enter(|| Ok(UdpSocket::bind((other.address, 0))?))?;
    let port = echo.local_addr()?.port();
    std::thread::spawn(move || {
        while echo.recv_from(&mut [0]).and_then(|(_, from)| echo.send_to(b".", from)).is_ok() {}
    });
    for round in earlier..earlier + ROUNDS {
        lab.put("network-rules/open", rule.clone()).await?;
        let probe = Probe::new(client, other.address, port)?;
        let probe = spawn_blocking(move || probe.first_answer().map(|_| probe)).await??;
        let last_answer = spawn_blocking(move || probe.last_answer());
        sleep(SILENCE).await;
        let began = Instant::now();
        lab.master.call(Method::DELETE, "/objects/network-rules/open", &Value::Null).await?;
        times.closed.push(in_ms(began, last_answer.await??));

        let probe = Probe::new(client, (other.address.to_bits() + 1 + round).into(), port)?;
        let first_answer = spawn_blocking(move || probe.first_answer());
        let (id, began) = (format!("new-{round}"), Instant::now());
        lab.marathon.call(Method::POST, "apps", &lab.app(&id, 1, "front")).await?;
        times.reachable.push(in_ms(began, first_answer.await??));
        lab.marathon.call(Method::DELETE, &format!("apps/{id}?force=true"), &Value::Null).await?;
        sleep(SILENCE).await;
    }
    Ok(times)
}

/// Sends datagrams. That the port is closed is an answer too, since the filter drops silently.
struct Probe(UdpSocket);

impl Probe {
    fn new(client: &Node, address: Ipv4Addr, port: u16) -> anyhow::Result<Self> {
        let socket = client.namespace.enter(|| Ok(UdpSocket::bind((client.address, 0))?))?;
        socket.connect((address, port))?;
        socket.set_nonblocking(true)?;
        Ok(Self(socket))
    }

    fn is_answered(&self) -> bool {
        let sent = self.0.send(b".");
        std::thread::sleep(PROBE_INTERVAL);
        let mut is_answered = false;
        while sent.is_ok() && self.0.recv(&mut [0]).map_or_else(|it| is_refusal(&it), |_| true) {
            is_answered = true;
        }
        is_answered || sent.is_err_and(|it| is_refusal(&it))
    }

    fn first_answer(&self) -> anyhow::Result<Instant> {
        let began = Instant::now();
        while !self.is_answered() {
            ensure!(began.elapsed() < PATIENCE, "{} doesn't answer", self.0.peer_addr()?);
        }
        Ok(Instant::now())
    }

    fn last_answer(&self) -> anyhow::Result<Instant> {
        let (began, mut last) = (Instant::now(), Instant::now());
        while last.elapsed() < SILENCE {
            ensure!(began.elapsed() < PATIENCE, "{} still answers", self.0.peer_addr()?);
            if self.is_answered() {
                last = Instant::now();
            }
        }
        Ok(last)
    }
}

fn is_refusal(error: &io::Error) -> bool {
    error.kind() == io::ErrorKind::ConnectionRefused
}
