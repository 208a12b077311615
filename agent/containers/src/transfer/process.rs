//! A container's main process, as `/proc` shows it.

use std::fs::{self, File};
use std::io;
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::fs::MetadataExt;
use std::time::Duration;

use meros_launcher::pidfd;
use meros_proto::ids::ContainerId;
use rustix::fs::{Mode, OFlags};

#[derive(Debug)]
pub struct Process {
    pub(super) pid: i32,
    pub(super) pidfd: OwnedFd,
}

impl Process {
    pub fn open(pid: i32) -> io::Result<Self> {
        Ok(Self { pid, pidfd: pidfd::open(pid)? })
    }

    /// Fails unless it has the container's sandbox among its mounts. The number that a daemon reports is that of
    /// another process if the agent has a PID namespace of its own.
    pub fn check_is_in(&self, container: &ContainerId) -> io::Result<()> {
        let mounts = self.read("mountinfo")?;
        match mounts.contains(container.as_str()) && !self.has_agents_mounts()? {
            true => Ok(()),
            false => Err(io::Error::other("the agent doesn't see the container's processes")),
        }
    }

    /// Whether the agent may use its root directory and namespaces.
    pub fn is_reachable(&self) -> bool {
        !self.root().is_err_and(|error| error.kind() == io::ErrorKind::PermissionDenied)
    }

    /// The host may show the sandbox's mounts too. A mount's id is its own in each namespace.
    fn has_agents_mounts(&self) -> io::Result<bool> {
        let own = fs::read("/proc/self/mountinfo")?;
        Ok(self.read("mountinfo")?.lines().next() == String::from_utf8_lossy(&own).lines().next())
    }

    /// Each network has its own entries in `/proc`, which all users may look at.
    pub(super) fn has_own_network(&self) -> io::Result<bool> {
        let [own, agents] = [&*self.path("net/dev"), "/proc/self/net/dev"].map(fs::metadata);
        self.checked(own?.ino() != agents?.ino())
    }

    pub(super) fn root(&self) -> io::Result<OwnedFd> {
        let flags = OFlags::PATH | OFlags::DIRECTORY | OFlags::CLOEXEC;
        self.checked(rustix::fs::open(self.path("root"), flags, Mode::empty())?)
    }

    /// Its namespace of a kind such as `user`, unless that is the agent's.
    pub(crate) fn own_namespace(&self, kind: &str) -> io::Result<Option<File>> {
        // The kernel may lack the kind.
        let Ok(ours) = fs::metadata(format!("/proc/self/ns/{kind}")) else { return Ok(None) };
        let namespace = File::open(self.path(&format!("ns/{kind}")))?;
        let is_own = namespace.metadata()?.ino() != ours.ino();
        self.checked(is_own.then_some(namespace))
    }

    /// The words of a line of its `status`, such as `Uid`.
    pub(super) fn status(&self, key: &str) -> io::Result<Vec<String>> {
        let status = self.read("status")?;
        let value = status.lines().find_map(|line| line.strip_prefix(key)?.strip_prefix(':'));
        Ok(value.unwrap_or_default().split_whitespace().map(str::to_owned).collect())
    }

    pub fn read(&self, name: &str) -> io::Result<String> {
        self.checked(String::from_utf8_lossy(&fs::read(self.path(name))?).into_owned())
    }

    pub(super) fn path(&self, name: &str) -> String {
        format!("/proc/{}/{name}", self.pid)
    }

    /// What was read by its number is its own only if it still runs.
    fn checked<T>(&self, value: T) -> io::Result<T> {
        match pidfd::wait(self.pidfd.as_fd(), Duration::ZERO) {
            true => Err(io::Error::other("the container has ended")),
            false => Ok(value),
        }
    }
}
