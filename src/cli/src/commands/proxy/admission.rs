//! Who may use the proxy, and with it the user's token.

use std::net::IpAddr;

use http::HeaderMap;
use http::header::{HOST, ORIGIN, USER_AGENT, VIA};
use http::uri::Authority;
use meros_proto::caller::Caller;
use meros_runtime::client_socket::ClientSocket;
use meros_runtime::http::browser::SEC_FETCH_SITE;
use meros_runtime::server::Connection;
use tokio::task::spawn_blocking;

/// Marks the requests that a proxy sends.
pub(super) const VIA_PROXY: &str = "1.1 meros-proxy";

#[derive(Debug, Clone, Copy)]
pub(super) enum Clients {
    OwnUser,
    /// Only those of them that have the own user too.
    DescendantsOf(i32),
}

impl Clients {
    /// The error is for the client.
    pub(super) async fn admit(
        self,
        connection: &Connection,
        headers: &HeaderMap,
    ) -> Result<(), &'static str> {
        check_headers(headers)?;
        let (client, server) = (connection.peer, connection.own);
        let recognize = || async move {
            let is_admitted = spawn_blocking(move || {
                let socket = ClientSocket::find(std::process::id().cast_signed(), client, server);
                socket.is_some_and(|socket| self.include(socket))
            });
            is_admitted.await.unwrap_or(false).then(|| Caller::anonymous(Some(client)))
        };
        match (connection.recognized.get_or_init(recognize).await, self) {
            (Some(_), _) => Ok(()),
            (None, Self::OwnUser) => {
                Err("This `meros proxy` serves only the user who has started it")
            }
            (None, Self::DescendantsOf(_)) => {
                Err("This `meros proxy` serves only the program that it has started")
            }
        }
    }

    fn include(self, socket: ClientSocket) -> bool {
        socket.uid == rustix::process::geteuid().as_raw()
            && match self {
                Self::OwnUser => true,
                Self::DescendantsOf(root) => socket.is_held_in_tree(root),
            }
    }
}

/// Any page could make the user's browser send requests here, or have its own name resolve to 127.0.0.1.
fn check_headers(headers: &HeaderMap) -> Result<(), &'static str> {
    let text = |name| headers.get(name).map(|value| value.to_str().unwrap_or_default());
    if text(ORIGIN).or(text(SEC_FETCH_SITE)).is_some()
        || text(USER_AGENT).is_some_and(|agent| agent.starts_with("Mozilla/"))
    {
        return Err("`meros proxy` serves no browsers: open the cluster's own address");
    }
    if text(HOST).is_some_and(|host| !is_loopback(host)) {
        return Err("Address `meros proxy` as localhost or 127.0.0.1");
    }
    match text(VIA) {
        Some(VIA_PROXY) => {
            Err("This is a `meros proxy`, not the cluster: name that with --master or a context")
        }
        _ => Ok(()),
    }
}

fn is_loopback(host: &str) -> bool {
    host.parse::<Authority>().is_ok_and(|authority| {
        let name = authority.host();
        name.eq_ignore_ascii_case("localhost")
            || name.parse().is_ok_and(|ip: IpAddr| ip.is_loopback())
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn browsers_other_names_and_loops_are_refused() {
        for (name, value, is_admitted) in [
            ("host", "127.0.0.1:5050", true),
            ("host", "LOCALHOST", true),
            ("user-agent", "python-requests/2.32", true),
            ("host", "localhost.example.com:5050", false),
            ("origin", "http://localhost:5050", false),
            ("sec-fetch-site", "none", false),
            ("user-agent", "Mozilla/5.0", false),
            ("via", VIA_PROXY, false),
        ] {
            let headers = HeaderMap::from_iter([(name.parse().unwrap(), value.parse().unwrap())]);
            assert_eq!(check_headers(&headers).is_ok(), is_admitted, "{name}: {value}");
        }
    }
}
