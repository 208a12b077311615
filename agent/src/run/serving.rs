//! Serves the agent's API on its port, and the executors' part of it on their socket.

use std::net::{IpAddr, SocketAddr};
use std::path::Path;
use std::sync::Arc;

use meros_runtime::http::browser::BrowserPolicy;
use meros_runtime::server::{self, Bound, Connection};
use meros_runtime::tls::accept::Security;
use tokio::net::{TcpListener, UnixListener};

use super::upkeep::Upkeep;
use crate::api::{self, Api, ForExecutors, Route};
use crate::config::Config;
use crate::error::RunError;
use crate::executor::socket;

/// Opened first, so that a taken port stops the agent before it changes anything.
pub(super) struct Listeners {
    ip: IpAddr,
    port: TcpListener,
    executors: Option<UnixListener>,
}

impl Listeners {
    pub(super) async fn open(
        config: &Config,
        socket: Option<&Path>,
    ) -> Result<(Self, Bound), RunError> {
        let (port, bound) = server::listen(SocketAddr::new(config.ip, config.port)).await?;
        let executors = match socket {
            Some(path) => Some(
                socket::listen(path, config.switch_user)
                    .await
                    .map_err(|error| RunError::Socket { path: path.to_owned(), error })?,
            ),
            None => None,
        };
        Ok((Self { ip: bound.address.ip(), port, executors }, bound))
    }

    /// Serves until the result is stopped.
    pub(super) fn serve(self, api: Api, hostname: &str, security: Option<Security>) -> Upkeep {
        let (api, mut serving) = (Arc::new(api), Upkeep::default());
        let recovery = Arc::clone(&api).recover_backups();
        serving.spawn("backups", async |done| _ = done.run_until_cancelled(recovery).await);
        if let Some(listener) = self.executors {
            let api = ForExecutors(Arc::clone(&api));
            serving.spawn("executors' socket", |done| {
                api::serve(api, listener, BrowserPolicy::default(), None, done)
            });
        }
        let browsers = BrowserPolicy::new(self.ip, hostname);
        let security = security.map(|security| security.except(needs_no_tls));
        serving.spawn("api", |done| api::serve(api, self.port, browsers, security, done));
        serving
    }
}

/// Executors are told an address without a scheme, and speak plain text to it. They may be on a bridge. Those
/// that launch nested containers also use the operator API. The API gives the state in plain text only to executors.
fn needs_no_tls(path: &str, connection: &Connection) -> bool {
    path == Route::Health.path()
        || path == Route::State.path()
        || path.ends_with(Route::Executor.path())
        || (connection.is_local && path.ends_with(Route::Operator.path()))
}
