//! Keeps the public ports open while they are needed.

use std::convert::Infallible;
use std::io;
use std::net::{SocketAddr, TcpListener};
use std::sync::Arc;
use std::time::Duration;

use meros_gateway_link::State;
use meros_proxy::{Proxy, Scheme};
use tokio::net::TcpSocket;
use tokio::sync::{Mutex, Notify, watch};
use tokio::time::sleep;
use tokio_util::task::AbortOnDropHandle;
use tracing::info;

use crate::Config;

const BACKLOG: u32 = 4_096;
const RETRY_MIN: Duration = Duration::from_millis(100);
const RETRY_MAX: Duration = Duration::from_secs(5);

pub(crate) struct Ports {
    proxy: Arc<Proxy>,
    /// Empty once the gateway drains.
    ports: Mutex<Vec<Port>>,
    failed: Notify,
    pub(crate) state: watch::Sender<State>,
}

struct Port {
    scheme: Scheme,
    address: SocketAddr,
    /// The socket, and the task that accepts from a copy of it.
    open: Option<(TcpListener, AbortOnDropHandle<()>)>,
}

impl Ports {
    pub(crate) fn new(config: &Config, proxy: Arc<Proxy>) -> Self {
        let wanted = [(Scheme::Https, config.https), (Scheme::Http, config.http)];
        let ports = wanted
            .into_iter()
            .filter(|it| it.1.port() != 0)
            .map(|(scheme, address)| Port { scheme, address, open: None });
        Self {
            proxy,
            ports: Mutex::new(ports.collect()),
            failed: Notify::new(),
            state: watch::Sender::default(),
        }
    }

    /// Opens and closes ports as the routes require. Returns whether that has worked.
    pub(crate) async fn reconcile(&self, mut inherited: Vec<TcpListener>) -> bool {
        let mut ports = self.ports.lock().await;
        let (summary, previous) = (self.proxy.summary(), self.state.borrow().clone());
        let mut state =
            State { problems: summary.problems, draining: previous.draining, ..State::default() };
        let mut has_worked = true;
        for port in ports.iter_mut() {
            let (address, number) = (port.address, port.address.port());
            if !summary.needs_ports {
                port.close().await;
            } else if summary.cluster.published_ports.contains(&number.into()) {
                port.close().await;
                state.problems.push(format!("an app publishes port {number}"));
            } else if let Err(error) = port.open(&self.proxy, &mut inherited) {
                state.problems.push(format!("cannot listen on {address}: {}", explain(&error)));
                self.failed.notify_one();
                has_worked = false;
            } else if port.scheme == Scheme::Https {
                state.https_address = address.to_string();
            } else {
                state.http_address = address.to_string();
            }
            if port.scheme == Scheme::Https {
                self.proxy.set_https_port(port.open.is_some().then_some(number));
            }
        }
        if state != previous {
            let problems = state.problems.join("; ");
            info!(
                http = state.http_address,
                https = state.https_address,
                problems,
                "the gateway's state has changed"
            );
            self.state.send_replace(state);
        }
        has_worked
    }

    /// Tries again to open ports that were busy.
    pub(crate) async fn keep_trying(&self) -> Infallible {
        loop {
            self.failed.notified().await;
            let mut pause = RETRY_MIN;
            while !self.reconcile(Vec::new()).await {
                sleep(pause).await;
                pause = RETRY_MAX.min(pause * 2);
            }
        }
    }

    /// Copies of the open sockets.
    pub(crate) async fn sockets(&self) -> io::Result<Vec<TcpListener>> {
        self.ports.lock().await.iter().flat_map(|it| &it.open).map(|it| it.0.try_clone()).collect()
    }

    /// Stops accepting for good.
    pub(crate) async fn close(&self) {
        let mut ports = self.ports.lock().await;
        for mut port in ports.drain(..) {
            port.close().await;
        }
        self.state.send_replace(State { draining: true, ..State::default() });
    }
}

impl Port {
    fn open(&mut self, proxy: &Arc<Proxy>, inherited: &mut Vec<TcpListener>) -> io::Result<()> {
        if self.open.is_some() {
            return Ok(());
        }
        let socket =
            match inherited.iter().position(|it| it.local_addr().ok() == Some(self.address)) {
                Some(at) => inherited.swap_remove(at),
                None => listen(self.address)?,
            };
        let accepting = Arc::clone(proxy).accept(socket.try_clone()?, self.scheme)?;
        self.open = Some((socket, AbortOnDropHandle::new(tokio::spawn(accepting))));
        Ok(())
    }

    async fn close(&mut self) {
        if let Some((_, accepting)) = self.open.take() {
            accepting.abort();
            let _ = accepting.await;
        }
    }
}

/// The socket doesn't block.
pub(crate) fn listen(address: SocketAddr) -> io::Result<TcpListener> {
    let socket = if address.is_ipv4() { TcpSocket::new_v4() } else { TcpSocket::new_v6() }?;
    if address.is_ipv6() {
        rustix::net::sockopt::set_ipv6_v6only(&socket, false)?;
    }
    socket.set_reuseaddr(true)?;
    socket.bind(address)?;
    socket.listen(BACKLOG)?.into_std()
}

fn explain(error: &io::Error) -> String {
    match error.kind() {
        io::ErrorKind::AddrInUse => "it is in use by another program".to_owned(),
        io::ErrorKind::PermissionDenied => "that needs root or CAP_NET_BIND_SERVICE".to_owned(),
        _ => error.to_string(),
    }
}
