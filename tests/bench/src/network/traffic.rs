//! Throughput and round trips of one TCP connection between containers on two hosts.
//!
//! Both hosts track each connection and judge each packet, and the links set up by hand do neither. In a profile of the
//! throughput over VXLAN, nftables takes 9 % of the time, the routing rules that make the network fail closed 5 %, and
//! tracking with NAT 3 %. Tracking and NAT alone slow the link set up by hand to about 0.8.
//!
//! Accepting established connections at the top of each chain, which bounds what any cache of verdicts can gain, raised the
//! ratios of VXLAN only from 0.68 to 0.69, and from 0.77 to 0.81. Fewer chains and untracked tunnel packets gave nothing.
//! Flowtables would skip the hooks themselves, but weren't tried: the kernel of these measurements lacks them.

use std::io::{self, Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::time::{Duration, Instant};

use serde_json::json;

use super::hosts::Node;
use super::lab::{Lab, Tunnel};
use super::{Flags, crowd, references};
use crate::cluster::Place;
use crate::report::{Figure, Must, Report};

const ROUNDS: usize = 15;
const BURST: Duration = Duration::from_millis(200);
const PATIENCE: Duration = Duration::from_secs(60);
const CHUNK_BYTES: usize = 256 << 10;

type Pair<'a> = [&'a Node; 2];

pub(super) async fn run(flags: &Flags, place: &Place, report: &mut Report) -> anyhow::Result<()> {
    let (near, folder) = (Must::RatioAtLeast(0.9), place.folder()?);
    if let Some(by_hand) = references::by_hand(Tunnel::WireGuard, folder.path())? {
        let lab = Lab::start(place, Tunnel::WireGuard, 2).await?;
        let (ours, names) = (lab.pair().await?, ["wireguard_throughput", "wireguard_round_trips"]);
        compare(names, [ours.each_ref(), by_hand.pair.each_ref()], near, report)?;
    } else {
        report.note("WireGuard is left out: it needs wg, of wireguard-tools");
    }

    let lab = Lab::start(place, Tunnel::Vxlan, 2).await?;
    let plain = lab.pair().await?;
    if let Some(by_hand) = references::by_hand(Tunnel::Vxlan, folder.path())? {
        let names = ["vxlan_throughput", "vxlan_round_trips"];
        compare(names, [plain.each_ref(), by_hand.pair.each_ref()], near, report)?;
    }

    let large = Lab::start(place, Tunnel::Vxlan, 2).await?;
    let ([client, server], other) = (large.pair().await?, large.run("other", 1, "back").await?);
    let crowd = crowd::with_rules(&large, flags.addresses, flags.rules).await?;
    // Hosts apply updates in order, so the connection that this rule allows shows that they have all.
    let rule =
        json!({"effect": "allow", "from": {"networks": ["front"]}, "to": {"networks": ["back"]}});
    large.put("network-rules/last", rule).await?;
    let names = ["by_a_rule_throughput", "by_a_rule_round_trips"];
    let as_fast = Must::RatioAtLeast(0.95);
    compare(names, [[&client, &other], plain.each_ref()], as_fast, report)?;
    let names = ["large_throughput", "large_round_trips"];
    compare(names, [[&client, &server], plain.each_ref()], as_fast, report)?;
    drop((crowd, large));

    match references::swarm() {
        Ok(swarm) => {
            let names = ["against_swarm_throughput", "against_swarm_round_trips"];
            let pairs = [plain.each_ref(), swarm.pair.each_ref()];
            compare(names, pairs, Must::RatioAtLeast(1.0), report)?;
        }
        Err(error) => report.note(format!("Swarm is left out: {error}")),
    }
    report.note("limits: the same tunnel set up by hand, without rules; a cluster of two containers; Swarm's overlay");
    Ok(())
}

/// The pairs take turns in short bursts, so that the machine's other work hits both alike.
fn compare(
    names: [&'static str; 2],
    pairs: [Pair<'_>; 2],
    must: Must,
    report: &mut Report,
) -> anyhow::Result<()> {
    let measures = [megabytes_a_second, round_trips_a_second];
    for ((name, unit), measure) in names.into_iter().zip(["MB/s", "1/s"]).zip(measures) {
        let mut rates = [Vec::new(), Vec::new()];
        for side in (0..ROUNDS).flat_map(|round| [round % 2, 1 - round % 2]) {
            let (client, server) = connect(pairs[side])?;
            rates[side].push(measure(client, server)?);
        }
        let [runs, limit] = rates;
        report.add(Figure { name, unit, runs, limit, must });
    }
    Ok(())
}

fn connect([client, server]: Pair<'_>) -> anyhow::Result<(TcpStream, TcpStream)> {
    let listener = server.namespace.enter(|| Ok(TcpListener::bind((server.address, 0))?))?;
    let address: SocketAddr = listener.local_addr()?;
    let near = client.namespace.enter(|| Ok(TcpStream::connect_timeout(&address, PATIENCE)?))?;
    let far = listener.accept()?.0;
    for stream in [&near, &far] {
        stream.set_nodelay(true)?;
        stream.set_read_timeout(Some(PATIENCE))?;
    }
    Ok((near, far))
}

fn megabytes_a_second(mut client: TcpStream, mut server: TcpStream) -> io::Result<f64> {
    let began = Instant::now();
    let sending = std::thread::spawn(move || {
        let chunk = vec![0; CHUNK_BYTES];
        while began.elapsed() < BURST {
            client.write_all(&chunk)?;
        }
        io::Result::Ok(())
    });
    let (mut chunk, mut bytes) = (vec![0; CHUNK_BYTES], 0);
    while let count @ 1.. = server.read(&mut chunk)? {
        bytes += count;
    }
    let rate = bytes as f64 / 1e6 / began.elapsed().as_secs_f64();
    sending.join().map_err(|_| io::Error::other("a panic"))?.map(|()| rate)
}

fn round_trips_a_second(mut client: TcpStream, mut server: TcpStream) -> io::Result<f64> {
    std::thread::spawn(move || {
        while server.read_exact(&mut [0]).and_then(|()| server.write_all(b".")).is_ok() {}
    });
    let (began, mut count) = (Instant::now(), 0);
    while began.elapsed() < BURST {
        client.write_all(b".")?;
        client.read_exact(&mut [0])?;
        count += 1;
    }
    Ok(f64::from(count) / began.elapsed().as_secs_f64())
}
