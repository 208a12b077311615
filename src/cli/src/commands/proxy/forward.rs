//! Passes the requests of one port to a role. They find its leader and outlast elections as those of all commands do.

use std::convert::Infallible;
use std::io;
use std::net::SocketAddr;

use bytes::Bytes;
use futures_util::{FutureExt, StreamExt, stream};
use http::header::LOCATION;
use http::{HeaderMap, HeaderValue, Request, StatusCode};
use http_body_util::{BodyExt, Limited, StreamBody};
use hyper::body::{Frame, Incoming};
use meros_cli_shared::client::api::{Api, Relayed};
use meros_proto::versions::MASTERS_HEADER;
use meros_runtime::http::HOP_BY_HOP;
use meros_runtime::http::browser::BrowserPolicy;
use meros_runtime::server::{self, Answer, Connection, text_answer};
use meros_sdk::http::Streaming;
use tokio::net::TcpListener;
use tokio::sync::{mpsc, oneshot};
use tokio_util::sync::CancellationToken;

use super::admission::{Clients, VIA_PROXY};

/// The masters' own limit for a scheduler's call.
const BODY_BYTES_MAX: usize = 64 << 20;
/// Further requests wait. A streamed answer counts only until it has begun.
const REQUESTS_MAX: usize = 256;
/// The proxy sends its own, or none.
const REPLACED: [&str; 5] = ["authorization", "content-length", "cookie", "host", "via"];

/// An [`Api`] stays in its task, so the tasks of the connections send their requests there.
type Exchange = (Request<Bytes>, oneshot::Sender<Answer>);

/// Never returns.
pub(super) async fn serve(listener: TcpListener, clients: Clients, upstream: &Api) {
    let (sender, mut exchanges) = mpsc::channel(1);
    let service = tower::service_fn(move |request| {
        let sender = sender.clone();
        async move { Ok::<_, Infallible>(receive(request, clients, sender).await) }
    });
    let serving =
        server::serve(listener, service, BrowserPolicy::default(), None, CancellationToken::new());
    // Each ends with its stream.
    let (watch, mut watches) = mpsc::unbounded_channel();
    let forwarding = stream::poll_fn(|task| exchanges.poll_recv(task)).for_each_concurrent(
        REQUESTS_MAX,
        async |(request, mut reply): Exchange| {
            tokio::select! {
                // The client may have gone meanwhile.
                answer = forward(upstream, request, |ended: CancellationToken| {
                    let silence = upstream.unless_silent(ended.clone().cancelled_owned());
                    drop(watch.send(silence.map(move |_| ended.cancel())));
                }) => drop(reply.send(answer)),
                () = reply.closed() => {}
            }
        },
    );
    let watching =
        stream::poll_fn(|task| watches.poll_recv(task)).for_each_concurrent(None, |it| it);
    tokio::join!(serving, forwarding, watching, upstream.learn_masters());
}

async fn receive(
    request: Request<Incoming>,
    clients: Clients,
    sender: mpsc::Sender<Exchange>,
) -> Answer {
    let (head, body) = request.into_parts();
    let connection: Connection = head.extensions.get().cloned().expect("the server adds it");
    if let Err(why) = clients.admit(&connection, &head.headers).await {
        return text_answer(StatusCode::FORBIDDEN, why);
    }
    let body = match Limited::new(body, BODY_BYTES_MAX).collect().await {
        Ok(body) => body.to_bytes(),
        Err(error) => {
            return text_answer(StatusCode::PAYLOAD_TOO_LARGE, format!("`meros proxy`: {error}"));
        }
    };
    let (reply, answer) = oneshot::channel();
    // Without a receiver, no answer comes either.
    let _ = sender.send((Request::from_parts(head, body), reply)).await;
    let mut answer =
        answer.await.unwrap_or_else(|_| text_answer(StatusCode::SERVICE_UNAVAILABLE, ""));
    if let Some(location) = answer.headers_mut().get_mut(LOCATION)
        && let Some(local) = local_location(location, connection.own)
    {
        *location = local;
    }
    answer
}

/// `watch` cancels its token when the server of a streamed answer has gone silent.
async fn forward(
    upstream: &Api,
    request: Request<Bytes>,
    watch: impl FnOnce(CancellationToken),
) -> Answer {
    let (head, body) = request.into_parts();
    let passed =
        head.headers.iter().filter_map(|(name, value)| Some((name.as_str(), value.to_str().ok()?)));
    let passed = passed.filter(|(name, _)| !HOP_BY_HOP.contains(name) && !REPLACED.contains(name));
    let headers = Vec::from_iter(passed.chain([("via", VIA_PROXY)]));
    let path = head.uri.path_and_query().map_or("/", |it| it.as_str());
    if !path.starts_with('/') {
        return text_answer(StatusCode::BAD_REQUEST, "The path must begin with /");
    }
    match upstream.relay(head.method.clone(), path, &headers, body).await {
        Ok(Relayed::Success(answer)) => {
            let ended = CancellationToken::new();
            watch(ended.clone());
            streamed(answer, ended)
        }
        Ok(Relayed::Other(answer)) => {
            if answer.status == StatusCode::UNAUTHORIZED {
                errln!(
                    "warning: the cluster refuses the proxy's credential; a new one needs a new proxy"
                );
            }
            with_headers(text_answer(answer.status, answer.body), answer.headers)
        }
        // Schedulers try again after this status, and end after most others.
        Err(failure) => {
            errln!("warning: {failure}");
            text_answer(
                StatusCode::SERVICE_UNAVAILABLE,
                format!("`meros proxy`: {}", failure.what()),
            )
        }
    }
}

/// It breaks off when `ended` is cancelled, and cancels that at its own end.
fn streamed(mut answer: Streaming, ended: CancellationToken) -> Answer {
    let (status, headers) = (answer.status, std::mem::take(&mut answer.headers));
    let state = (answer, ended.clone(), ended.drop_guard());
    let frames = stream::try_unfold(state, async |(mut answer, ended, guard)| {
        let piece = ended.run_until_cancelled(answer.chunk()).await;
        let piece = piece.ok_or_else(|| io::Error::from(io::ErrorKind::TimedOut))??;
        Ok(piece.map(|piece| (Frame::data(piece), (answer, ended, guard))))
    });
    let mut streamed = Answer::new(BodyExt::boxed_unsync(StreamBody::new(frames)));
    *streamed.status_mut() = status;
    with_headers(streamed, headers)
}

fn with_headers(mut answer: Answer, mut headers: HeaderMap) -> Answer {
    // With the masters' own addresses, the SDK would try those.
    for name in HOP_BY_HOP.into_iter().chain([MASTERS_HEADER]) {
        headers.remove(name);
    }
    *answer.headers_mut() = headers;
    answer
}

/// The same path at the proxy, which stands for all servers.
fn local_location(location: &HeaderValue, own: SocketAddr) -> Option<HeaderValue> {
    let (scheme, rest) = location.to_str().ok()?.split_once("//")?;
    let scheme = match scheme {
        "" => "",
        "http:" | "https:" => "http:",
        _ => return None,
    };
    let path = rest.find('/').map_or("", |start| &rest[start..]);
    format!("{scheme}//{own}{path}").try_into().ok()
}
