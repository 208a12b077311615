//! Tells a dead host from an agent that is only slow to start: the kernel of a living host answers a connection.

use std::io::ErrorKind;
use std::net::SocketAddr;
use std::time::Duration;

use futures_util::{StreamExt, stream};
use meros_master_core::Input;
use meros_master_term::objects::Objects;
use meros_proto::ids::AgentId;
use meros_runtime::inbox::Inbox;
use tokio::net::TcpStream;
use tokio::sync::mpsc;
use tokio::time::timeout;

/// Long enough for a lost first packet to be sent again.
const PROBE_TIMEOUT: Duration = Duration::from_secs(2);
pub(super) const PROBES_AT_ONCE: usize = 512;

/// Probes the hosts of overdue agents, and names the dead ones to the core.
pub(super) async fn report(
    mut overdue: mpsc::Receiver<Vec<(String, SocketAddr)>>,
    objects: Objects,
    inbox: Inbox<Input>,
) {
    while let Some(agents) = overdue.recv().await {
        if !objects.read(|it| it.table.replaces_dead_hosts()) {
            continue;
        }
        let probe = async |(id, address): (String, SocketAddr)| {
            if let (true, Ok(agent)) = (is_dead(address).await, AgentId::parse(&id)) {
                // Fails only while the leadership ends.
                let _ = inbox.send(Input::AgentHostDead { agent }).await;
            }
        };
        stream::iter(agents).for_each_concurrent(PROBES_AT_ONCE, probe).await;
    }
}

pub(super) async fn is_dead(address: SocketAddr) -> bool {
    match timeout(PROBE_TIMEOUT, TcpStream::connect(address)).await {
        Ok(connected) => connected.is_err_and(|error| error.kind() == ErrorKind::HostUnreachable),
        Err(_) => true,
    }
}
