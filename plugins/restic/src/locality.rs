//! Judges whether a repository would be lost with this host.
//!
//! Only a network file system or a bucket with another host's address is known to outlast it. For other storage the
//! admin's word counts, but never for the file system of the role's own data: there, a mount is missing.

use std::net::{IpAddr, SocketAddr, UdpSocket};
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use meros_proto::mount_table::FileSystem;
use tokio::fs;

use crate::{Repository, Restic};

impl Restic {
    /// Why the repository would be lost with this host, with the remedy.
    pub(crate) async fn why_local(&self) -> Option<String> {
        let Repository { destination, folder } = &self.repository;
        let url = &destination.url;
        let finding = if destination.is_directory() {
            let found = device_of(&Path::new(url).join(folder)).await;
            if found == device_of(&self.cache).await {
                return Some(format!(
                    "{url} is on the same file system as the data. Use a bucket, or mount another host's storage there"
                ));
            }
            let mounts = fs::read_to_string("/proc/self/mountinfo").await.unwrap_or_default();
            let is_remote = found.is_some_and(|device| is_remote(&mounts, device, is_own));
            (!is_remote).then_some("is on a disk of that host")
        } else {
            is_own_server(url).await.then_some("is served by that host")
        };
        finding.filter(|_| !destination.is_external).map(|finding| {
            format!("{url} {finding}. If its data outlasts the host, set the destination with --external")
        })
    }
}

async fn device_of(path: &Path) -> Option<u64> {
    fs::metadata(path).await.ok().map(|found| found.dev())
}

/// Whether another host serves the file system with this device number.
fn is_remote(mountinfo: &str, device: u64, is_own: impl Fn(IpAddr) -> bool) -> bool {
    FileSystem::of_device(mountinfo, device)
        .is_some_and(|found| found.is_remote() && !found.server().is_some_and(is_own))
}

/// A name that can't be resolved here is one that a proxy resolves.
async fn is_own_server(url: &str) -> bool {
    let server = url.split('/').nth(2).unwrap_or_default();
    let has_port = server.rsplit_once(':').is_some_and(|(_, port)| port.parse::<u16>().is_ok());
    let server = if has_port { server.to_owned() } else { format!("{server}:443") };
    let found = tokio::net::lookup_host(server).await;
    found.is_ok_and(|mut addresses| addresses.all(|address| is_own(address.ip())))
}

/// The kernel reaches an address of this host from that same address. No packet is sent.
fn is_own(address: IpAddr) -> bool {
    let source = || {
        let socket = UdpSocket::bind(if address.is_ipv4() { "0.0.0.0:0" } else { "[::]:0" })?;
        socket.connect(SocketAddr::new(address, 9)).and_then(|()| socket.local_addr())
    };
    address.is_loopback() || source().is_ok_and(|source| source.ip() == address)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_file_system_that_another_host_serves_is_remote() {
        let mounts = "\
22 1 254:0 / / rw - ext4 /dev/vda rw
30 22 0:51 / /mnt/nas rw shared:9 - nfs4 nas:/export rw,vers=4.2,clientaddr=10.0.0.1,addr=10.0.0.2
31 22 0:52 / /mnt/self rw - nfs4 node1:/export rw,clientaddr=10.0.0.1,addr=10.0.0.1
32 22 0:300 / /mnt/smb rw - cifs //nas/share rw,addr=10.0.0.2
33 22 0:53 / /mnt/memory rw - tmpfs tmpfs rw
34 22 8:17 / /mnt/usb rw - fuseblk /dev/sdb1 rw";
        let is_own = |address: IpAddr| address == IpAddr::from([10, 0, 0, 1]);
        for (device, expected) in [
            (0xFE00, false),
            (51, true),
            (52, false),
            (0x10_002C, true),
            (53, false),
            (0x811, false),
            (99, false),
        ] {
            assert_eq!(is_remote(mounts, device, is_own), expected, "{device}");
        }
    }

    #[tokio::test]
    async fn a_bucket_on_loopback_is_on_this_host() {
        for url in ["s3:http://127.0.0.1:9000/bucket", "s3:https://[::1]/bucket/prefix"] {
            assert!(is_own_server(url).await, "{url}");
        }
    }
}
