//! `/health` and `/metrics`.

use std::convert::Infallible;
use std::io;
use std::net::{SocketAddr, TcpListener};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use http::header::CONTENT_TYPE;
use http::{HeaderValue, Method, Request, Response, StatusCode};
use meros_runtime::http::browser::BrowserPolicy;
use meros_runtime::spawn::spawn;
use meros_runtime::{metrics, server};
use tokio::task::JoinHandle;
use tokio_util::sync::{CancellationToken, DropGuard};

use crate::ports::listen;
use crate::run::Gateway;

pub(crate) struct StatusPort {
    pub(crate) address: SocketAddr,
    pub(crate) socket: TcpListener,
    stop: DropGuard,
    serving: JoinHandle<()>,
}

impl StatusPort {
    pub(crate) fn open(gateway: &Arc<Gateway>, inherited: Option<TcpListener>) -> io::Result<Self> {
        let wanted = gateway.config.status_address;
        let fits =
            |it: SocketAddr| it.ip() == wanted.ip() && [0, it.port()].contains(&wanted.port());
        let socket = inherited
            .filter(|it| it.local_addr().is_ok_and(fits))
            .map_or_else(|| listen(wanted), Ok)?;
        let (address, listener) =
            (socket.local_addr()?, tokio::net::TcpListener::from_std(socket.try_clone()?)?);
        let browsers = BrowserPolicy::new(wanted.ip(), &gateway.config.hostname);
        let (gateway, stop) = (Arc::clone(gateway), CancellationToken::new());
        let service = tower::service_fn(move |request| {
            std::future::ready(Ok::<_, Infallible>(answer(&gateway, &request)))
        });
        let serving = spawn(server::serve(listener, service, browsers, None, stop.clone()));
        Ok(Self { address, socket, stop: stop.drop_guard(), serving })
    }

    pub(crate) async fn close(self) {
        drop((self.socket, self.stop));
        let _ = self.serving.await;
    }
}

fn answer<B>(gateway: &Gateway, request: &Request<B>) -> Response<String> {
    let is_read = matches!(*request.method(), Method::GET | Method::HEAD);
    let (status, text) = match request.uri().path() {
        "/health" | "/metrics" if !is_read => (StatusCode::METHOD_NOT_ALLOWED, "Use GET.\n".into()),
        "/health" if gateway.proxy.summary().is_loaded => (StatusCode::OK, String::new()),
        "/health" => {
            (StatusCode::SERVICE_UNAVAILABLE, "No master has sent the routes yet.\n".into())
        }
        "/metrics" => {
            let problems = gateway.ports.state.borrow().problems.len() as u64;
            let own = [
                (
                    "connected",
                    "Whether it follows a leader.",
                    gateway.is_connected.load(Relaxed).into(),
                ),
                ("problems", "Ports and certificates that it can't use.", problems),
            ];
            (StatusCode::OK, gateway.proxy.metrics(&own))
        }
        _ => (StatusCode::NOT_FOUND, "This port has /health and /metrics.\n".into()),
    };
    let mut response = Response::new(text);
    *response.status_mut() = status;
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(metrics::MEDIA_TYPE));
    response
}
