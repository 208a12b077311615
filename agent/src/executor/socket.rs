//! A unix domain socket for executors that have no way to the agent's port.

use std::io;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use tokio::net::{UnixListener, UnixStream};

/// Where executors reach the agent, beside its port. Names are Mesos's.
#[derive(Debug, Clone, clap::Args)]
#[group(id = "socket")]
#[command(next_help_heading = "Executors")]
pub struct Flags {
    /// Serve the executor API on a unix domain socket, too. Executors find it by MESOS_DOMAIN_SOCKET.
    #[arg(long, env = "MEROS_HTTP_EXECUTOR_DOMAIN_SOCKETS")]
    pub http_executor_domain_sockets: bool,

    /// Where that socket is; its path has at most 107 bytes [default: agent.sock in the work directory].
    #[arg(long, env = "MEROS_DOMAIN_SOCKET_LOCATION", value_name = "PATH")]
    pub domain_socket_location: Option<PathBuf>,
}

/// The same, checked.
#[derive(Debug, Clone, Default)]
pub struct Settings {
    /// Whether there is a socket.
    pub enabled: bool,
    /// Where; `None`: in the work directory.
    pub location: Option<PathBuf>,
}

impl From<Flags> for Settings {
    fn from(flags: Flags) -> Self {
        let (enabled, location) =
            (flags.http_executor_domain_sockets, flags.domain_socket_location);
        Self { enabled, location }
    }
}

impl Settings {
    /// The flags in effect, for `/flags`.
    pub(crate) fn in_effect(&self) -> [(&'static str, String); 2] {
        let location = self.location.as_deref().unwrap_or(Path::new(""));
        [
            ("domain_socket_location", location.display().to_string()),
            ("http_executor_domain_sockets", self.enabled.to_string()),
        ]
    }

    /// Where the socket of an agent in `work_dir` is. Absolute: executors stand elsewhere.
    pub(crate) fn path(&self, work_dir: &Path) -> Option<PathBuf> {
        let path = self.location.clone().unwrap_or_else(|| work_dir.join("agent.sock"));
        self.enabled.then(|| std::path::absolute(&path).unwrap_or(path))
    }
}

/// Listens at `path`, in the place of an agent that is gone.
///
/// # Errors
/// What the system said, or that another process listens there.
pub(crate) async fn listen(path: &Path, for_all_users: bool) -> io::Result<UnixListener> {
    if UnixStream::connect(path).await.is_ok() {
        return Err(io::Error::new(io::ErrorKind::AddrInUse, "another process listens there"));
    }
    match std::fs::remove_file(path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
        _ => {}
    }
    let listener = UnixListener::bind(path)?;
    let mode = if for_all_users { 0o666 } else { 0o600 };
    std::fs::set_permissions(path, PermissionsExt::from_mode(mode))?;
    Ok(listener)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_socket_is_taken_over_from_the_dead_only() {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let settings = Settings { enabled: true, location: None };
        let path = settings.path(dir.path()).expect("it is enabled");
        let first = listen(&path, true).await.expect("nobody is there");
        let mode = |path: &Path| std::fs::metadata(path).expect("it is there").permissions().mode();
        assert_eq!(mode(&path) & 0o777, 0o666);
        let refused = listen(&path, true).await.expect_err("somebody is there");
        assert_eq!(refused.kind(), io::ErrorKind::AddrInUse);
        // Unlike closing, this also ends a copy in a program that another test is starting.
        rustix::net::shutdown(first, rustix::net::Shutdown::Both).expect("it listens");
        let _second = listen(&path, false).await.expect("nobody is there any more");
        assert_eq!(mode(&path) & 0o777, 0o600);
        assert_eq!(Settings::default().path(dir.path()), None);
    }
}
