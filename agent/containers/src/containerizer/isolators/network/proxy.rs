//! Forwards TCP connections to the loopback address inside a container's network namespace.

use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::os::fd::{AsFd, OwnedFd};
use std::sync::Arc;
use std::time::Duration;

use meros_agent_services::PrivatePorts;
use meros_launcher::clone::in_helper_process;
use meros_launcher::pidfd;
use rustix::net::{AddressFamily, SocketFlags, SocketType};
use rustix::thread::{ThreadNameSpaceType, move_into_thread_name_spaces};
use tokio::net::{TcpListener, TcpSocket, TcpStream};
use tokio::task::JoinSet;

use crate::containerizer::live::LiveContainer;

/// For each port. They take the agent's descriptors.
const CONNECTIONS_MAX: usize = 1024;
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

pub struct PortProxy {
    listener: TcpListener,
    container: Arc<LiveContainer>,
    port: u16,
    private_ports: PrivatePorts,
}

impl PortProxy {
    pub fn bind(address: SocketAddr, container: Arc<LiveContainer>, port: u16) -> io::Result<Self> {
        let listener = std::net::TcpListener::bind(address)?;
        listener.set_nonblocking(true)?;
        let (listener, private_ports) = (TcpListener::from_std(listener)?, PrivatePorts::default());
        Ok(Self { listener, container, port, private_ports })
    }

    /// Closes the connections of strangers if its port is a private one.
    pub(super) fn guarded_by(self, private_ports: PrivatePorts) -> Self {
        Self { private_ports, ..self }
    }

    pub fn address(&self) -> io::Result<SocketAddr> {
        self.listener.local_addr()
    }

    /// Returns when the container has ended.
    pub async fn run(self) {
        let mut connections = JoinSet::new();
        let Ok(own) = self.address() else { return };
        loop {
            tokio::select! {
                _ = self.container.end.wait() => return connections.detach_all(),
                Some(_) = connections.join_next() => {}
                accepted = self.listener.accept(), if connections.len() < CONNECTIONS_MAX => match accepted {
                    Ok((_, peer)) if !self.private_ports.admits(own.port(), peer.ip()) => {}
                    Ok((client, _)) => _ = connections.spawn(forward(client, Arc::clone(&self.container), self.port)),
                    Err(_) => tokio::time::sleep(ACCEPT_PAUSE).await,
                },
            }
        }
    }

    pub async fn connect(container: &LiveContainer, port: u16) -> io::Result<TcpStream> {
        let (pid, state) =
            container.pid().zip(container.state()).ok_or(io::ErrorKind::ConnectionRefused)?;
        let (process, address) = (pidfd::open(pid)?, (Ipv4Addr::LOCALHOST, port).into());
        Self::connect_from(&process, state.has(libc::CLONE_NEWUSER), address).await
    }

    /// Connects from the network namespace of a process: a socket stays where it was created. Without root, that
    /// needs its user namespace too.
    #[expect(unsafe_code, reason = "a helper process that shares our memory")]
    pub async fn connect_from(
        process: &OwnedFd,
        enters_user_namespace: bool,
        address: SocketAddr,
    ) -> io::Result<TcpStream> {
        let mut namespaces = ThreadNameSpaceType::NETWORK;
        namespaces.set(ThreadNameSpaceType::USER, enters_user_namespace);
        let family = if address.is_ipv4() { AddressFamily::INET } else { AddressFamily::INET6 };
        let create = || {
            move_into_thread_name_spaces(process.as_fd(), namespaces)?;
            let flags = SocketFlags::CLOEXEC | SocketFlags::NONBLOCK;
            rustix::net::socket_with(family, SocketType::STREAM, flags, None)
        };
        // SAFETY: two system calls.
        let socket = unsafe { in_helper_process(create)? };
        TcpSocket::from_std_stream(socket.into()).connect(address).await
    }
}

async fn forward(
    mut client: TcpStream,
    container: Arc<LiveContainer>,
    port: u16,
) -> io::Result<()> {
    let mut server = PortProxy::connect(&container, port).await?;
    client.set_nodelay(true)?;
    server.set_nodelay(true)?;
    tokio::io::copy_bidirectional(&mut client, &mut server).await.map(drop)
}
