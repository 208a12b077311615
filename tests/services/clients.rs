//! Blocking clients of DNS and of `backend.py`, for the network of the calling thread.

use std::collections::BTreeSet;
use std::io::{self, BufRead, BufReader, Write};
use std::net::{Ipv4Addr, SocketAddr, TcpStream, UdpSocket};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use hickory_proto::op::{Message, Query, ResponseCode};
use hickory_proto::rr::{Name, RecordType};
use meros_test_kit::until;
use serde_json::Value;

use crate::lan::Host;
use crate::marathon::ids;

pub(crate) const DNS: (Ipv4Addr, u16) = (Ipv4Addr::new(127, 0, 0, 153), 53);
const TIMEOUT: Duration = Duration::from_secs(5);
const LOAD_PAUSE: Duration = Duration::from_millis(10);
const LOAD_TIME_MAX: Duration = Duration::from_secs(300);

/// A backend's answer.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Reply {
    pub(crate) task: String,
    /// The client's address, as the backend saw it.
    pub(crate) client: String,
}

/// A new connection every 10 ms, until it is stopped.
pub(crate) struct Load {
    is_stopped: Arc<AtomicBool>,
    thread: JoinHandle<(usize, Vec<String>)>,
}

/// The end of any child process can interrupt a socket that has a timeout.
pub(crate) fn receive(socket: &UdpSocket, buffer: &mut [u8]) -> io::Result<(usize, SocketAddr)> {
    loop {
        match socket.recv_from(buffer) {
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            outcome => return outcome,
        }
    }
}

pub(crate) fn exchange(
    socket: &UdpSocket,
    server: SocketAddr,
    datagram: &[u8],
) -> io::Result<Vec<u8>> {
    socket.set_read_timeout(Some(TIMEOUT))?;
    socket.connect(server)?;
    socket.send(datagram)?;
    let mut response = vec![0; 4_096];
    let (length, _) = receive(socket, &mut response)?;
    Ok(response[..length].to_vec())
}

/// The code and the sorted values.
pub(crate) fn resolve(
    server: impl Into<SocketAddr>,
    name: &str,
    kind: RecordType,
) -> io::Result<(ResponseCode, Vec<String>)> {
    let mut query = Message::query();
    query.add_query(Query::query(Name::from_ascii(name).expect("a name"), kind));
    let response =
        exchange(&UdpSocket::bind("0.0.0.0:0")?, server.into(), &query.to_vec().expect("a query"))?;
    let response = Message::from_vec(&response).expect("a valid response");
    let values = BTreeSet::from_iter(response.answers.iter().map(|record| record.data.to_string()));
    Ok((response.metadata.response_code, values.into_iter().collect()))
}

/// Waits until a name has exactly these values on a host.
pub(crate) async fn resolves_to(host: &Host, name: &str, kind: RecordType, expected: &[String]) {
    let expected = Vec::from_iter(BTreeSet::from_iter(expected.iter().cloned()));
    until(&format!("{name} to be {expected:?}"), async || {
        match host.run(|| resolve(DNS, name, kind)) {
            Ok((_, values)) if values == expected => Ok(()),
            other => Err(format!("{other:?}")),
        }
    })
    .await;
}

/// The virtual address of `name:port` on a host.
pub(crate) async fn virtual_address(host: &Host, name: &str, port: u16) -> SocketAddr {
    let name = format!("{name}.marathon.l4lb.thisdcos.directory.");
    until(&name, async || match host.run(|| resolve(DNS, &name, RecordType::A)) {
        Ok((_, values)) if values.len() == 1 => {
            Ok(SocketAddr::new(values[0].parse().expect("an address"), port))
        }
        other => Err(format!("{other:?}")),
    })
    .await
}

pub(crate) fn connect(address: SocketAddr) -> io::Result<TcpStream> {
    let stream = TcpStream::connect_timeout(&address, TIMEOUT)?;
    stream.set_read_timeout(Some(TIMEOUT))?;
    Ok(stream)
}

pub(crate) fn ask_over(mut stream: &TcpStream) -> io::Result<Reply> {
    stream.write_all(b"who\n")?;
    let mut line = String::new();
    BufReader::new(stream).read_line(&mut line)?;
    reply(&line)
}

pub(crate) fn ask(address: SocketAddr) -> io::Result<Reply> {
    ask_over(&connect(address)?)
}

pub(crate) fn ask_by_udp(socket: &UdpSocket, address: SocketAddr) -> io::Result<Reply> {
    reply(&String::from_utf8_lossy(&exchange(socket, address, b"who\n")?))
}

/// Waits until 60 connections in a row succeed, and reach exactly these tasks.
pub(crate) async fn reaches(
    from: Option<&Host>,
    address: SocketAddr,
    tasks: &[Value],
) -> Vec<Reply> {
    let expected = BTreeSet::from_iter(ids(tasks));
    let many = || (0..60).map(|_| ask(address)).collect::<io::Result<Vec<_>>>();
    until(&format!("{address} to reach {expected:?}"), async || {
        let replies =
            from.map_or_else(many, |host| host.run(many)).map_err(|error| error.to_string())?;
        let reached = BTreeSet::from_iter(replies.iter().map(|reply| reply.task.clone()));
        if reached == expected { Ok(replies) } else { Err(format!("{reached:?}")) }
    })
    .await
}

fn reply(line: &str) -> io::Result<Reply> {
    let (task, client) = line.trim().split_once(' ').ok_or(io::ErrorKind::UnexpectedEof)?;
    Ok(Reply { task: task.to_owned(), client: client.to_owned() })
}

impl Load {
    pub(crate) fn start(from: Option<&Host>, address: SocketAddr) -> Self {
        let (from, is_stopped) = (from.cloned(), Arc::new(AtomicBool::new(false)));
        let stop = Arc::clone(&is_stopped);
        let thread = thread::spawn(move || {
            from.inspect(Host::enter);
            let (began, mut count, mut failures) = (Instant::now(), 0, Vec::new());
            while (count < 20 || !stop.load(Ordering::Relaxed)) && began.elapsed() < LOAD_TIME_MAX {
                count += 1;
                failures.extend(
                    ask(address).err().map(|error| format!("{:?}: {error}", began.elapsed())),
                );
                thread::sleep(LOAD_PAUSE);
            }
            (count, failures)
        });
        Self { is_stopped, thread }
    }

    /// Returns the failed requests.
    pub(crate) fn stop(self, what: &str) -> Vec<String> {
        self.is_stopped.store(true, Ordering::Relaxed);
        let (count, failures) = self.thread.join().expect("it doesn't panic");
        eprintln!("{what}: {} of {count} requests failed", failures.len());
        failures
    }

    #[track_caller]
    pub(crate) fn assert_no_failure(self, what: &str) {
        assert_eq!(self.stop(what), [""; 0], "{what}");
    }
}
