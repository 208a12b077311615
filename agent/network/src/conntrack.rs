//! Raises the limits of the kernel's connection tracking, on which every translated connection depends.
//!
//! A higher value of the operator stays. The size of the table is the whole machine's, and the kernel lets only
//! the first network namespace change it.

use std::fs::{self, File};
use std::io;

use meros_runtime::spawn::spawn;
use rustix::fs::inotify::{self, CreateFlags, WatchFlags};
use tokio::net::unix::pipe;
use tokio::time::sleep;
use tracing::{debug, info};

use crate::table_guard::{PAUSE, TableGuard};

/// A setting in `net.netfilter`, and its lowest value.
pub(crate) struct Minimum(&'static str, u64);

/// The seconds for which a half-closed connection may be idle. The kernel's default is 60; this is kube-proxy's.
pub(crate) const CLOSE_WAIT: Minimum = Minimum("nf_conntrack_tcp_timeout_close_wait", 3_600);
/// The kernel's defaults on a host with more than 4 GiB are both 262,144. A gateway alone may need 100,000 entries.
const TABLE_SIZE: [Minimum; 2] =
    [Minimum("nf_conntrack_buckets", 65_536), Minimum("nf_conntrack_max", 262_144)];

impl Minimum {
    /// Does nothing if the kernel tracks no connections, or the setting is read-only here.
    pub(crate) fn raise(&self) {
        let Self(setting, minimum) = *self;
        let read = fs::read_to_string(self.path()).ok();
        let Some(value) = read.and_then(|text| text.trim().parse().ok()) else { return };
        if self.is_above(value) {
            match fs::write(self.path(), minimum.to_string()) {
                Ok(()) => {
                    info!(setting, from = value, to = minimum, "raised a limit of the kernel");
                }
                Err(error) => debug!(setting, %error, "could not raise a limit of the kernel"),
            }
        }
    }

    /// A table of size 0 has no limit.
    fn is_above(&self, value: u64) -> bool {
        (1..self.1).contains(&value)
    }

    fn path(&self) -> String {
        format!("/proc/sys/net/netfilter/{}", self.0)
    }
}

/// Raises the limits now, and whenever another program writes one, as `sysctl --system` may. Call it after a first
/// use of nftables has loaded the kernel's module.
pub fn guard_conntrack() -> TableGuard {
    let watched = watch().inspect_err(|error| debug!(%error, "not watching conntrack's limits"));
    all().for_each(Minimum::raise);
    TableGuard::of(watched.ok().map(|(events, files)| spawn(restore(events, files))))
}

fn all() -> impl Iterator<Item = &'static Minimum> {
    TABLE_SIZE.iter().chain([&CLOSE_WAIT])
}

/// The kernel reports writes only while the files stay open: otherwise it may give them new inodes.
fn watch() -> io::Result<(pipe::Receiver, Vec<File>)> {
    let events = inotify::init(CreateFlags::CLOEXEC | CreateFlags::NONBLOCK)?;
    let mut files = Vec::new();
    for path in all().map(Minimum::path) {
        let Ok(file) = File::open(&path) else { continue };
        inotify::add_watch(&events, &*path, WatchFlags::MODIFY)?;
        files.push(file);
    }
    Ok((pipe::Receiver::from_owned_fd_unchecked(events)?, files))
}

async fn restore(events: pipe::Receiver, _open: Vec<File>) {
    while events.readable().await.is_ok() {
        while events.try_read(&mut [0; 1_024]).is_ok() {}
        all().for_each(Minimum::raise);
        sleep(PAUSE).await;
    }
}
