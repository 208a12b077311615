//! The life of a gateway process: start or take over, serve, drain.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use meros_proxy::Proxy;
use meros_runtime::private;
use meros_runtime::server::Bound;
use meros_runtime::tls::Party;
use meros_runtime::tls::enrol::JoinError;
use meros_runtime::tls::membership::Membership;
use rustix::process::{Resource, getrlimit};
use tokio::sync::oneshot;
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;
use tracing::{info, warn};

use crate::ports::Ports;
use crate::saved::Saved;
use crate::status::StatusPort;
use crate::takeover::{Inheritance, Ownership, Successor};
use crate::{Config, link};

/// After an upgrade, a connection that has been idle for this long is closed. Busier ones end with an answer that
/// says so, because closing them would cross their next request.
const UPGRADE_IDLE_TIMEOUT: Duration = Duration::from_secs(10);
/// The same when the gateway stops.
const STOP_IDLE_TIMEOUT: Duration = Duration::from_millis(500);
/// How long requests may go on when the gateway stops.
const STOP_SECONDS_MAX: u64 = 10;

/// Why a gateway didn't start. Each message is one line for the operator.
#[derive(Debug, thiserror::Error)]
pub enum RunError {
    /// Also if the process that has it doesn't hand over.
    #[error("cannot use the work directory {}: {}; choose another with --work-dir", .0.display(), .1)]
    WorkDir(PathBuf, io::Error),
    /// It got no certificate.
    #[error(transparent)]
    Join(#[from] JoinError),
    /// The status port can't be opened.
    #[error("cannot listen on {0}: {1}; choose another address with --status-address")]
    Status(std::net::SocketAddr, io::Error),
    /// Its threads or its access log.
    #[error("{0}")]
    Proxy(io::Error),
}

/// What the parts of the role share.
pub(crate) struct Gateway {
    pub(crate) config: Config,
    pub(crate) membership: Membership,
    pub(crate) proxy: Arc<Proxy>,
    pub(crate) ports: Ports,
    pub(crate) saved: Saved,
    pub(crate) is_connected: AtomicBool,
}

/// Runs a gateway until `stop` is cancelled or another process has taken over, and its requests have ended.
/// `bound` gets the status address once it serves.
///
/// # Errors
/// It couldn't start. A gateway that it was to replace goes on.
pub async fn run(
    mut config: Config,
    stop: CancellationToken,
    bound: oneshot::Sender<Bound>,
) -> Result<(), RunError> {
    config.proxy.connections_max = affordable_connections(config.proxy.connections_max);
    let Some(started) = stop.run_until_cancelled(Box::pin(start(config))).await else {
        return Ok(());
    };
    let (gateway, ownership, status) = started?;
    info!(status = %status.address, "the gateway is running");
    let _ = bound.send(Bound { address: status.address });
    let life = async {
        let successor = stop.run_until_cancelled(gateway.serve(&ownership, &status)).await;
        gateway.saved.close(&gateway.proxy).await;
        if let Some(successor) = successor {
            successor.confirm().await;
            info!("another process has taken over; finishing the open requests");
        }
        gateway.ports.close().await;
        status.close().await;
        drop(ownership);
        gateway.drain(&stop).await;
    };
    tokio::select! {
        () = Box::pin(life) => {}
        never = Box::pin(link::follow(&gateway)) => match never {},
    }
    gateway.proxy.stop().await;
    Ok(())
}

async fn start(config: Config) -> Result<(Arc<Gateway>, Ownership, StatusPort), RunError> {
    let folder = config.work_dir.clone();
    let unusable = |error| RunError::WorkDir(folder.clone(), error);
    private::make_folder_with_mode(&folder, 0o700).map_err(unusable)?;
    let identity = folder.join("identity.pem");
    let membership =
        Membership::open(&identity, Party::Gateway, config.join.as_ref(), Vec::new()).await?;
    let proxy = Arc::new(Proxy::start(config.proxy.clone()).map_err(RunError::Proxy)?);

    let (ownership, Inheritance { predecessor, status, public, routes }) =
        Ownership::acquire(&folder).await.map_err(unusable)?;
    let saved = Saved::new(&folder);
    if let Some(routes) = routes.or_else(|| saved.load()) {
        proxy.apply(routes);
    }
    let (ports, address) = (Ports::new(&config, Arc::clone(&proxy)), config.status_address);
    let gateway =
        Arc::new(Gateway { config, membership, proxy, ports, saved, is_connected: false.into() });
    let status =
        StatusPort::open(&gateway, status).map_err(|error| RunError::Status(address, error))?;
    gateway.ports.reconcile(public).await;
    if let Some(predecessor) = predecessor {
        predecessor.relieve().await.map_err(unusable)?;
    }
    Ok((gateway, ownership, status))
}

impl Gateway {
    /// Those of the flags, and those that the leader named.
    pub(crate) fn masters(&self) -> Vec<String> {
        let mut masters = self.config.masters.clone();
        let named = self.proxy.summary().cluster.masters;
        masters.extend(named.into_iter().filter(|it| !self.config.masters.contains(it)));
        masters
    }

    /// Does what only the owner of the work directory may do, until a successor serves.
    async fn serve(&self, ownership: &Ownership, status: &StatusPort) -> Successor {
        let upkeep = async {
            let renewing = self.membership.keep_asking(|| self.masters());
            tokio::join!(self.ports.keep_trying(), self.saved.keep(&self.proxy), renewing).0
        };
        let handing_over = async {
            loop {
                match self.hand_over(ownership, status).await {
                    Ok(successor) => return successor,
                    Err(error) => {
                        warn!(%error, "another process failed to take over; this one goes on");
                    }
                }
                sleep(Duration::from_millis(500)).await;
            }
        };
        tokio::select! {
            never = upkeep => match never {},
            successor = handing_over => successor,
        }
    }

    async fn hand_over(&self, ownership: &Ownership, status: &StatusPort) -> io::Result<Successor> {
        let mut successor = ownership.accept().await?;
        let mut sockets = vec![status.socket.try_clone()?];
        sockets.extend(self.ports.sockets().await?);
        successor.offer(ownership, sockets, &self.proxy.snapshot()).await?;
        Ok(successor)
    }

    async fn drain(&self, stop: &CancellationToken) {
        let draining = async {
            stop.run_until_cancelled(self.proxy.drain(UPGRADE_IDLE_TIMEOUT)).await;
            timeout(Duration::from_secs(STOP_SECONDS_MAX), self.proxy.drain(STOP_IDLE_TIMEOUT))
                .await
        };
        if !matches!(timeout(self.config.drain_timeout, draining).await, Ok(Ok(()))) {
            info!("closing the connections that are still open");
        }
    }
}

/// Leaves a third of the open files for connections to instances.
fn affordable_connections(wanted: u32) -> u32 {
    let files = getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX);
    let connections = u32::try_from(files / 3 * 2).unwrap_or(u32::MAX);
    if connections < wanted {
        info!(files, connections, "the limit of open files lowers --max-connections");
    }
    connections.min(wanted)
}
