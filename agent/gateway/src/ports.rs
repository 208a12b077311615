//! Keeps the public ports open while they are needed.
//!
//! An app may publish a gateway's port on 127.0.0.1 only. Whichever asks first then gets that
//! address, and a gateway that comes second listens at the other addresses of its host.

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::io;
use std::net::{IpAddr, Ipv6Addr, SocketAddr, TcpListener};
use std::sync::Arc;
use std::time::Duration;

use meros_link::gateway::State;
use meros_proxy::{Proxy, Scheme};
use meros_runtime::backoff::Backoff;
use meros_runtime::spawn::spawn;
use nix::sys::socket::SockaddrIn6;
use tokio::net::TcpSocket;
use tokio::sync::{Mutex, Notify, watch};
use tokio::time::sleep;
use tokio_util::task::AbortOnDropHandle;
use tracing::info;

use crate::Config;

const BACKLOG: u32 = 4_096;
const RETRY_MIN: Duration = Duration::from_millis(100);
const RETRY_MAX: Duration = Duration::from_secs(5);
/// The most sockets of a port. A successor has to take over those of both ports.
const ADDRESSES_MAX: usize = 30;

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
    adds_ipv6: bool,
    /// Each socket, and the task that accepts from a copy of it.
    open: Vec<(TcpListener, AbortOnDropHandle<()>)>,
}

impl Ports {
    pub(crate) fn new(config: &Config, proxy: Arc<Proxy>) -> Self {
        let wanted = [(Scheme::Https, config.https), (Scheme::Http, config.http)];
        let ports = wanted.into_iter().filter(|it| it.1.port() != 0).map(|(scheme, address)| {
            Port { scheme, address, adds_ipv6: config.adds_ipv6, open: Vec::new() }
        });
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
                self.proxy.set_https_port((!port.open.is_empty()).then_some(number));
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
            let mut backoff = Backoff::new(RETRY_MIN, RETRY_MAX);
            while !self.reconcile(Vec::new()).await {
                sleep(backoff.next_pause()).await;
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
        if !self.open.is_empty() {
            return Ok(());
        }
        let mut open = Vec::new();
        let mut sockets = self.bind(inherited)?;
        sockets.extend(self.adds_ipv6.then(|| self.bind_ipv6(inherited)).flatten());
        for socket in sockets {
            let accepting = Arc::clone(proxy).accept(socket.try_clone()?, self.scheme)?;
            open.push((socket, AbortOnDropHandle::new(spawn(accepting))));
        }
        self.open = open;
        Ok(())
    }

    /// A listener on 127.0.0.1 alone, such as an agent's for an app, keeps a socket from binding to all addresses.
    /// The port then gets a socket for each of the host's other addresses.
    fn bind(&self, inherited: &mut Vec<TcpListener>) -> io::Result<Vec<TcpListener>> {
        let mut take = |address| inherit(inherited, address).map_or_else(|| listen(address), Ok);
        let (ip, port) = (self.address.ip(), self.address.port());
        let in_use = match take(self.address) {
            Err(error) if error.kind() == io::ErrorKind::AddrInUse && ip.is_unspecified() => error,
            bound => return bound.map(|socket| vec![socket]),
        };
        let mut addresses = outward_addresses()?;
        addresses.retain(|address| address.is_ipv4() || ip.is_ipv6());
        if !(1..=ADDRESSES_MAX).contains(&addresses.len()) {
            return Err(in_use);
        }
        addresses.into_iter().map(|address| take((address, port).into())).collect()
    }

    /// A socket of its own, since one for both families couldn't take over from a gateway that has only IPv4.
    fn bind_ipv6(&self, inherited: &mut Vec<TcpListener>) -> Option<TcpListener> {
        let address = SocketAddr::from((Ipv6Addr::UNSPECIFIED, self.address.port()));
        let bound = inherit(inherited, address).map_or_else(|| listen_for(address, true), Ok);
        bound.inspect_err(|error| info!(%address, %error, "the port has no IPv6")).ok()
    }

    async fn close(&mut self) {
        for (_socket, accepting) in std::mem::take(&mut self.open) {
            accepting.abort();
            let _ = accepting.await;
        }
    }
}

/// The host's addresses, without those of loopback and IPv6's link-local ones.
fn outward_addresses() -> io::Result<BTreeSet<IpAddr>> {
    let all = nix::ifaddrs::getifaddrs()?.filter_map(|interface| {
        let address = interface.address?;
        let v6 = address.as_sockaddr_in6().map(SockaddrIn6::ip);
        let v6 = v6.filter(|it| !it.is_unicast_link_local()).map(IpAddr::V6);
        address.as_sockaddr_in().map(|it| IpAddr::V4(it.ip())).or(v6)
    });
    Ok(all.filter(|address| !address.is_loopback()).collect())
}

fn inherit(inherited: &mut Vec<TcpListener>, address: SocketAddr) -> Option<TcpListener> {
    let at = inherited.iter().position(|it| it.local_addr().ok() == Some(address))?;
    Some(inherited.swap_remove(at))
}

/// The socket doesn't block.
pub(crate) fn listen(address: SocketAddr) -> io::Result<TcpListener> {
    listen_for(address, false)
}

fn listen_for(address: SocketAddr, is_only_ipv6: bool) -> io::Result<TcpListener> {
    let socket = if address.is_ipv4() { TcpSocket::new_v4() } else { TcpSocket::new_v6() }?;
    if address.is_ipv6() {
        rustix::net::sockopt::set_ipv6_v6only(&socket, is_only_ipv6)?;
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
