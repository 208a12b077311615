//! Calls other roles of the cluster over connections that are kept open.
//!
//! The caller names the [`Peer`] that it expects at an address, and nothing is sent before the peer's
//! certificate has proved that. Bodies are streamed in both directions. There is no timeout after connecting.

use std::error::Error;
use std::io;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use http::uri::PathAndQuery;
use http::{Request, Response, Uri, Version};
use http_body_util::combinators::UnsyncBoxBody;
use http_body_util::{BodyDataStream, BodyExt, Full};
use hyper::body::Incoming;
use hyper_util::client::legacy::Client;
use hyper_util::client::legacy::connect::{Connected, Connection};
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use meros_proto::ids::AgentId;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_rustls::client::TlsStream;
use tokio_util::either::Either;

use crate::tls::Party;
use crate::tls::certificate::agent_name;
use crate::tls::connect::{connect_to_role, root_cause, set_options};
use crate::tls::identity::Identities;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
const IDLE_TIMEOUT: Duration = Duration::from_secs(90);
const IDLE_PER_PEER_MAX: usize = 64;

/// The body of a request.
pub type Body = UnsyncBoxBody<Bytes, Box<dyn Error + Send + Sync>>;

/// A response whose body has yet to be read.
pub type Answer = Response<Incoming>;

/// Who must answer.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Peer {
    /// Any process of this role.
    Role(Party),
    Agent(AgentId),
    /// Whoever listens there, in plain text.
    Unverified,
}

/// Each message is one line for the log. Only after [`RoleError::Broken`] may the request have had an effect.
#[derive(Debug, Clone, thiserror::Error)]
pub enum RoleError {
    #[error("connect: {0}")]
    Connect(String),
    #[error("it doesn't speak TLS: {0}")]
    NoTls(String),
    #[error("its certificate isn't the expected one: {0}")]
    WrongPeer(String),
    #[error("the connection broke: {0}")]
    Broken(String),
}

/// Clones share their connections.
#[derive(Debug, Clone)]
pub struct RoleClient(Client<Connector, Body>);

impl RoleClient {
    /// Trusts the authority of `identities`. Without a certificate it reaches only [`Peer::Unverified`].
    pub fn new(identities: Identities) -> Self {
        let mut builder = Client::builder(TokioExecutor::new());
        builder.timer(TokioTimer::new()).pool_timer(TokioTimer::new());
        builder.pool_idle_timeout(IDLE_TIMEOUT).pool_max_idle_per_host(IDLE_PER_PEER_MAX);
        Self(builder.build(Connector(identities)))
    }

    /// Sends `request` to `peer` at `address`, `host:port`. Only the path and query of its URI are used.
    ///
    /// # Errors
    /// See [`RoleError`]. No HTTP status is an error.
    pub fn send(
        &self,
        peer: &Peer,
        address: &str,
        mut request: Request<Body>,
    ) -> BoxFuture<'static, Result<Answer, RoleError>> {
        let sending = uri(peer, address, request.uri()).map(|uri| {
            (*request.uri_mut(), *request.version_mut()) = (uri, Version::HTTP_11);
            self.0.request(request)
        });
        Box::pin(async move {
            sending?.await.map_err(|error| {
                let own = error.source().and_then(|it| it.downcast_ref::<RoleError>()).cloned();
                own.unwrap_or_else(|| RoleError::Broken(root_cause(&error)))
            })
        })
    }
}

/// A body that is in memory.
pub fn whole(body: impl Into<Bytes>) -> Body {
    Full::new(body.into()).map_err(Into::into).boxed_unsync()
}

/// The body of an [`Answer`], as it arrives.
pub fn pieces(body: Incoming) -> BodyDataStream<Incoming> {
    body.into_data_stream()
}

/// The expected name is the URI's user, so the pool keeps the connections of each peer apart.
fn uri(peer: &Peer, address: &str, target: &Uri) -> Result<Uri, RoleError> {
    let no_name = || RoleError::WrongPeer("no certificate can have this agent's id".to_owned());
    let (scheme, authority) = match peer {
        _ if address.contains('@') => return Err(RoleError::Connect("invalid address".to_owned())),
        Peer::Role(party) => ("https", format!("{}@{address}", party.subject())),
        Peer::Agent(id) => {
            ("https", format!("{}@{address}", agent_name(id.as_str()).ok_or_else(no_name)?))
        }
        Peer::Unverified => ("http", address.to_owned()),
    };
    let path = target.path_and_query().cloned().unwrap_or_else(|| PathAndQuery::from_static("/"));
    let uri = Uri::builder().scheme(scheme).authority(authority).path_and_query(path);
    uri.build().map_err(|error| RoleError::Connect(error.to_string()))
}

#[derive(Debug, Clone)]
struct Connector(Identities);

impl tower::Service<Uri> for Connector {
    type Response = TokioIo<Stream>;
    type Error = RoleError;
    type Future = BoxFuture<'static, Result<Self::Response, RoleError>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), RoleError>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, to: Uri) -> Self::Future {
        let identity = self.0.borrow().clone();
        let connecting = async move {
            let failed = |error: io::Error| RoleError::Connect(error.to_string());
            let host = to.host().unwrap_or_default().trim_matches(['[', ']']);
            let stream = TcpStream::connect((host, to.port_u16().unwrap_or(80))).await;
            let stream = stream.and_then(|it| set_options(&it).map(|()| it)).map_err(failed)?;
            let Some((name, _)) = to.authority().and_then(|it| it.as_str().split_once('@')) else {
                return Ok(Either::Left(stream));
            };
            let none = || RoleError::Connect("this host has no certificate".to_owned());
            match connect_to_role(&*identity.ok_or_else(none)?, name, stream).await {
                Ok(stream) => Ok(Either::Right(Box::new(stream))),
                Err(error) => Err(match error.get_ref().and_then(|it| it.downcast_ref()) {
                    Some(rustls::Error::InvalidCertificate(_)) => {
                        RoleError::WrongPeer(error.to_string())
                    }
                    _ => RoleError::NoTls(error.to_string()),
                }),
            }
        };
        Box::pin(async move {
            let late = |_| Err(RoleError::Connect(format!("no answer within {CONNECT_TIMEOUT:?}")));
            let stream = timeout(CONNECT_TIMEOUT, connecting).await.unwrap_or_else(late)?;
            Ok(TokioIo::new(Stream(stream)))
        })
    }
}

struct Stream(Either<TcpStream, Box<TlsStream<TcpStream>>>);

impl Connection for Stream {
    fn connected(&self) -> Connected {
        Connected::new()
    }
}

impl AsyncRead for Stream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_read(cx, buffer)
    }
}

impl AsyncWrite for Stream {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.0).poll_write(cx, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_shutdown(cx)
    }
}
