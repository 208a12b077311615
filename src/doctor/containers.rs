//! Checks cgroups, namespaces and Docker.

use std::io::{self, Read, Write};
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::time::Duration;

use meros_agent::host_probes;

use super::{Finding, is_root};
use crate::containerizers;

const DOCKER_PATIENCE: Duration = Duration::from_secs(5);

pub(super) struct Docker {
    pub(super) is_usable: bool,
    pub(super) finding: Finding,
}

pub(super) fn cgroups() -> Vec<Finding> {
    let remedy = match is_root() {
        true => {
            "mount /sys/fs/cgroup writable, and boot with `cgroup_enable=memory` if memory is missing"
        }
        false => "run the agent as root",
    };
    let notices = host_probes::cgroup_notices();
    if notices.is_empty() {
        return vec![Finding::Fine("tasks are limited in CPU and memory".to_owned())];
    }
    notices.iter().map(|notice| Finding::Warning(format!("{notice}; {remedy}"))).collect()
}

pub(super) fn namespaces(has_docker: bool) -> Vec<Finding> {
    let finding = match (host_probes::without_namespaces(), host_probes::single_user()) {
        (Some(why), _) if has_docker => {
            Finding::Warning(format!("images run only with Docker, because {why}"))
        }
        (Some(why), _) => Finding::Problem(format!("no image can run, because {why}")),
        (None, Some(why)) => Finding::Warning(format!(
            "without Docker, images such as redis and postgres can't start, because {why}"
        )),
        (None, None) => Finding::Fine("images run without Docker".to_owned()),
    };
    [finding].into_iter().chain(package_without_ids(Path::new("/etc/meros"))).collect()
}

/// An installation that was upgraded has no ids for images. Only root can read its settings.
fn package_without_ids(settings: &Path) -> Option<Finding> {
    let read = |file| std::fs::read_to_string(settings.join(file));
    let both = read("agent.env").ok()? + "\n" + &read("agent-ids.env").unwrap_or_default();
    let has_ids = both.lines().any(|line| line.trim_start().starts_with("MEROS_USERNS_REMAP="));
    (!has_ids).then(|| {
        Finding::Warning(
            "without Docker, the package's agent runs images as meros-task, which most can't start as: set \
             MEROS_USERNS_REMAP=1500000000 in /etc/meros/agent.env"
                .to_owned(),
        )
    })
}

pub(super) fn docker() -> Docker {
    let socket = match crate::dev::docker_flags() {
        Ok(flags) => flags.socket(),
        Err(error) => {
            return Docker { is_usable: false, finding: Finding::Problem(error.to_string()) };
        }
    };
    let shown = socket.display();
    let finding = if !meros_docker::socket_exists(&socket) {
        Finding::Fine(format!("not used: there is no {shown}"))
    } else if let Some(why) = containerizers::refusal(&socket) {
        Finding::Warning(format!("not used, because {why}"))
    } else if let Err(error) = ping(&socket) {
        Finding::Problem(format!(
            "the daemon behind {shown} doesn't answer ({error}), and images would wait for it: start it, or remove \
             the socket"
        ))
    } else {
        let finding = Finding::Fine(format!("the daemon behind {shown} answers"));
        return Docker { is_usable: true, finding };
    };
    Docker { is_usable: false, finding }
}

fn ping(socket: &Path) -> io::Result<()> {
    let mut daemon = UnixStream::connect(socket)?;
    daemon.set_read_timeout(Some(DOCKER_PATIENCE))?;
    daemon.write_all(b"GET /_ping HTTP/1.0\r\n\r\n")?;
    let mut status = [0; b"HTTP/1.0 200".len()];
    daemon.read_exact(&mut status).map_err(|error| match error.kind() {
        io::ErrorKind::WouldBlock => io::ErrorKind::TimedOut.into(),
        _ => error,
    })?;
    match status.ends_with(b" 200") {
        true => Ok(()),
        false => Err(io::Error::other(status.escape_ascii().to_string())),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_package_without_ids_for_images_is_noticed() {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let write = |name, text| std::fs::write(dir.path().join(name), text).expect("writable");
        assert_eq!(package_without_ids(dir.path()), None);
        write("agent.env", "#MEROS_USERNS_REMAP=1");
        assert!(package_without_ids(dir.path()).is_some());
        write("agent-ids.env", "MEROS_USERNS_REMAP=1500000000\n");
        assert_eq!(package_without_ids(dir.path()), None);
    }
}
