//! How a link connects: like any client, or as one of thousands of the same process.

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use http::Uri;
use meros_runtime::tls::connect::{
    MasterConnector, Sessions, open_channel, root_cause, set_options,
};
use meros_runtime::tls::identity::Identities;
use meros_runtime::tls::membership::Membership;
use nix::sys::socket::{setsockopt, sockopt};
use tokio::net::{TcpSocket, TcpStream, lookup_host};
use tokio::sync::{Semaphore, SemaphorePermit};
use tokio::time::timeout;
use tonic::transport::{Channel, Endpoint};

/// How a link connects. By default in plain text, the system chooses where from, and it waits for
/// nobody.
#[derive(Debug, Clone, Default)]
pub(crate) struct Dialling {
    /// Who the agent is.
    pub(crate) identities: Option<Identities>,
    /// Keeps the certificate, unless others share it.
    pub(crate) membership: Option<Membership>,
    /// The address to come from. One address has some 28,000 ports for connections to one master.
    pub(crate) source: Option<IpAddr>,
    /// By what masters know it again, where others share the identity.
    pub(crate) sessions: Option<Sessions>,
    /// How many of those that share it may be connecting at once.
    pub(crate) turns: Option<Arc<Semaphore>>,
}

impl Dialling {
    /// Waits until it is this link's turn, which is over when the answer is dropped.
    async fn turn(&self) -> Option<SemaphorePermit<'_>> {
        // It is never closed; without a turn the link would merely not wait.
        self.turns.as_ref()?.acquire().await.ok()
    }

    /// Connects to a master. The error is for the log.
    pub(crate) async fn connect(&self, master: &str, within: Duration) -> Result<Channel, String> {
        let _turn = self.turn().await;
        let identity = self.identities.as_ref().and_then(|identities| identities.borrow().clone());
        let connector = match &self.sessions {
            Some(sessions) => MasterConnector::new(identity).with_sessions(sessions),
            None => MasterConnector::new(identity),
        };
        let Some(source) = self.source else { return connector.connect(master, within).await };
        let endpoint = Endpoint::from_shared(format!("http://{master}"));
        let endpoint = endpoint.map_err(|error| error.to_string())?;
        let dial = tower::service_fn(move |to| {
            let connector = connector.clone();
            async move { connector.handshake(connect_from(source, to).await?).await }
        });
        match timeout(within, open_channel(endpoint, tower::util::BoxService::new(dial))).await {
            Ok(connected) => connected.map_err(|error| root_cause(&error)),
            Err(_) => Err(format!("no connection within {within:?}")),
        }
    }
}

async fn connect_from(source: IpAddr, to: Uri) -> io::Result<TcpStream> {
    let (host, port) = (to.host().unwrap_or_default(), to.port_u16().unwrap_or(80));
    // An IPv6 address is in brackets in a URI.
    let host = host.trim_start_matches('[').trim_end_matches(']');
    let same_family = |to: &SocketAddr| to.is_ipv4() == source.is_ipv4();
    let address = lookup_host((host, port)).await?.find(same_family).ok_or_else(|| {
        let why = format!("{host} has no address that can be reached from {source}");
        io::Error::new(io::ErrorKind::AddrNotAvailable, why)
    })?;
    let socket = if source.is_ipv4() { TcpSocket::new_v4()? } else { TcpSocket::new_v6()? };
    // The port is chosen when it connects: choosing it before takes the kernel a search through all
    // that the address has open. An old one chooses before.
    let _ = setsockopt(&socket, sockopt::IpBindAddressNoPort, &true);
    socket.bind(SocketAddr::new(source, 0))?;
    let stream = socket.connect(address).await?;
    set_options(&stream)?;
    Ok(stream)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_link_comes_from_the_address_that_it_is_given() {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.expect("a free port");
        let address = listener.local_addr().expect("it is bound");
        let to: Uri = format!("http://{address}").parse().expect("an address is a URI");
        let _stream = connect_from([127, 0, 0, 9].into(), to.clone()).await.expect("it listens");
        let (_, peer) = listener.accept().await.expect("somebody comes");
        assert_eq!(peer.ip(), IpAddr::from([127, 0, 0, 9]));
        let error = connect_from(IpAddr::from([0; 16]), to).await.expect_err("another family");
        assert_eq!(error.kind(), io::ErrorKind::AddrNotAvailable);
    }
}
