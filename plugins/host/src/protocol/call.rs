//! The handshake, and calls with a deadline.
//!
//! Each call has a connection of its own. So none waits behind another, and none outlives the process it led to.

use std::error::Error;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use http::uri::PathAndQuery;
use hyper_util::rt::TokioIo;
use meros_proto::versions::MEROS_VERSION;
use tokio::time::timeout;
use tonic::client::Grpc;
use tonic::transport::{Channel, Endpoint, Uri};
use tonic::{Code, Request, Status};
use tonic_prost::ProstCodec;

use super::point::Point;
use super::v1::{HandshakeRequest, HandshakeResponse};
use crate::supervision::{Description, Socket, Supervised, printable};

/// Of the protocol.
pub(crate) const VERSION: u32 = 1;
/// Tells a program where to listen.
pub const SOCKET_VARIABLE: &str = "MEROS_PLUGIN_SOCKET";

const ANSWER_BYTES_MAX: usize = 4 << 20;
const VERSION_CHARS_MAX: usize = 64;
/// The plugin's deadline is so much later than ours, so that a silent plugin always gives the same error.
const DEADLINE_SLACK: Duration = Duration::from_secs(1);

/// A plugin of one point.
#[derive(Debug, Clone)]
pub struct Plugin {
    pub(crate) supervised: Arc<Supervised>,
    pub(crate) point: Point,
}

/// Why a call has no result, in a line for the user.
#[derive(Debug, Clone, thiserror::Error)]
#[error("the plugin '{plugin}' {what}")]
pub struct CallError {
    plugin: String,
    what: String,
    /// Whether the plugin has answered NOT_FOUND.
    pub(super) is_not_found: bool,
}

impl Plugin {
    /// The name of its file.
    pub fn name(&self) -> &str {
        self.supervised.name()
    }

    /// Waits for a plugin that is starting. Returns the deadline of its calls.
    ///
    /// # Errors
    /// It is refused, or doesn't run in time.
    pub async fn ready(&self) -> Result<Duration, CallError> {
        let wanted = self.supervised.ready(self.point.timeout(None)).await;
        Ok(self.point.timeout(wanted.map_err(|why| self.error(why))?))
    }

    pub(super) async fn call<Q, A>(&self, path: &'static str, request: Q) -> Result<A, CallError>
    where
        Q: prost::Message + 'static,
        A: prost::Message + Default + 'static,
    {
        let deadline = self.ready().await?;
        let mut request = Request::new(request);
        request.set_timeout(deadline + DEADLINE_SLACK);
        let answer = timeout(deadline, async {
            let _turn = self.supervised.turn().await;
            unary(&self.supervised.socket(), path, request).await
        });
        let silence = match answer.await {
            Ok(Ok(answer)) => return Ok(answer),
            // Errors of the connection have a source, and the plugin's own have none.
            Ok(Err(status)) if status.source().is_none() => {
                let error = self.error(format!("reports: {}", text_of(&status)));
                return Err(CallError { is_not_found: status.code() == Code::NotFound, ..error });
            }
            Ok(Err(_)) => "has closed the connection without an answer".to_owned(),
            Err(_) => format!("has not answered within {} s", deadline.as_secs()),
        };
        self.supervised.suspect(&silence);
        Err(self.error(silence))
    }

    /// `what` ends a sentence about the plugin.
    pub fn error(&self, what: impl Into<String>) -> CallError {
        CallError { plugin: printable(self.name()), what: what.into(), is_not_found: false }
    }
}

/// Fails unless the plugin chooses our version among `offered`.
pub(crate) async fn handshake(
    socket: &Socket,
    offered: &[u32],
) -> Result<HandshakeResponse, String> {
    let request = HandshakeRequest {
        protocol_versions: offered.to_vec(),
        meros_version: MEROS_VERSION.to_owned(),
    };
    let answer = unary(socket, "/meros.plugin.v1.Plugin/Handshake", Request::new(request)).await;
    let answer: HandshakeResponse =
        answer.map_err(|status| format!("its handshake has failed: {}", text_of(&status)))?;
    match answer.protocol_version {
        VERSION => Ok(answer),
        other => Err(format!("it speaks version {other} of the protocol, and Meros {VERSION}")),
    }
}

pub(crate) fn description(answer: &HandshakeResponse) -> Description {
    Description {
        version: printable(&answer.version).chars().take(VERSION_CHARS_MAX).collect(),
        timeout: Some(Duration::from_secs(answer.timeout_seconds.into()))
            .filter(|it| !it.is_zero()),
    }
}

/// One gRPC call, on a connection of its own.
///
/// # Errors
/// Those of the connection have a source.
pub async fn unary<Q, A>(
    socket: &Socket,
    path: &'static str,
    request: Request<Q>,
) -> Result<A, Status>
where
    Q: prost::Message + 'static,
    A: prost::Message + Default + 'static,
{
    let mut client = connect(socket.clone()).await?;
    let answer = client.unary(request, PathAndQuery::from_static(path), ProstCodec::default());
    Ok(answer.await?.into_inner())
}

/// Boxed and not generic, so that the HTTP/2 client is compiled once.
fn connect(socket: Socket) -> BoxFuture<'static, Result<Grpc<Channel>, Status>> {
    let connector = tower::service_fn(move |_: Uri| {
        let socket = socket.clone();
        async move { socket.connect().await.map(TokioIo::new) }
    });
    let broken = |error: tonic::transport::Error| {
        let mut status = Status::unavailable("no connection");
        status.set_source(Arc::new(error));
        status
    };
    Box::pin(async move {
        let endpoint = Endpoint::from_static("http://localhost");
        let channel = endpoint.connect_with_connector(connector).await.map_err(broken)?;
        let mut client = Grpc::new(channel).max_decoding_message_size(ANSWER_BYTES_MAX);
        client.ready().await.map_err(broken)?;
        Ok(client)
    })
}

/// A plugin's error as one line.
pub fn text_of(status: &Status) -> String {
    match status.message() {
        "" => status.code().to_string(),
        message => printable(message),
    }
}
