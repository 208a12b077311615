//! A TCP connection to a port of a container.

use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use meros_plugin_api::container_runtime::{Output, Session, SessionEnd};
use meros_proto::containers::ExitStatus;
use meros_runtime::spawn::{spawn, spawn_blocking};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::sync::mpsc;

use super::listeners::{self, Listener};
use super::process::Process;
use crate::containerizer::PortProxy;

const PIECE_BYTES: usize = 32 << 10;
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Debug, thiserror::Error)]
pub enum PortError {
    #[error("nothing listens on port {0} in the task")]
    Closed(u16),
    #[error("the task uses the host's network, where port {0} belongs to another program")]
    Foreign(u16),
    #[error("port {0} of the task can be reached only from inside, for which the agent needs root")]
    Hidden(u16),
    #[error("connect to the port: {0}")]
    Failed(#[from] io::Error),
}

/// How a container's own network is reached.
#[derive(Debug)]
pub enum Reach {
    Inside,
    /// At these addresses.
    Outside(Vec<IpAddr>),
}

/// Connects to the address on which the container listens. On the host's network the socket must be the container's,
/// unless the port `is_assigned` to it.
///
/// Empty output means that the container has closed its side. The session ends when the client has, too.
pub async fn connect(
    process: Process,
    reach: Reach,
    port: u16,
    is_assigned: bool,
) -> Result<Session, PortError> {
    let found = spawn_blocking(move || Route::find(process, &reach, port, is_assigned));
    let route = found.await.map_err(io::Error::other)??;
    let connected = tokio::time::timeout(CONNECT_TIMEOUT, route.connect()).await;
    let stream = match connected.map_err(io::Error::from)? {
        Err(error) if error.kind() == io::ErrorKind::ConnectionRefused => {
            return Err(PortError::Closed(port));
        }
        connected => connected?,
    };
    stream.set_nodelay(true)?;
    let (session, SessionEnd { input, output, exit, .. }) = Session::open();
    spawn(async move {
        let carried = tokio::select! {
            carried = carry(stream, input, &output) => carried,
            () = output.closed() => return,
        };
        // The client may have left.
        if let Err(error) = &carried {
            let _ = output.send(Output::Stderr(error.to_string().into())).await;
        }
        let _ = exit.send(ExitStatus::Code(carried.is_err().into()));
    });
    Ok(session)
}

struct Route {
    /// The process whose network is entered, and whether its user namespace is too.
    inside: Option<(Process, bool)>,
    address: SocketAddr,
    fallback: Option<SocketAddr>,
}

impl Route {
    fn find(
        process: Process,
        reach: &Reach,
        port: u16,
        is_assigned: bool,
    ) -> Result<Self, PortError> {
        let mut listeners = listeners::on_port(&process, port);
        let first = |all: &[Listener]| all.first().map(|it| (it.address, it.fallback));
        let has_own_network = process.has_own_network()?;
        if has_own_network && matches!(reach, Reach::Inside) {
            let enters_user_namespace =
                !rustix::process::geteuid().is_root() && process.own_namespace("user")?.is_some();
            // Without a listener, the container's own rules may redirect the port.
            let (address, fallback) =
                first(&listeners).unwrap_or(((Ipv4Addr::LOCALHOST, port).into(), None));
            return Ok(Self { inside: Some((process, enters_user_namespace)), address, fallback });
        }
        if listeners.is_empty() {
            return Err(PortError::Closed(port));
        }
        if let (true, Reach::Outside(addresses)) = (has_own_network, reach) {
            let is_open =
                |ip: &&IpAddr| listeners.iter().any(|it| it.is_on_all || it.address.ip() == **ip);
            let ip = addresses.iter().find(is_open).ok_or(PortError::Hidden(port))?;
            return Ok(Self { inside: None, address: (*ip, port).into(), fallback: None });
        }
        if !is_assigned {
            listeners::keep_own(&mut listeners, &process);
        }
        let (address, fallback) = first(&listeners).ok_or(PortError::Foreign(port))?;
        Ok(Self { inside: None, address, fallback })
    }

    async fn connect(self) -> io::Result<TcpStream> {
        match (self.connect_to(self.address).await, self.fallback) {
            (Err(_), Some(fallback)) => self.connect_to(fallback).await,
            (connected, _) => connected,
        }
    }

    async fn connect_to(&self, address: SocketAddr) -> io::Result<TcpStream> {
        match &self.inside {
            None => TcpStream::connect(address).await,
            Some((process, enters_user_namespace)) => {
                PortProxy::connect_from(&process.pidfd, *enters_user_namespace, address).await
            }
        }
    }
}

/// Each direction waits for its reader, and ends by itself.
async fn carry(
    mut stream: TcpStream,
    mut input: mpsc::Receiver<Bytes>,
    output: &mpsc::Sender<Output>,
) -> io::Result<()> {
    let (mut reader, mut writer) = stream.split();
    let write = async move {
        while let Some(data) = input.recv().await {
            writer.write_all(&data).await?;
        }
        writer.shutdown().await
    };
    let read = async {
        loop {
            let mut piece = BytesMut::with_capacity(PIECE_BYTES);
            let length = reader.read_buf(&mut piece).await?;
            output.send(Output::Stdout(piece.freeze())).await.map_err(io::Error::other)?;
            if length == 0 {
                return Ok(());
            }
        }
    };
    // After a failed write there may be an answer that says why. The reader notices a reset too.
    let write = async { Ok::<_, io::Error>(write.await.is_ok()) };
    tokio::try_join!(read, write).map(drop)
}
