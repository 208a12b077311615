//! DNS over UDP and TCP on one address.

use std::collections::HashMap;
use std::net::{IpAddr, Ipv4Addr, SocketAddr, UdpSocket};
use std::os::unix::net::UnixStream;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use std::{io, thread};

use hickory_proto::op::{Message, ResponseCode};
use ipnet::Ipv4Net;
use rustix::event::{PollFd, PollFlags, poll};
use tokio::net::{TcpListener, TcpStream};
use tokio::runtime::Handle;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use super::devices::LocalClients;
use super::forwarder::{Forwarder, Transport, read_message, write_message};
use super::zones::{self, Zones};
use crate::directory::Answer;
use crate::members::Members;

/// Queries on one address that wait for a master or an upstream server.
const WAITING_MAX: usize = 1_024;
const CONNECTIONS_MAX: usize = 256;
const IDLE_TIMEOUT: Duration = Duration::from_secs(10);
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);
const QUERY_BYTES_MAX: usize = 4_096;
const CACHE_BYTES_MAX: usize = 16 << 20;
/// Answers with more records aren't cached, because each rotation is stored.
const ROTATIONS_MAX: usize = 16;

pub(super) struct Server {
    pub(super) zones: Zones,
    forwarder: Forwarder,
    members: Members,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Asker {
    /// Is refused.
    Stranger,
    Local,
    /// Has an address of the cluster's networks.
    Member(Ipv4Addr),
}

/// Those of one address. Another process may have copies, so they are never shut down.
pub(super) struct Sockets {
    /// Our address, with the subnet of its clients.
    pub(super) own: Ipv4Net,
    pub(super) udp: UdpSocket,
    pub(super) tcp: std::net::TcpListener,
}

/// A socket with a thread of its own. In the runtime, each datagram would also wake an idle worker.
struct Datagrams {
    socket: UdpSocket,
    is_closed: AtomicBool,
    /// Ends with the closer.
    wakeup: UnixStream,
}

/// Ends the thread when it is dropped.
struct Closer {
    datagrams: Arc<Datagrams>,
    _wakeup: UnixStream,
}

/// The encoded responses to repeated queries, by the bytes after the query's id.
#[derive(Default)]
struct ResponseCache {
    responses: HashMap<Box<[u8]>, Rotations>,
    /// Of the directory.
    generation: u64,
    bytes: usize,
}

struct Rotations {
    all: Vec<Vec<u8>>,
    next: usize,
}

impl Server {
    pub(super) fn new(zones: Zones, forwarder: Forwarder, members: Members) -> Self {
        Self { zones, forwarder, members }
    }

    fn asker(&self, clients: &mut LocalClients, client: IpAddr) -> Asker {
        match client {
            IpAddr::V4(it) if self.members.read().is_for_members(it) => Asker::Member(it),
            _ if clients.contains(client) => Asker::Local,
            _ => Asker::Stranger,
        }
    }

    /// The response to a member that asks for another, or for an outside name although it has no way out: queries
    /// and answers can carry any data.
    fn respond_at_once(
        &self,
        asker: Asker,
        query: &Message,
        transport: Transport,
    ) -> Option<Vec<u8>> {
        let Asker::Member(address) = asker else { return None };
        let name = zones::name_of(query);
        let (own, index) = (self.zones.own_name(&name), self.members.read());
        let Some(client) = index.client(address) else {
            return Some(zones::error(query, ResponseCode::Refused));
        };
        let Some(answer) = client.find(own.as_ref().unwrap_or(&name)) else {
            let is_closed = own.is_none() && !client.has_way_out();
            return is_closed.then(|| zones::error(query, ResponseCode::NXDomain));
        };
        Some(self.zones.respond(query, &answer, rand::random::<u16>().into(), transport))
    }

    async fn respond(
        &self,
        asker: Asker,
        query: &Message,
        bytes: &[u8],
        transport: Transport,
    ) -> Vec<u8> {
        let name = zones::name_of(query);
        let response = match self.zones.own_name(&name) {
            Some(own) => {
                let answer = match (self.zones.look_up(&own).await, asker) {
                    (answer, Asker::Member(address)) => self.narrow(address, &own, answer),
                    (answer, _) => answer,
                };
                answer.map(|it| {
                    self.zones.respond(query, &it, rand::random::<u16>().into(), transport)
                })
            }
            None => self.forwarder.forward(&name, bytes, transport).await,
        };
        response.unwrap_or_else(|| zones::error(query, ResponseCode::ServFail))
    }

    /// What a member gets in place of the directory's answer.
    fn narrow(
        &self,
        member: Ipv4Addr,
        own: &str,
        answer: Option<Arc<Answer>>,
    ) -> Option<Arc<Answer>> {
        let index = self.members.read();
        let client = index.client(member)?;
        // Without a master, a failure would end musl's search before it gets to a name that is known here.
        if answer.is_none() && !client.finds_later(own) {
            return None;
        }
        let mut answer = self.zones.seen(own, |it| client.sight(it))?;
        answer.has_children = client.has_children(own);
        Some(Arc::new(answer))
    }

    /// Each rotation of the response, if the answer is at hand and has few records.
    fn rotations(&self, query: &Message) -> Option<Vec<Vec<u8>>> {
        let answer = self.zones.get(&self.zones.own_name(&zones::name_of(query))?)?;
        let count = answer.addresses.len().max(answer.services.len()).max(1);
        let respond = |rotation| self.zones.respond(query, &answer, rotation, Transport::Udp);
        (count <= ROTATIONS_MAX).then(|| (0..count).map(respond).collect())
    }
}

impl Sockets {
    pub(super) fn bind(own: Ipv4Net, port: u16) -> io::Result<Self> {
        let udp = UdpSocket::bind((own.addr(), port))?;
        Ok(Self { own, udp, tcp: std::net::TcpListener::bind((own.addr(), port))? })
    }

    pub(super) fn try_clone(&self) -> io::Result<Self> {
        Ok(Self { own: self.own, udp: self.udp.try_clone()?, tcp: self.tcp.try_clone()? })
    }
}

/// The future serves the clients of the sockets' subnet, and refuses all others.
pub(super) fn serve(
    server: Arc<Server>,
    Sockets { own, udp, tcp }: Sockets,
) -> io::Result<impl Future<Output = ()> + use<>> {
    tcp.set_nonblocking(true)?;
    let tcp = TcpListener::from_std(tcp)?;
    let (udp, closer) = Datagrams::open(udp)?;
    let (udp_server, runtime) = (Arc::clone(&server), Handle::current());
    thread::Builder::new().name("dns".to_owned()).spawn(move || {
        let _context = runtime.enter();
        serve_udp(&udp_server, &udp, own);
    })?;
    Ok(async move {
        let _closer = closer;
        serve_tcp(&server, tcp, own).await;
    })
}

/// Blocks until the socket is closed.
fn serve_udp(server: &Arc<Server>, udp: &Arc<Datagrams>, own: Ipv4Net) {
    let (mut buffer, mut cache) = (vec![0; QUERY_BYTES_MAX], ResponseCache::default());
    let (mut waiting, mut clients) = (JoinSet::new(), LocalClients::new(own));
    while let Some((length, client)) = udp.receive(&mut buffer) {
        let bytes = &buffer[..length];
        let send = |response: &[u8]| udp.send(response, client);
        let asker = server.asker(&mut clients, client.ip());
        cache.expire(server.zones.generation());
        if asker == Asker::Local
            && let Some(response) = cache.get(bytes)
        {
            send(response);
            continue;
        }
        let query = match zones::parse(bytes, asker != Asker::Stranger) {
            Ok(query) => query,
            Err(refusal) => {
                refusal.inspect(|it| send(it));
                continue;
            }
        };
        if let Some(response) = server.respond_at_once(asker, &query, Transport::Udp) {
            send(&response);
            continue;
        }
        if asker == Asker::Local
            && let Some(rotations) = server.rotations(&query)
        {
            cache.insert(bytes, rotations);
            cache.get(bytes).inspect(|it| send(it));
            continue;
        }
        while waiting.try_join_next().is_some() {}
        if waiting.len() >= WAITING_MAX {
            send(&zones::error(&query, ResponseCode::ServFail));
            continue;
        }
        let (server, udp, bytes) = (Arc::clone(server), Arc::clone(udp), bytes.to_vec());
        waiting.spawn(async move {
            udp.send(&server.respond(asker, &query, &bytes, Transport::Udp).await, client);
        });
    }
}

async fn serve_tcp(server: &Arc<Server>, listener: TcpListener, own: Ipv4Net) {
    let (mut connections, mut clients) = (JoinSet::new(), LocalClients::new(own));
    loop {
        tokio::select! {
            Some(_) = connections.join_next() => {}
            accepted = listener.accept(), if connections.len() < CONNECTIONS_MAX => match accepted {
                Ok((stream, client)) => _ = connections.spawn(converse(Arc::clone(server), stream, server.asker(&mut clients, client.ip()))),
                Err(_) => sleep(ACCEPT_PAUSE).await,
            },
        }
    }
}

async fn converse(server: Arc<Server>, mut stream: TcpStream, asker: Asker) -> io::Result<()> {
    let is_allowed = asker != Asker::Stranger;
    stream.set_nodelay(true)?;
    loop {
        let bytes = timeout(IDLE_TIMEOUT, read_message(&mut stream)).await??;
        let response = match zones::parse(&bytes, is_allowed) {
            Ok(query) => match server.respond_at_once(asker, &query, Transport::Tcp) {
                Some(response) => response,
                None => server.respond(asker, &query, &bytes, Transport::Tcp).await,
            },
            Err(refusal) => refusal.ok_or(io::ErrorKind::InvalidData)?,
        };
        timeout(IDLE_TIMEOUT, write_message(&mut stream, &response)).await??;
        if !is_allowed {
            return Ok(());
        }
    }
}

impl Datagrams {
    fn open(socket: UdpSocket) -> io::Result<(Arc<Self>, Closer)> {
        socket.set_nonblocking(true)?;
        let (wakeup, writer) = UnixStream::pair()?;
        let datagrams = Arc::new(Self { socket, is_closed: AtomicBool::new(false), wakeup });
        Ok((Arc::clone(&datagrams), Closer { datagrams, _wakeup: writer }))
    }

    /// The next datagram's length and sender; `None` once the socket is closed.
    fn receive(&self, buffer: &mut [u8]) -> Option<(usize, SocketAddr)> {
        while !self.is_closed.load(Ordering::Acquire) {
            if let Ok(received) = self.socket.recv_from(buffer) {
                return Some(received);
            }
            let mut watched = [
                PollFd::new(&self.socket, PollFlags::IN),
                PollFd::new(&self.wakeup, PollFlags::IN),
            ];
            // After a signal, the loop goes on.
            let _ = poll(&mut watched, None);
        }
        None
    }

    /// A response that doesn't fit into the socket's buffer is lost like any datagram.
    fn send(&self, response: &[u8], client: SocketAddr) {
        let _ = self.socket.send_to(response, client);
    }
}

impl Drop for Closer {
    fn drop(&mut self) {
        self.datagrams.is_closed.store(true, Ordering::Release);
    }
}

impl ResponseCache {
    fn expire(&mut self, generation: u64) {
        if generation != self.generation || self.bytes > CACHE_BYTES_MAX {
            *self = Self { generation, ..Self::default() };
        }
    }

    /// The next rotation, with the query's id.
    fn get(&mut self, query: &[u8]) -> Option<&[u8]> {
        let (id, rest) = query.split_at_checked(2)?;
        let rotations = self.responses.get_mut(rest)?;
        rotations.next = (rotations.next + 1) % rotations.all.len();
        let response = &mut rotations.all[rotations.next];
        response.get_mut(..2)?.copy_from_slice(id);
        Some(response)
    }

    fn insert(&mut self, query: &[u8], all: Vec<Vec<u8>>) {
        self.bytes += query.len() + all.iter().map(Vec::capacity).sum::<usize>();
        self.responses
            .insert(query[2..].into(), Rotations { all, next: rand::random::<u8>().into() });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn closing_ends_a_waiting_reader() {
        let socket = UdpSocket::bind("127.0.0.1:0").expect("a free port");
        let (udp, closer) = Datagrams::open(socket).expect("a pair of sockets");
        let reader = thread::spawn(move || udp.receive(&mut [0; 512]));
        thread::sleep(Duration::from_millis(50));
        drop(closer);
        assert_eq!(reader.join().expect("no panic"), None);
    }
}
