//! Accepts TLS and plain text on one port. The first byte tells them apart.

use std::io;
use std::num::NonZero;
use std::str::FromStr;
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use meros_proto::error_code::{ERROR_HEADER, ErrorCode};
use rustls::pki_types::ServerName;
use rustls::server::Acceptor;
use rustls::{CipherSuite, ServerConfig};
use tokio::io::{AsyncWriteExt as _, copy, sink};
use tokio::net::TcpStream;
use tokio::sync::{Semaphore, mpsc};
use tokio::time::timeout;
use tokio_rustls::LazyConfigAcceptor;
use tokio_rustls::server::TlsStream;

use super::certificate::{Certificate, is_reserved};
use super::framed::FramedConnection;
use super::identity::Identities;
use super::supplied::SuppliedCertificate;
use crate::server::Connection;

/// The first byte of a TLS connection: a handshake record.
const HANDSHAKE: u8 = 0x16;

/// Concurrent TLS handshakes per CPU.
const HANDSHAKES_PER_CPU: usize = 16;
/// A handshake stops counting after this time, because slow ones are mostly waiting.
const HANDSHAKE_TIME: Duration = Duration::from_millis(50);

/// How long a client may take to read that it needs TLS.
const REFUSAL_DELIVERY: Duration = Duration::from_secs(1);

/// Accepted framed connections that may wait for their receiver.
const FRAMED_MAX: usize = 16;

pub const TLS_REQUIRED: &str = "This port speaks TLS only: ask with https://";

/// The values of `--tls`: what a port accepts once the role has a certificate.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum TlsMode {
    /// Only plain text.
    Off,
    /// TLS and plain text.
    #[default]
    Prefer,
    /// Only TLS.
    Require,
}

impl TlsMode {
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Off => "off",
            Self::Prefer => "prefer",
            Self::Require => "require",
        }
    }

    /// The feature with which an agent's `Hello` says that its API has TLS.
    pub fn feature(self) -> Option<String> {
        (self != Self::Off).then(|| format!("tls={}", self.as_str()))
    }

    /// The inverse of [`TlsMode::feature`].
    pub fn among(features: &[String]) -> Option<Self> {
        let found = features.iter().find_map(|it| it.strip_prefix("tls=")?.parse().ok());
        found.filter(|mode| *mode != Self::Off)
    }
}

impl FromStr for TlsMode {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        match text {
            "off" => Ok(Self::Off),
            "prefer" | "allow" => Ok(Self::Prefer),
            "require" => Ok(Self::Require),
            _ => Err("it must be off, prefer or require"),
        }
    }
}

/// Whether a request for a path may come in plain text although TLS is required.
pub type PlainException = fn(&str, &Connection) -> bool;

/// The TLS configuration of a port.
#[derive(Debug, Clone)]
pub struct Security {
    /// Without an identity or a supplied certificate the port accepts only plain text.
    pub identities: Identities,
    /// Whether plain text is rejected once there is a certificate.
    tls_only: bool,
    exception: Option<PlainException>,
    supplied: Option<SuppliedCertificate>,
    /// Receives framed connections. `None`: they are closed.
    framed: Option<mpsc::Sender<FramedConnection>>,
    /// Limits concurrent handshakes, which are expensive: if thousands ran at once, all other
    /// clients would have to wait for them.
    handshakes: Arc<Semaphore>,
}

impl Security {
    pub fn new(identities: Identities, tls_only: bool) -> Self {
        let cores = thread::available_parallelism().map_or(1, NonZero::get);
        let handshakes = Arc::new(Semaphore::new(HANDSHAKES_PER_CPU * cores));
        Self { identities, tls_only, exception: None, supplied: None, framed: None, handshakes }
    }

    /// `None` for [`TlsMode::Off`].
    pub fn for_mode(identities: Identities, mode: TlsMode) -> Option<Self> {
        (mode != TlsMode::Off).then(|| Self::new(identities, mode == TlsMode::Require))
    }

    #[must_use]
    pub fn except(self, exception: PlainException) -> Self {
        Self { exception: Some(exception), ..self }
    }

    /// Shows `supplied` to the clients that ask for one of its names.
    #[must_use]
    pub fn with_supplied(self, supplied: Option<SuppliedCertificate>) -> Self {
        Self { supplied, ..self }
    }

    /// Also returns the receiver of framed connections.
    #[must_use]
    pub fn with_framed(self) -> (Self, mpsc::Receiver<FramedConnection>) {
        let (framed, accepted) = mpsc::channel(FRAMED_MAX);
        (Self { framed: Some(framed), ..self }, accepted)
    }

    /// The configuration for a client that asks for `name`.
    async fn server(&self, name: ServerName<'_>, has_tls_1_3: bool) -> Option<Arc<ServerConfig>> {
        let identity = self.identities.borrow().clone();
        let own = identity.map(|it| Arc::clone(&it.servers[usize::from(!has_tls_1_3)]));
        let Some(supplied) = self.supplied.clone().filter(|_| !is_reserved(&name.to_str())) else {
            return own;
        };
        let supplied = tokio::task::spawn_blocking(move || supplied.current()).await.ok()?;
        own.filter(|_| !supplied.is_valid_for(&name)).or_else(|| Some(Arc::clone(&supplied.server)))
    }

    /// Passes a framed connection on. Closes it if there is no receiver.
    pub(crate) async fn deliver(&self, connection: FramedConnection) {
        if let Some(framed) = &self.framed {
            let _ = framed.send(connection).await;
        }
    }
}

/// An accepted connection.
pub(crate) enum Opened {
    /// With the only requests that it may carry, if TLS is required.
    Plain(TcpStream, Option<PlainException>),
    /// With the client's certificate, if it is a member.
    Tls(Box<TlsStream<TcpStream>>, Option<Certificate>),
}

/// Detects TLS and does the handshake.
///
/// # Errors
/// The connection broke, the certificate is invalid, or plain text isn't allowed.
pub(crate) async fn open(mut stream: TcpStream, security: &Security) -> io::Result<Opened> {
    if security.identities.borrow().is_none() && security.supplied.is_none() {
        return Ok(Opened::Plain(stream, None));
    }
    let mut first = [0];
    stream.peek(&mut first).await?;
    if first != [HANDSHAKE] {
        if security.tls_only && security.exception.is_none() {
            let (length, code) = (TLS_REQUIRED.len(), ErrorCode::TlsRequired.name());
            let refusal = format!(
                "HTTP/1.1 400 Bad Request\r\ncontent-type: text/plain\r\nconnection: close\r\n\
                 {ERROR_HEADER}: {code}\r\ncontent-length: {length}\r\n\r\n{TLS_REQUIRED}"
            );
            stream.write_all(refusal.as_bytes()).await?;
            stream.shutdown().await?;
            // Closing with unread data would reset the connection before the client has the answer.
            let _ = timeout(REFUSAL_DELIVERY, copy(&mut stream, &mut sink())).await;
            return Err(io::Error::other("it spoke plain text"));
        }
        return Ok(Opened::Plain(stream, security.exception.filter(|_| security.tls_only)));
    }
    let own_address = stream.local_addr()?.ip().to_canonical();
    let hello = LazyConfigAcceptor::new(Acceptor::default(), stream).await?;
    let has_tls_1_3 = hello.client_hello().cipher_suites().iter().any(is_tls_1_3);
    // Clients send no name if they connect to an address.
    let name = hello.client_hello().server_name().and_then(|it| it.to_owned().try_into().ok());
    let server = security.server(name.unwrap_or_else(|| own_address.into()), has_tls_1_3).await;
    let server = server.ok_or_else(|| io::Error::other("this role is no member of a cluster"))?;
    let permit = security.handshakes.acquire().await;
    let mut accepting = hello.into_stream(server);
    let accepted = timeout(HANDSHAKE_TIME, &mut accepting).await;
    drop(permit);
    let stream = match accepted {
        Ok(stream) => stream?,
        Err(_) => accepting.await?,
    };
    let certificates = stream.get_ref().1.peer_certificates();
    let certificate = certificates.and_then(|chain| Certificate::of(chain.first()?));
    Ok(Opened::Tls(Box::new(stream), certificate))
}

fn is_tls_1_3(suite: &CipherSuite) -> bool {
    matches!(
        suite,
        CipherSuite::TLS13_AES_128_GCM_SHA256
            | CipherSuite::TLS13_AES_256_GCM_SHA384
            | CipherSuite::TLS13_CHACHA20_POLY1305_SHA256
    )
}
