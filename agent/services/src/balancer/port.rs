//! A TCP port that stays taken while it refuses connections.

use std::io;
use std::net::SocketAddr;
use std::os::fd::AsFd;

use rustix::net::{Shutdown, listen, shutdown};
use tokio::net::{TcpListener, TcpSocket};

const BACKLOG: i32 = 1_024;

pub(super) struct TcpPort(TcpSocket);

impl TcpPort {
    /// It refuses connections at first.
    pub(super) fn take(address: SocketAddr) -> io::Result<Self> {
        let socket = TcpSocket::new_v4()?;
        // Accepted sockets inherit it.
        socket.set_nodelay(true)?;
        socket.set_reuseaddr(true)?;
        socket.bind(address)?;
        // With this option, another program could take the port of a socket that doesn't listen.
        socket.set_reuseaddr(false)?;
        Ok(Self(socket))
    }

    pub(super) fn listen(&self) -> io::Result<TcpListener> {
        // Earlier connections may still have the port.
        self.0.set_reuseaddr(true)?;
        listen(&self.0, BACKLOG)?;
        TcpListener::from_std(self.0.as_fd().try_clone_to_owned()?.into())
    }

    /// Ends the listening. Accepted connections go on.
    pub(super) fn refuse(&self) -> io::Result<()> {
        self.0.set_reuseaddr(false)?;
        Ok(shutdown(&self.0, Shutdown::Read)?)
    }
}
