//! TCP and HTTP checks. In a network of the built-in runtime a task may listen on its address or, as Mesos
//! required, on its own loopback.

use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;

use meros_agent_containers::containerizer::PortProxy;
use meros_agent_containers::containerizer::live::LiveContainer;
use meros_agent_core::checks::Answer;
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;

use super::http;

pub(super) struct Port {
    pub(super) address: SocketAddr,
    /// Set if it has a network namespace.
    pub(super) container: Option<Arc<LiveContainer>>,
}

impl Port {
    pub(super) async fn check_tcp(self) -> Answer {
        if let Some(container) = &self.container
            && PortProxy::connect(container, self.address.port()).await.is_ok()
        {
            return Answer::Tcp(true);
        }
        Answer::Tcp(self.is_reachable() && TcpStream::connect(self.address).await.is_ok())
    }

    pub(super) async fn check_http(
        self,
        tls: TlsConnector,
        scheme: &str,
        path: String,
        is_confined: bool,
    ) -> Answer {
        let url = |address| format!("{scheme}://{address}{path}");
        let direct = if self.is_reachable() {
            Some(http::status(&tls, &url(self.address), is_confined).await)
        } else {
            None
        };
        let inside = async {
            let container = self.container.ok_or_else(String::new)?;
            let proxy =
                PortProxy::bind((Ipv4Addr::LOCALHOST, 0).into(), container, self.address.port());
            let (url, proxy) = proxy
                .and_then(|it| Ok((url(it.address()?), it)))
                .map_err(|error| error.to_string())?;
            tokio::select! {
                status = http::status(&tls, &url, is_confined) => status,
                () = proxy.run() => Err("the container has ended".to_owned()),
            }
        };
        let status = match direct {
            Some(Ok(status)) => Ok(status),
            Some(failed) => inside.await.or(failed),
            None => inside.await,
        };
        status.map_or_else(Answer::Failed, Answer::Http)
    }

    /// Otherwise the address is the host's, where something else may listen.
    fn is_reachable(&self) -> bool {
        self.container.as_ref().is_none_or(|it| it.address() == Some(self.address.ip()))
    }
}
