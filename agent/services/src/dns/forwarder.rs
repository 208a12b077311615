//! Passes queries for other zones to upstream servers, unchanged and without a cache.

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::sync::Mutex;
use std::time::{Duration, Instant};

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use hickory_proto::op::{Header, MessageType, ResponseCode};
use hickory_proto::serialize::binary::BinDecodable;
use meros_runtime::sync::lock;
use meros_services::names::below;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpStream, UdpSocket};
use tokio::time::{sleep, timeout};

use crate::flags::{Flags, Upstream};

const HOST_CONFIGURATION: &str = "/etc/resolv.conf";
/// How long that file's content is used.
const REREAD_AFTER: Duration = Duration::from_secs(5);
/// After this time without a response, the next server is asked as well.
const NEXT_SERVER_AFTER: Duration = Duration::from_millis(700);
const TIMEOUT: Duration = Duration::from_secs(4);
const DATAGRAM_BYTES_MAX: usize = 4_096;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Transport {
    Udp,
    Tcp,
}

pub(super) struct Forwarder {
    configured: Vec<Upstream>,
    of_host: Mutex<Option<(Instant, Vec<SocketAddr>)>>,
    /// The host's file may name this server itself.
    own_address: IpAddr,
}

impl Forwarder {
    pub(super) fn new(flags: &Flags) -> Self {
        Self {
            configured: flags.dns_upstream.clone(),
            of_host: Mutex::default(),
            own_address: flags.dns_address.into(),
        }
    }

    /// The first useful response, or else the last; `None` if no server answers in time.
    pub(super) async fn forward(
        &self,
        name: &str,
        query: &[u8],
        transport: Transport,
    ) -> Option<Vec<u8>> {
        let (mut servers, mut attempts) =
            (self.servers_for(name).into_iter(), FuturesUnordered::new());
        let mut failure = None;
        let asking = async {
            loop {
                attempts.extend(servers.next().map(|server| exchange(server, query, transport)));
                tokio::select! {
                    attempt = attempts.next() => match attempt? {
                        Ok((ResponseCode::ServFail | ResponseCode::Refused, response)) => failure = Some(response),
                        Ok((_, response)) => return Some(response),
                        Err(_) => {}
                    },
                    () = sleep(NEXT_SERVER_AFTER) => {}
                }
            }
        };
        timeout(TIMEOUT, asking).await.ok().flatten().or(failure)
    }

    /// Those of the longest zone that has the name.
    fn servers_for(&self, name: &str) -> Vec<SocketAddr> {
        let fitting = self.configured.iter().filter(|it| below(name, &it.zone).is_some());
        if let Some(longest) = fitting.clone().map(|it| it.zone.len()).max() {
            return fitting.filter(|it| it.zone.len() == longest).map(|it| it.server).collect();
        }
        let mut of_host = lock(&self.of_host);
        of_host.take_if(|(read, _)| read.elapsed() > REREAD_AFTER);
        let read = || {
            let text = std::fs::read_to_string(HOST_CONFIGURATION).unwrap_or_default();
            (Instant::now(), name_servers(&text, self.own_address))
        };
        of_host.get_or_insert_with(read).1.clone()
    }
}

fn name_servers(configuration: &str, own: IpAddr) -> Vec<SocketAddr> {
    let server = |line: &str| {
        line.trim().strip_prefix("nameserver")?.split_whitespace().next()?.parse().ok()
    };
    configuration
        .lines()
        .filter_map(server)
        .filter(|it| *it != own)
        .map(|it| SocketAddr::new(it, 53))
        .collect()
}

async fn exchange(
    server: SocketAddr,
    query: &[u8],
    transport: Transport,
) -> io::Result<(ResponseCode, Vec<u8>)> {
    let matching = |response: Vec<u8>| {
        let metadata = Header::from_bytes(&response).ok()?.metadata;
        let is_ours =
            metadata.message_type == MessageType::Response && response.get(..2) == query.get(..2);
        is_ours.then_some((metadata.response_code, response))
    };
    if transport == Transport::Tcp {
        let mut stream = TcpStream::connect(server).await?;
        write_message(&mut stream, query).await?;
        return matching(read_message(&mut stream).await?)
            .ok_or_else(|| io::ErrorKind::InvalidData.into());
    }
    // A socket for each query, so that its source port can't be guessed.
    let any = if server.is_ipv4() {
        IpAddr::from(Ipv4Addr::UNSPECIFIED)
    } else {
        Ipv6Addr::UNSPECIFIED.into()
    };
    let socket = UdpSocket::bind((any, 0)).await?;
    socket.connect(server).await?;
    socket.send(query).await?;
    loop {
        // Unlike `recv_buf`, `recv` also ends with the error that an ICMP message causes.
        let mut response = vec![0; DATAGRAM_BYTES_MAX];
        let length = socket.recv(&mut response).await?;
        response.truncate(length);
        if let Some(response) = matching(response) {
            return Ok(response);
        }
    }
}

/// Reads a message with the length that precedes it on TCP.
pub(super) async fn read_message(stream: &mut TcpStream) -> io::Result<Vec<u8>> {
    let mut message = vec![0; stream.read_u16().await?.into()];
    stream.read_exact(&mut message).await?;
    Ok(message)
}

pub(super) async fn write_message(stream: &mut TcpStream, message: &[u8]) -> io::Result<()> {
    let length = u16::try_from(message.len()).map_err(io::Error::other)?;
    stream.write_all(&[&length.to_be_bytes(), message].concat()).await
}

#[cfg(test)]
mod tests {
    use hickory_proto::op::{Message, OpCode};

    use super::*;
    use crate::flags::tests::parse;

    /// A server that responds once with `code`, or never.
    async fn upstream(code: Option<ResponseCode>) -> SocketAddr {
        let socket = UdpSocket::bind("127.0.0.1:0").await.unwrap();
        let address = socket.local_addr().unwrap();
        tokio::spawn(async move {
            let (_, client) = socket.recv_from(&mut [0; 512]).await.unwrap();
            for response in code
                .iter()
                .flat_map(|code| [6, 7].map(|id| Message::error_msg(id, OpCode::Query, *code)))
            {
                socket.send_to(&response.to_vec().unwrap(), client).await.unwrap();
            }
            std::future::pending::<()>().await;
        });
        address
    }

    #[tokio::test]
    async fn silent_and_failing_servers_are_passed_over() {
        let [silent, failing, good] = [
            upstream(None).await,
            upstream(Some(ResponseCode::ServFail)).await,
            upstream(Some(ResponseCode::NXDomain)).await,
        ];
        let forwarder =
            Forwarder::new(&parse(&format!("--dns-upstream {silent},{failing},{good}")).unwrap());
        let query = Message::new(7, MessageType::Query, OpCode::Query).to_vec().unwrap();
        let response = forwarder.forward("a.example.", &query, Transport::Udp).await.unwrap();
        let metadata = Message::from_vec(&response).unwrap().metadata;
        assert_eq!((metadata.id, metadata.response_code), (7, ResponseCode::NXDomain));
    }

    #[test]
    fn the_longest_zone_chooses_the_servers() {
        let forwarder =
            Forwarder::new(&parse("--dns-upstream 192.0.2.1,b=192.0.2.2,a.b=192.0.2.3").unwrap());
        for (name, last) in [("x.a.b.", 3), ("xa.b.", 2), ("b.", 2), ("ab.", 1), ("", 1)] {
            assert_eq!(
                forwarder.servers_for(name),
                [SocketAddr::from(([192, 0, 2, last], 53))],
                "{name}"
            );
        }
    }

    #[test]
    fn the_server_itself_is_no_upstream() {
        let text =
            "# nameserver 192.0.2.1\r\nnameserver 127.0.0.153\n nameserver\t192.0.2.2 # lan\r\n";
        assert_eq!(
            name_servers(text, [127, 0, 0, 153].into()),
            [SocketAddr::from(([192, 0, 2, 2], 53))]
        );
    }
}
