//! The daemon that `tests/docker/daemon` started.

use std::path::{Path, PathBuf};
use std::process::Command;

use meros_test_kit::until_true;

use crate::agent::Agent;

/// Its socket. `None`, and a line, if there is none: then a test has nothing to do.
pub(crate) fn socket() -> Option<PathBuf> {
    let socket = std::env::var_os("MEROS_TEST_DOCKER").filter(|socket| !socket.is_empty());
    if socket.is_none() {
        eprintln!("skipped: MEROS_TEST_DOCKER names no daemon's socket");
    }
    socket.map(PathBuf::from)
}

/// Runs Docker's command line.
pub(crate) fn docker(socket: &Path, arguments: &[&str]) -> String {
    let host = format!("unix://{}", socket.display());
    let output = Command::new("docker")
        .args(["--host", &host])
        .args(arguments)
        .output()
        .expect("docker runs");
    assert!(
        output.status.success(),
        "docker {arguments:?}: {}",
        String::from_utf8_lossy(&output.stderr)
    );
    String::from_utf8_lossy(&output.stdout).trim().to_owned()
}

/// The agent's containers.
pub(crate) fn containers(socket: &Path, agent: &Agent) -> String {
    let filter = format!("label={}", agent.label());
    docker(socket, &["ps", "--all", "--filter", &filter, "--format", "{{.Names}} {{.Status}}"])
}

/// Waits until nothing is left of the agent's containers.
pub(crate) async fn nothing_left(socket: &Path, agent: &Agent) {
    until_true("no container is left", async || containers(socket, agent).is_empty()).await;
}
