//! Tries this host's own connections to suspect tasks that their service can't spare.

use std::collections::BTreeSet;
use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use futures_util::{StreamExt, stream};
use meros_services::routes::Protocol;
use tokio::net::TcpStream;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

const CONNECT_TIMEOUT: Duration = Duration::from_millis(500);
/// The pause between rounds doubles, because every host of the cluster tries the same tasks.
const PAUSE_MIN: Duration = Duration::from_secs(1);
const PAUSE_MAX: Duration = Duration::from_secs(8);
/// They take the agent's descriptors.
const CONNECTIONS_MAX: usize = 256;

pub(crate) type Backends = BTreeSet<(SocketAddr, Protocol)>;

/// Keeps `failing` equal to those of `wanted` that don't answer. Does nothing while none are wanted.
pub(crate) async fn run(mut wanted: watch::Receiver<Backends>, failing: watch::Sender<Backends>) {
    let mut pause = PAUSE_MIN;
    loop {
        let backends = wanted.borrow_and_update().clone();
        let is_idle = backends.is_empty();
        let tried = stream::iter(backends).map(unless_answering).buffer_unordered(CONNECTIONS_MAX);
        let found = Backends::from_iter(tried.collect::<Vec<_>>().await.into_iter().flatten());
        failing.send_if_modified(|known| std::mem::replace(known, found) != *known);
        tokio::select! {
            changed = wanted.changed() => match changed {
                Ok(()) => pause = PAUSE_MIN,
                Err(_) => return,
            },
            () = sleep(rand::random_range(pause / 2..=pause)), if !is_idle => pause = (2 * pause).min(PAUSE_MAX),
        }
    }
}

/// For a UDP port, a refused TCP connection shows that the host is alive.
async fn unless_answering(backend: (SocketAddr, Protocol)) -> Option<(SocketAddr, Protocol)> {
    match timeout(CONNECT_TIMEOUT, TcpStream::connect(backend.0)).await {
        Ok(Ok(_)) => None,
        Ok(Err(error))
            if backend.1 == Protocol::Udp && error.kind() == io::ErrorKind::ConnectionRefused =>
        {
            None
        }
        Ok(Err(_)) | Err(_) => Some(backend),
    }
}
