//! An NFS export. A child process mounts it, since a mount waits as long as its server is silent.
//!
//! The agent needs the program `mount`, but not `mount.nfs`. The driver was tested with NFS 4
//! against nfs-ganesha.

use std::net::IpAddr;
use std::path::PathBuf;
use std::process::Stdio;

use meros_runtime::spawn::spawn_blocking;
use rustix::io::Errno;
use rustix::mount::UnmountFlags;
use tokio::time::timeout;

use super::{Driver, Opened, STEP_WAIT_MAX, Step};
use crate::volumes::folder::unless_missing;

pub(super) struct Nfs<'a> {
    pub(super) file_system: &'a str,
    pub(super) device: &'a str,
    pub(super) options: &'a str,
    pub(super) point: PathBuf,
}

impl Driver for Nfs<'_> {
    fn has_mounts(&self) -> bool {
        true
    }

    fn mount(&self) -> Step<'_, Opened> {
        Box::pin(async {
            let late = |_| Err(format!("no answer within {} s", STEP_WAIT_MAX.as_secs()));
            let mounted = timeout(STEP_WAIT_MAX, self.run_mount()).await.unwrap_or_else(late);
            mounted.map_err(|why| format!("mount {}: {why}", self.device))?;
            Ok(Opened::at(self.point.clone()))
        })
    }

    fn unmount(&self) -> Step<'_, ()> {
        let point = self.point.clone();
        let detach = move || {
            match rustix::mount::unmount(&point, UnmountFlags::DETACH | UnmountFlags::NOFOLLOW) {
                // It isn't mounted, or the agent can't have mounted it.
                Ok(()) | Err(Errno::INVAL | Errno::NOENT | Errno::PERM) => {}
                Err(error) => return Err(error.into()),
            }
            // This fails for a mount point.
            unless_missing(std::fs::remove_dir(point)).map(drop)
        };
        Box::pin(async {
            let detached = timeout(STEP_WAIT_MAX, spawn_blocking(detach)).await;
            let detached = detached.map_err(|_| "the unmount hangs")?;
            detached.map_err(std::io::Error::other).flatten().map_err(|it| format!("unmount: {it}"))
        })
    }
}

impl Nfs<'_> {
    async fn run_mount(&self) -> Result<(), String> {
        let options = self.kernel_options().await?;
        tokio::fs::create_dir_all(&self.point).await.map_err(|it| it.to_string())?;
        let mut mount = tokio::process::Command::new("mount");
        // `-i`: without `mount.nfs`, as in Docker. So there is one process to kill, and no package to install.
        mount.args(["-i", "-n", "-t", self.file_system, "-o", &options, self.device]);
        let ended = mount.arg(&self.point).stdin(Stdio::null()).kill_on_drop(true).output().await;
        let ended = ended.map_err(|error| format!("run `mount`: {error}"))?;
        let said = String::from_utf8_lossy(&ended.stderr);
        let why = || format!("{:.300}", said.lines().next().unwrap_or("`mount` has failed"));
        ended.status.success().then_some(()).ok_or_else(why)
    }

    /// The kernel takes only an address. The server's files get no rights on the host.
    async fn kernel_options(&self) -> Result<String, String> {
        let (named, mut others): (Vec<_>, Vec<_>) =
            self.options.split_terminator(',').partition(|it| it.starts_with("addr="));
        let of_device = || self.device.split_once(":/").unwrap_or_default().0;
        let host = named.last().map_or_else(of_device, |it| &it["addr=".len()..]);
        let address = format!("addr={}", resolve(host.trim_matches(['[', ']'])).await?);
        others.extend([&*address, "nosuid", "nodev"]);
        Ok(others.join(","))
    }
}

async fn resolve(host: &str) -> Result<IpAddr, String> {
    let found = tokio::net::lookup_host((host, 0)).await.map_err(|it| format!("{host}: {it}"))?;
    found.map(|it| it.ip()).min().ok_or_else(|| format!("{host} has no address"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn the_kernel_gets_an_address_and_the_last_word_is_ours() {
        for (device, options, expected) in [
            (":/a", "addr=localhost,nfsvers=4,suid", "nfsvers=4,suid,addr=127.0.0.1,nosuid,nodev"),
            ("[::1]:/a", "", "addr=::1,nosuid,nodev"),
        ] {
            let nfs = Nfs { file_system: "nfs", device, options, point: PathBuf::new() };
            assert_eq!(nfs.kernel_options().await.as_deref(), Ok(expected));
        }
    }
}
