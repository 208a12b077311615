//! What an agent needs to know of an isolated container that an earlier one started.
//!
//! It is written before the start and not synced: no container outlives the host's page cache.

use std::net::{IpAddr, Ipv4Addr};
use std::path::{Path, PathBuf};
use std::{fs, io};

use meros_images::Digest;
use serde::{Deserialize, Serialize};

use super::request::PortMapping;

const FILE: &str = "state-v1.json";

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct State {
    /// `CLONE_NEW*` flags of the namespaces that it doesn't share with the host.
    pub(super) namespaces: i32,
    /// The host's id of its root user, if that was remapped.
    pub(super) id_offset: Option<u32>,
    /// Whether the first of `images` is its root file system.
    pub(super) has_image: bool,
    pub(super) images: Vec<Digest>,
    pub(super) stop_signal: Option<i32>,
    /// Its own or its parent's.
    pub(super) address: Option<Ipv4Addr>,
    /// The network, if the address is its own.
    pub(super) bridge: Option<String>,
    /// The cluster's networks that it or its parent is in, each as `NAMESPACE/NAME`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(super) networks: Vec<String>,
    /// For each CNI network that it or its parent is in.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(super) cni_addresses: Vec<Vec<IpAddr>>,
    /// The host's address in either.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) gateway: Option<Ipv4Addr>,
    pub(super) ports: Vec<PortMapping>,
    /// The agent forwards `ports`, not the kernel.
    pub(super) is_proxied: bool,
    /// The directory with its `hosts`, `hostname` and `resolv.conf`.
    pub(super) name_files: Option<PathBuf>,
    /// Number and identity of the process that reads its terminal.
    pub(super) terminal_relay: Option<(i32, u64)>,
    /// The named pipe that is its standard input.
    pub(super) stdin: Option<PathBuf>,
    pub(super) xfs_project: Option<u32>,
}

impl State {
    pub(super) fn has(&self, namespace: i32) -> bool {
        self.namespaces & namespace != 0
    }

    pub(super) fn read(directory: &Path) -> io::Result<Self> {
        Ok(serde_json::from_slice(&fs::read(directory.join(FILE))?)?)
    }

    pub(super) fn write(&self, directory: &Path) -> io::Result<()> {
        fs::create_dir_all(directory)?;
        fs::write(directory.join(FILE), serde_json::to_vec(self)?)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_stored_sample_is_read_completely() {
        let sample =
            Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/formats/0.2.0/provision");
        let again = serde_json::to_string(&State::read(&sample).expect("valid")).expect("JSON");
        assert_eq!(again, fs::read_to_string(sample.join(FILE)).expect("it exists").trim());
    }
}
