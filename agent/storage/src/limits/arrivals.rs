//! Limits the data that the agent itself writes to a volume: in an import, a restore or a move. No task writes it, so
//! no eviction would stop it.
//!
//! A namespace's use is that of the last count. An agent learns the quota only after it has got the
//! namespace's first task or volume, and applies none before that. A restore is judged by the
//! snapshot's size, in which the holes of sparse files count as data.

use std::io::{self, Read};
use std::path::PathBuf;
use std::time::Duration;

use super::host;
use super::state::{Limits, bytes, mib};

/// A stream is checked each time that it has brought so much.
const STEP_BYTES: u64 = 1 << 20;

/// Data on its way into a volume.
#[derive(Debug)]
pub struct Arrival {
    pub limits: Limits,
    /// A directory on the volume's disk.
    pub directory: PathBuf,
    /// The namespace whose use it adds to. `None` if it takes the place of other data.
    pub namespace: Option<String>,
}

/// A stream that fails when its arrival has to stop.
struct Limited<R> {
    arrival: Arrival,
    stream: R,
    arrived_bytes: u64,
}

impl Arrival {
    /// Makes `stream` fail when the data has to stop.
    pub fn limit(self, stream: impl Read) -> impl Read {
        Limited { arrival: self, stream, arrived_bytes: 0 }
    }

    /// Refuses data of a known size before it begins. A program may allocate a whole file at once.
    pub fn admit(&self, expected_bytes: u64) -> io::Result<()> {
        self.check(0, expected_bytes)
    }

    /// Why the disk can't take a temporary copy of this size. It isn't needed, so this holds without enforcement too.
    pub(crate) fn lack_of_room(&self, expected_bytes: u64) -> Option<String> {
        self.disk_refusal(expected_bytes)
    }

    /// Returns why the data has to stop, when it has to. It is for data that another program writes.
    pub(crate) async fn until_refused(&self) -> io::Error {
        loop {
            if let Err(refusal) = self.check(0, 0) {
                return refusal;
            }
            self.limits.pause(Duration::MAX).await;
        }
    }

    fn check(&self, arrived_bytes: u64, expected_bytes: u64) -> io::Result<()> {
        if !self.limits.policy().enforce {
            return Ok(());
        }
        let refusal = self
            .quota_refusal(arrived_bytes + expected_bytes)
            .or_else(|| self.disk_refusal(expected_bytes));
        refusal.map_or(Ok(()), |why| Err(io::Error::new(io::ErrorKind::QuotaExceeded, why)))
    }

    fn quota_refusal(&self, arrived_bytes: u64) -> Option<String> {
        let (name, state) = (self.namespace.as_ref()?, self.limits.lock());
        let limits = state.policy.namespaces.get(name)?;
        let here = state.counted.namespaces.get(name).copied().unwrap_or(0);
        let used = here.saturating_add(bytes(limits.disk_elsewhere_mib));
        let quota = bytes(limits.disk_quota_mib?);
        (used.saturating_add(arrived_bytes) > quota).then(|| {
            format!(
                "the namespace {name} has no room for the data: it uses {} MiB of disk, and its quota is {} MiB",
                mib(used),
                mib(quota)
            )
        })
    }

    fn disk_refusal(&self, expected_bytes: u64) -> Option<String> {
        let (_, disk) = host::disk(&self.directory)?;
        let mut afterwards = disk;
        afterwards.free.bytes = disk.free.bytes.saturating_sub(expected_bytes);
        afterwards.is_short().then(|| {
            format!(
                "the host's disk has no room for the data: {} MiB and {} inodes are free, and a reserve is kept for running tasks",
                mib(disk.free.bytes),
                disk.free.inodes
            )
        })
    }
}

impl<R: Read> Read for Limited<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let (count, steps) = (self.stream.read(buffer)?, self.arrived_bytes / STEP_BYTES);
        self.arrived_bytes += count as u64;
        if self.arrived_bytes / STEP_BYTES > steps {
            self.arrival.check(self.arrived_bytes, 0)?;
        }
        Ok(count)
    }
}

#[cfg(test)]
mod tests {
    use meros_link::usage::{NamespaceLimits, Policy};

    use super::*;

    #[test]
    fn data_that_would_fill_the_disk_is_refused_before_it_begins() {
        let (limits, directory) = (Limits::default(), std::env::temp_dir());
        limits.follow(Policy { enforce: true, ..Policy::default() });
        let (_, disk) = host::disk(&directory).expect("it exists");
        let refusal = Arrival { limits, directory, namespace: None }.admit(disk.total.bytes);
        assert_eq!(refusal.map_err(|error| error.kind()), Err(io::ErrorKind::QuotaExceeded));
    }

    #[test]
    fn a_stream_stops_at_an_enforced_quota_unless_it_replaces_data() {
        for (enforce, namespace, sent_mib, passes) in [
            (true, Some("shop"), 3, true),
            (true, Some("shop"), 4, false),
            (true, None, 4, true),
            (false, Some("shop"), 4, true),
        ] {
            let (limits, mut policy) = (Limits::default(), Policy { enforce, ..Policy::default() });
            let (disk_quota_mib, disk_elsewhere_mib) = (Some(10.0), 7.0);
            let shop = NamespaceLimits { disk_quota_mib, disk_elsewhere_mib, ..Default::default() };
            policy.namespaces.insert("shop".to_owned(), shop);
            limits.follow(policy);
            let namespace = namespace.map(str::to_owned);
            let arrival = Arrival { limits, directory: PathBuf::new(), namespace };
            let mut stream = arrival.limit(io::repeat(1).take(sent_mib << 20));
            let copied = io::copy(&mut stream, &mut io::sink());
            assert_eq!(copied.is_ok(), passes, "{copied:?}");
        }
    }
}
