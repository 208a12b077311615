//! Marathon's event streams: one event to many clients, and many events to some.

use std::io::{self, BufRead, BufReader, Write};
use std::net::{Ipv4Addr, TcpListener, TcpStream};
use std::time::{Duration, Instant};

use meros_sdk::http::Method;
use serde_json::json;
use tokio::task::{JoinHandle, spawn_blocking};

use crate::deploy::{Marathon, apps};
use crate::report::{Figure, Must, Report, milliseconds, since};
use crate::statistics::percentile;

const MANY: usize = 10_000;
/// Both ends are in this process, which may have only 20,000 files.
const RAW: usize = 9_500;
const ROUNDS: usize = 9;
const PER_REQUEST: usize = 20;

type Streams = Vec<BufReader<TcpStream>>;

pub(crate) async fn run(marathon: &Marathon, report: &mut Report) -> anyhow::Result<()> {
    let (body, every) = (json!(apps(PER_REQUEST, 0)), Duration::from_millis(PER_REQUEST as u64));
    let (reading, began) = (read(open(marathon, 50)?, 10_000), Instant::now());
    let due = |event: usize| began + every * (event / PER_REQUEST) as u32;
    for event in (0..10_000).step_by(PER_REQUEST) {
        tokio::time::sleep_until(due(event).into()).await;
        marathon.call(Method::PUT, "apps", &body).await?;
    }
    let delays: Vec<_> = reading
        .await??
        .1
        .iter()
        .enumerate()
        .map(|(event, at)| (*at - due(event)).as_secs_f64() * 1e3)
        .collect();
    report.add(milliseconds("1000_events_per_s_to_50_p99", vec![percentile(&delays, 99)], 1_000.0));

    let limit = raw_writes().await?;
    let publish = async || marathon.call(Method::PUT, "apps", &json!(apps(1, 0))).await.map(drop);
    let runs = rounds(open(marathon, MANY)?, publish).await?;
    report.add(Figure {
        limit,
        must: Must::RatioAtMost(1.5),
        ..Figure::alone("event_to_10000", "ms", runs)
    });
    report.note("limit: one thread writes as many bytes to each socket; the same reader");
    Ok(())
}

fn open(marathon: &Marathon, count: usize) -> io::Result<Streams> {
    let one = |_| {
        let mut stream = TcpStream::connect(marathon.address)?;
        stream.set_read_timeout(Some(Duration::from_secs(30)))?;
        stream.write_all(b"GET /v2/events?event_type=api_post_event HTTP/1.1\r\nHost: localhost\r\nAccept: text/event-stream\r\n\r\n")?;
        let mut stream = BufReader::new(stream);
        skip_to(&mut stream, "HTTP/1.1 200").map(|()| stream)
    };
    (0..count).map(one).collect()
}

async fn raw_writes() -> anyhow::Result<Vec<f64>> {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
    let pair =
        |_| Ok((BufReader::new(TcpStream::connect(listener.local_addr()?)?), listener.accept()?.0));
    let (streams, writers): (Streams, Vec<_>) = (0..RAW).map(pair).collect::<io::Result<_>>()?;
    let frame = format!("data: {}\r\nid: 1\r\n\r\n", "x".repeat(800));
    let publish =
        async || Ok(writers.iter().try_for_each(|mut it| it.write_all(frame.as_bytes()))?);
    Ok(rounds(streams, publish).await?.iter().map(|took| took * MANY as f64 / RAW as f64).collect())
}

/// The milliseconds from each `publish` until all streams have its event.
async fn rounds(
    mut streams: Streams,
    publish: impl AsyncFn() -> anyhow::Result<()>,
) -> anyhow::Result<Vec<f64>> {
    let mut times = Vec::new();
    for _ in 0..ROUNDS {
        let (reading, began) = (read(streams, 1), Instant::now());
        publish().await?;
        streams = reading.await??.0;
        times.push(since(began));
    }
    Ok(times)
}

/// Reads `count` events from all streams. Returns when each was read from the last.
fn read(mut streams: Streams, count: usize) -> JoinHandle<io::Result<(Streams, Vec<Instant>)>> {
    spawn_blocking(move || {
        let one = |_| {
            streams
                .iter_mut()
                .try_for_each(|stream| skip_to(stream, "id: "))
                .map(|()| Instant::now())
        };
        let times = (0..count).map(one).collect::<io::Result<_>>()?;
        Ok((streams, times))
    })
}

fn skip_to(stream: &mut impl BufRead, start: &str) -> io::Result<()> {
    let found =
        stream.lines().find(|line| !line.as_ref().is_ok_and(|line| !line.starts_with(start)));
    found.unwrap_or(Err(io::ErrorKind::UnexpectedEof.into())).map(drop)
}
