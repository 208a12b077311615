//! What comes before HTTP on a connection.

use std::future::poll_fn;
use std::io;
use std::net::IpAddr;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::task::Poll;
use std::time::Duration;

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::time::{sleep, timeout};
use tokio_rustls::TlsAcceptor;
use tokio_util::either::Either;
use tokio_util::task::task_tracker::TaskTrackerToken;
use tracing::debug;

use super::proxy_protocol::{self, Parsed, Source};
use super::socket::Socket;
use super::state::{Alarm, Client, head_timeout};
use super::{http1, http2};
use crate::headers::Peer;
use crate::proxy::{ClientPermit, Scheme};
use crate::routing::certificates::ACME_PROTOCOL;
use crate::settings::contains;
use crate::worker::Worker;

pub(crate) struct Accepted {
    pub(crate) socket: std::net::TcpStream,
    pub(crate) peer: IpAddr,
    pub(crate) scheme: Scheme,
    pub(crate) counted: TaskTrackerToken,
}

/// Each phase is boxed, so that an idle connection doesn't take the memory of the largest one.
pub(crate) async fn serve(worker: Rc<Worker>, accepted: Accepted) {
    let (_counted, mut permit) = (accepted.counted.clone(), None);
    let mut socket =
        match Box::pin(timeout(head_timeout(&worker), open(&worker, accepted, &mut permit)))
            .await
            .unwrap_or_else(|late| Err(late.into()))
        {
            Ok(Some(socket)) => socket,
            Ok(None) => return,
            Err(error) => {
                worker.shared.totals.failed_handshakes.fetch_add(1, Relaxed);
                return debug!(%error, "a client's handshake failed");
            }
        };
    let mut alarm = Alarm::new();
    match Box::pin(is_http2(&mut socket, &mut alarm)).await {
        Some(true) => Box::pin(http2::serve(&mut socket, &mut alarm)).await,
        Some(false) => http1::serve(&mut socket, &mut alarm).await,
        None => {}
    }
}

async fn open<'a>(
    worker: &'a Rc<Worker>,
    accepted: Accepted,
    permit: &mut Option<ClientPermit<'a>>,
) -> io::Result<Option<Box<Socket>>> {
    let (shared, mut stream) = (&worker.shared, TcpStream::from_std(accepted.socket)?);
    let trusted = &shared.settings.trusted_proxies;
    let mut source = Source { ip: accepted.peer, dialled_port: stream.local_addr()?.port() };
    if shared.settings.proxy_protocol && contains(trusted, source.ip) {
        source = read_proxy_header(&mut stream).await?.unwrap_or(source);
    }
    if !contains(trusted, source.ip) {
        *permit = shared.admit(source.ip);
        if permit.is_none() {
            return Ok(None);
        }
    }
    let stream = match accepted.scheme {
        Scheme::Http => Either::Left(stream),
        Scheme::Https => {
            let mut stream =
                Box::new(TlsAcceptor::from(Arc::clone(&shared.tls)).accept(stream).await?);
            if stream.get_ref().1.alpn_protocol() == Some(ACME_PROTOCOL) {
                return stream.shutdown().await.map(|()| None);
            }
            Either::Right(stream)
        }
    };
    let peer = Peer::new(source.ip, source.dialled_port, accepted.scheme == Scheme::Https, trusted);
    let waker = poll_fn(|cx| Poll::Ready(cx.waker().clone())).await;
    Ok(Some(Box::new(Socket { stream, client: Client::new(Rc::clone(worker), peer, waker) })))
}

/// Reads nothing beyond the header.
async fn read_proxy_header(stream: &mut TcpStream) -> io::Result<Option<Source>> {
    let (mut header, mut have) = (vec![0; proxy_protocol::PROXY_HEADER_BYTES_MAX], 0);
    loop {
        let seen = have + stream.peek(&mut header[have..]).await?;
        match proxy_protocol::parse(&header[..seen]) {
            Some(Parsed::Header { length, source }) => {
                return stream.read_exact(&mut header[have..length]).await.map(|_| source);
            }
            Some(Parsed::Incomplete) if have < seen && seen < header.len() => {
                have += stream.read_exact(&mut header[have..seen]).await?;
            }
            _ => return Err(io::Error::other("it sent no valid PROXY header")),
        }
    }
}

/// `None` if the client sends nothing.
async fn is_http2(socket: &mut Socket, alarm: &mut Alarm) -> Option<bool> {
    const PREFACE: &[u8; 4] = b"PRI ";
    let stream = match &socket.stream {
        Either::Left(stream) => stream,
        Either::Right(stream) => return Some(stream.get_ref().1.alpn_protocol() == Some(b"h2")),
    };
    let peeking = async {
        let mut start = [0; PREFACE.len()];
        loop {
            match stream.peek(&mut start).await.ok()? {
                0 => return None,
                // Peeking can't wait for more bytes.
                count @ 1..4 if PREFACE.starts_with(&start[..count]) => {
                    sleep(Duration::from_millis(200)).await;
                }
                _ => return Some(start == *PREFACE),
            }
        }
    };
    tokio::select! {
        biased;
        answer = peeking => answer,
        () = poll_fn(|cx| alarm.poll(cx, &socket.client)) => None,
    }
}
