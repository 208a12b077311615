//! Which container runtimes an agent has beside the built-in one: `--containerizers`, and the flags of Docker.

use std::path::Path;
use std::sync::Arc;

use meros_plugin_api::container_runtime::RuntimeFactory;
use meros_proto::containers::RuntimeKind;
use rustix::fs::{Access, AtFlags, CWD};
use tracing::{info, warn};

/// The runtimes that `named` lists. Without such a list there is Docker if its socket exists and may
/// be opened; the daemon itself may come later. Otherwise it stands by for the containers of the previous agent.
///
/// # Errors
/// What is wrong with a flag, in a line for the operator.
pub(crate) fn factories(
    named: Option<&[RuntimeKind]>,
    docker: &meros_docker::Flags,
) -> Result<Vec<Arc<dyn RuntimeFactory>>, String> {
    let socket = docker.socket();
    match (has_docker(named, &socket), named, refusal(&socket)) {
        (false, Some(_), _) => return Ok(Vec::new()),
        (false, None, _) => {
            if docker.docker_socket.is_some() {
                info!(
                    socket = %socket.display(),
                    "no Docker, because its socket is missing; --containerizers=docker,mesos waits for it"
                );
            }
            return Ok(vec![docker.standby_factory()?]);
        }
        (true, None, Some(why)) => {
            warn!("images run without Docker, because {why}");
            return Ok(vec![docker.standby_factory()?]);
        }
        (true, Some(_), Some(why)) => warn!("Docker containers can't start, because {why}"),
        (true, _, None) => {}
    }
    info!(socket = %socket.display(), "Docker containers run on the daemon behind this socket");
    Ok(vec![docker.factory()?])
}

/// Why this process may not connect to the socket, with the remedy. Connecting would start a daemon on demand.
pub(crate) fn refusal(socket: &Path) -> Option<String> {
    let access = rustix::fs::accessat(CWD, socket, Access::WRITE_OK, AtFlags::EACCESS);
    (access == Err(rustix::io::Errno::ACCESS)).then(|| {
        format!(
            "this user may not open {}: to use Docker, join the group docker and log in again",
            socket.display()
        )
    })
}

fn has_docker(named: Option<&[RuntimeKind]>, socket: &Path) -> bool {
    match named {
        Some(named) => named.contains(&RuntimeKind::Docker),
        None => meros_docker::socket_exists(socket),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::net::UnixListener;

    #[test]
    fn docker_is_there_when_it_is_named_or_when_nothing_is_and_its_socket_exists() {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let (there, missing) = (dir.path().join("there"), dir.path().join("missing"));
        let _listener = UnixListener::bind(&there).expect("a new path");
        let (mesos, docker) = (RuntimeKind::Mesos, RuntimeKind::Docker);
        for (named, socket, expected) in [
            (None, &there, true),
            (None, &missing, false),
            (Some(&[mesos][..]), &there, false),
            (Some(&[docker, mesos][..]), &missing, true),
        ] {
            assert_eq!(has_docker(named, socket), expected, "{named:?} {}", socket.display());
        }
    }
}
