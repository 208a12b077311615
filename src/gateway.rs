//! The gateway as a process, and its upgrade under systemd.
//!
//! A second gateway with the same work directory takes the first one's sockets over. At SIGHUP, a service starts
//! that successor from the installed program, and the successor becomes the service's main process.

use std::io;
use std::os::fd::OwnedFd;
use std::os::linux::net::SocketAddrExt as _;
use std::os::unix::net::{SocketAddr, UnixDatagram, UnixStream};
use std::path::Path;
use std::{env, process};

use meros_gateway::{Bound, Config};
use meros_plugin_api::Plugins;
use tokio::io::AsyncReadExt as _;
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::oneshot;
use tokio_util::sync::CancellationToken;
use tracing::{info, warn};

const SYSTEMD_SOCKET: &str = "NOTIFY_SOCKET";
/// Set for a successor. Its standard input is a socket, on which it reports that it has taken over.
const SUCCESSOR: &str = "SUCCESSOR_OF_MEROS";

/// Runs a gateway until `shutdown`, or until it has been replaced and has finished its requests.
pub(crate) async fn run(
    config: Config,
    _: Plugins,
    shutdown: CancellationToken,
    ready: oneshot::Sender<Bound>,
) -> Result<(), String> {
    // Now, since the path is marked as deleted once a package has replaced the file.
    let program = env::current_exe().map_err(|error| error.to_string())?;
    let mut hangups = signal(SignalKind::hangup()).map_err(|error| error.to_string())?;
    let ((serves, bound), ended) = (oneshot::channel(), CancellationToken::new());
    let serving = async {
        let _ends = ended.drop_guard_ref();
        meros_gateway::run(config, shutdown, serves).await.map_err(|error| error.to_string())
    };
    let upgrading = async {
        let Ok(bound) = bound.await else { return };
        let _ = ready.send(bound);
        if env::var_os(SUCCESSOR).is_some()
            && let Err(error) = become_main_process()
        {
            warn!(%error, "could not tell systemd of the new process");
        }
        while ended.run_until_cancelled(hangups.recv()).await.is_some() {
            if env::var_os(SYSTEMD_SOCKET).is_none() {
                info!(
                    "SIGHUP is ignored: to replace the gateway, start another with its work directory"
                );
            } else if let Err(error) = start_successor(&program).await {
                warn!(%error, "the new process did not start; this one goes on");
            }
        }
    };
    tokio::join!(serving, upgrading).0
}

/// Returns once systemd has been told of it. If this process ended earlier, systemd would stop the service.
async fn start_successor(program: &Path) -> io::Result<()> {
    let (own, theirs) = UnixStream::pair()?;
    // It becomes a child of systemd, which otherwise wouldn't notice its end.
    let mut command = tokio::process::Command::new("setsid");
    command.arg("--fork").arg(program).args(env::args_os().skip(1));
    command.env(SUCCESSOR, "1").stdin(OwnedFd::from(theirs)).status().await?;
    drop(command);
    own.set_nonblocking(true)?;
    tokio::net::UnixStream::from_std(own)?.read_u8().await.map(drop)
}

fn become_main_process() -> io::Result<()> {
    let name = env::var(SYSTEMD_SOCKET).map_err(io::Error::other)?;
    let systemd = match name.strip_prefix('@') {
        Some(name) => SocketAddr::from_abstract_name(name),
        None => SocketAddr::from_pathname(&name),
    };
    let message = format!("MAINPID={}", process::id());
    UnixDatagram::unbound()?.send_to_addr(message.as_bytes(), &systemd?)?;
    rustix::io::write(io::stdin(), b"\n")?;
    Ok(())
}
