//! DNS queries per second, of the agent and of unbound with the same names as local data.

use std::net::{IpAddr, SocketAddr, UdpSocket};
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::ensure;
use hickory_proto::op::{Message, Query};
use hickory_proto::rr::{Name, RecordType};

use super::{RUN_TIME, RUNS, is_installed};
use crate::cluster::Place;
use crate::report::{Figure, Must, Report};
use crate::role::Role;

const AGENT: &str = "127.0.0.153:53";
const UNBOUND: &str = "127.0.0.154:53";
const IN_FLIGHT: usize = 64;

pub(super) async fn measure(
    place: &Place,
    agent: &Role,
    count: usize,
    report: &mut Report,
) -> anyhow::Result<()> {
    let names = Vec::from_iter((0..count).map(|n| format!("many{n}.many.marathon.mesos.")));
    let queries = names.iter().map(|name| query(name)).collect::<anyhow::Result<Vec<_>>>()?;
    let folder = place.folder()?;
    let unbound =
        is_installed("unbound").then(|| start_unbound(folder.path(), &names)).transpose()?;

    let began = Instant::now();
    for query in &queries {
        resolve(AGENT.parse()?, query)?;
    }
    report.add(Figure::alone(
        "first_lookup_of_a_name",
        "ms",
        vec![began.elapsed().as_secs_f64() * 1e3 / count as f64],
    ));
    let (mut own, mut peer) = ((Vec::new(), Vec::new()), (Vec::new(), Vec::new()));
    for _ in 0..RUNS {
        own.extend([rates(AGENT.parse()?, agent, &queries)?]);
        peer.extend(unbound.as_ref().map(|it| rates(UNBOUND.parse()?, it, &queries)).transpose()?);
    }
    report.add(Figure {
        name: "queries",
        unit: "1/s",
        runs: own.0,
        limit: peer.0,
        must: Must::Nothing,
    });
    let must = Must::RatioAtLeast(1.0);
    report.add(Figure {
        name: "queries_per_cpu_second",
        unit: "1/s",
        runs: own.1,
        limit: peer.1,
        must,
    });
    report.note("the limit of queries is unbound with one thread; CPU time is the server's");
    Ok(())
}

/// The virtual address of a name, as soon as it has one.
pub(super) fn until_resolved(name: &str) -> anyhow::Result<IpAddr> {
    resolve(AGENT.parse()?, &query(&format!("{name}.marathon.l4lb.thisdcos.directory."))?)
}

fn resolve(server: SocketAddr, query: &[u8]) -> anyhow::Result<IpAddr> {
    let (socket, began, mut response) = (client(server)?, Instant::now(), [0; 512]);
    loop {
        if let Ok(length) = socket.send(query).and_then(|_| socket.recv(&mut response))
            && let Some(address) = Message::from_vec(&response[..length])?
                .answers
                .first()
                .and_then(|it| it.data.ip_addr())
        {
            return Ok(address);
        }
        ensure!(began.elapsed().as_secs() < 30, "{server} has no address for a name");
        std::thread::sleep(Duration::from_millis(1));
    }
}

/// Answers per second, and per second of the server's CPU time.
fn rates(address: SocketAddr, server: &Role, queries: &[Vec<u8>]) -> anyhow::Result<(f64, f64)> {
    resolve(address, &queries[0])?;
    let (socket, mut response, mut count) = (client(address)?, [0; 512], 0.0);
    let (began, used_before) = (Instant::now(), server.cpu_time()?);
    for (sent, query) in
        queries.iter().cycle().enumerate().take_while(|_| began.elapsed() < RUN_TIME)
    {
        socket.send(query)?;
        if sent >= IN_FLIGHT {
            socket.recv(&mut response)?;
            ensure!(response[6..8] == [0, 1], "a response lacks its record");
            count += 1.0;
        }
    }
    Ok((
        count / began.elapsed().as_secs_f64(),
        count / (server.cpu_time()? - used_before).as_secs_f64(),
    ))
}

fn start_unbound(folder: &Path, names: &[String]) -> anyhow::Result<Role> {
    let mut text = "server:\n interface: 127.0.0.154\n num-threads: 1\n username: \"\"\n chroot: \"\"\n pidfile: \"\"\n \
        use-syslog: no\n verbosity: 0\n do-ip6: no\n local-zone: \"mesos.\" static\n"
        .to_owned();
    text.extend(names.iter().map(|name| format!(" local-data: \"{name} 5 A 127.0.0.1\"\n")));
    let configuration = folder.join("unbound.conf");
    std::fs::write(&configuration, text)?;
    Role::start(Path::new("unbound"), &["-d", "-c", &configuration.display().to_string()])
}

fn client(server: SocketAddr) -> anyhow::Result<UdpSocket> {
    let socket = UdpSocket::bind("127.0.0.1:0")?;
    socket.connect(server)?;
    socket.set_read_timeout(Some(Duration::from_secs(3)))?;
    Ok(socket)
}

fn query(name: &str) -> anyhow::Result<Vec<u8>> {
    let mut query = Message::query();
    query.metadata.recursion_desired = true;
    Ok(query.add_query(Query::query(Name::from_ascii(name)?, RecordType::A)).to_vec()?)
}
