//! Instances: one that describes each request, and one that the test plays by hand.

use std::net::SocketAddr;

use http::{Request, Response};
use http_body_util::BodyExt as _;
use hyper::body::Incoming;
use hyper::service::service_fn;
use hyper_util::rt::{TokioExecutor, TokioIo};
use hyper_util::server::conn::auto::Builder;
use meros_link::gateway::Instance;
use tokio::net::{TcpListener, TcpSocket};

use crate::client::{Wire, soon};
use crate::leader::instance;

pub(crate) struct Manual(pub(crate) TcpListener);

/// An instance that refuses connections until its socket listens.
pub(crate) fn closed(app: &str, name: &str) -> (Instance, TcpSocket) {
    let socket = TcpSocket::new_v4().unwrap();
    socket.bind(([127, 0, 0, 1], 0).into()).unwrap();
    (instance(app, name, socket.local_addr().unwrap()), socket)
}

pub(crate) fn manual(app: &str, name: &str) -> (Instance, Manual) {
    let (instance, socket) = closed(app, name);
    (instance, Manual(socket.listen(1_024).unwrap()))
}

/// It answers with the request's body, and with its headers as `got-NAME`. With the name `sick`, its status is 503.
pub(crate) fn echo(app: &str, name: &'static str) -> Instance {
    let (instance, socket) = closed(app, name);
    serve(socket, name);
    instance
}

pub(crate) fn serve(socket: TcpSocket, name: &'static str) {
    let listener = socket.listen(1_024).unwrap();
    tokio::spawn(async move {
        while let Ok((stream, peer)) = listener.accept().await {
            let service = service_fn(move |request| describe(request, name, peer));
            tokio::spawn(
                Builder::new(TokioExecutor::new())
                    .serve_connection(TokioIo::new(stream), service)
                    .into_owned(),
            );
        }
    });
}

async fn describe(
    request: Request<Incoming>,
    name: &str,
    peer: SocketAddr,
) -> hyper::Result<Response<String>> {
    let mut response = Response::builder()
        .status(if name == "sick" { 503 } else { 200 })
        .header("name", name)
        .header("peer", peer.to_string())
        .header("uri", request.uri().to_string())
        .header("version", format!("{:?}", request.version()));
    for (name, value) in request.headers() {
        response = response.header(
            if name == "location" { name.to_string() } else { format!("got-{name}") },
            value,
        );
    }
    let body = request.into_body().collect().await?.to_bytes();
    Ok(response.body(String::from_utf8_lossy(&body).into_owned()).unwrap())
}

impl Manual {
    /// The next connection, after the head of its request.
    pub(crate) async fn request(&self) -> Wire {
        let mut wire = Wire::new(soon(self.0.accept()).await.unwrap().0);
        wire.until("\r\n\r\n").await;
        wire
    }
}
