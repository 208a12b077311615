//! What the options of a CSI volume mean. Those that begin with `csi.` are ours, and the others the driver's.
//!
//! `csi.access-mode` is `SINGLE_NODE_WRITER`, or `MULTI_NODE_MULTI_WRITER` for a shared volume. Registered
//! storage may also have the two reader-only modes. Other options are parameters of `CreateVolume`, or the
//! context of registered storage.

use std::collections::BTreeMap;

use meros_proto::spelling::suggestion;
pub use meros_proto::v1::volume::source::csi_volume::volume_capability::access_mode::Mode as AccessMode;

use super::topology::{Segments, parse_segments};
use crate::{Volume, check_name};

/// In a volume's `driver`, it comes before the name of a CSI driver.
pub const PREFIX: &str = "csi:";
pub(super) const HANDLE: &str = "csi.handle";
pub(super) const FS_TYPE: &str = "csi.fs-type";
pub(super) const MOUNT_FLAGS: &str = "csi.mount-flags";
pub(super) const ACCESS_MODE: &str = "csi.access-mode";
pub(super) const TOPOLOGY: &str = "csi.topology";
const LAYOUT: &str = "csi.layout";
const OWN: [&str; 6] = [HANDLE, FS_TYPE, MOUNT_FLAGS, ACCESS_MODE, TOPOLOGY, LAYOUT];
/// CSI counts bytes in 63 bits.
const SIZE_MIB_MAX: u64 = 1 << 40;

/// The checked options of a CSI volume.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Options {
    /// The driver's name on the agents.
    pub driver: String,
    /// The id of storage that exists already. Meros neither creates nor deletes it.
    pub handle: Option<String>,
    /// Empty: the driver chooses.
    pub fs_type: String,
    /// As for `mount -o`.
    pub mount_flags: Vec<String>,
    /// One for several nodes if the volume is shared.
    pub access_mode: AccessMode,
    /// What an agent's topology must include.
    pub topology: Segments,
    /// Tasks get the folder `data` of the file system, which starts with the image's files and owner.
    pub has_data_folder: bool,
    /// The parameters of its creation; with a `handle`, its context.
    pub parameters: BTreeMap<String, String>,
    /// The names of secrets of the cluster, by their options' keys.
    pub secrets: BTreeMap<String, String>,
}

/// The calls that get a secret.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SecretUse {
    /// All that take secrets.
    All,
    /// `NodeStageVolume`.
    Stage,
    /// `NodePublishVolume`.
    Publish,
}

impl SecretUse {
    /// In an option, the driver's name for the secret follows it.
    pub fn prefix(self) -> &'static str {
        match self {
            Self::All => "csi.secret.",
            Self::Stage => "csi.stage-secret.",
            Self::Publish => "csi.publish-secret.",
        }
    }
}

impl Volume {
    /// Its options, if it is a valid CSI volume.
    pub fn csi(&self) -> Option<Options> {
        Options::parse(self.driver.strip_prefix(PREFIX)?, self).ok()
    }

    /// Its size, or 0.
    pub fn bytes(&self) -> u64 {
        self.size.unwrap_or(0).saturating_mul(1 << 20)
    }
}

impl Options {
    pub(crate) fn parse(driver: &str, volume: &Volume) -> Result<Self, String> {
        check_name(driver).map_err(|why| format!("driver: {why}"))?;
        if volume.size > Some(SIZE_MIB_MAX) {
            return Err(format!("size: it must be at most {SIZE_MIB_MAX} MiB"));
        }
        let handle = volume.options.get(HANDLE).cloned();
        let mut options = Self {
            driver: driver.to_owned(),
            has_data_folder: handle.is_none(),
            handle,
            fs_type: String::new(),
            mount_flags: Vec::new(),
            access_mode: match volume.shared {
                true => AccessMode::MultiNodeMultiWriter,
                false => AccessMode::SingleNodeWriter,
            },
            topology: Segments::new(),
            parameters: BTreeMap::new(),
            secrets: BTreeMap::new(),
        };
        for (key, value) in &volume.options {
            options.set(key, value).map_err(|why| format!("options: {key:.80}: {why}"))?;
        }
        if is_for_several_nodes(options.access_mode) != volume.shared {
            return Err("shared: it must be set exactly if the access mode is MULTI_NODE".into());
        }
        if options.is_read_only() && options.handle.is_none() {
            return Err(format!("options: a volume that nobody can write needs a {HANDLE}"));
        }
        Ok(options)
    }

    fn set(&mut self, key: &str, value: &str) -> Result<(), String> {
        let is_secret = [SecretUse::All, SecretUse::Stage, SecretUse::Publish]
            .iter()
            .any(|it| key.strip_prefix(it.prefix()).is_some_and(|it| check_name(it).is_ok()));
        match key {
            _ if !is_own(key) => drop(self.parameters.insert(key.into(), value.into())),
            _ if value.is_empty() => return Err("it needs a value".into()),
            _ if is_secret => drop(self.secrets.insert(key.into(), value.into())),
            HANDLE => {}
            FS_TYPE => self.fs_type = check_name(value).map(|()| value.to_owned())?,
            MOUNT_FLAGS => self.mount_flags = value.split(',').map(str::to_owned).collect(),
            TOPOLOGY => self.topology = parse_segments(value)?,
            ACCESS_MODE => self.access_mode = access_mode(value)?,
            LAYOUT if matches!(value, "data" | "root") => self.has_data_folder = value == "data",
            LAYOUT => return Err("it must be data or root".into()),
            _ => {
                let (all, hint) = (OWN.join(", "), suggestion(key, OWN));
                return Err(format!("it is none of {all} and csi.secret.KEY{hint}"));
            }
        }
        Ok(())
    }

    /// Whether no task can write it.
    pub fn is_read_only(&self) -> bool {
        use AccessMode::{MultiNodeReaderOnly, SingleNodeReaderOnly};
        matches!(self.access_mode, SingleNodeReaderOnly | MultiNodeReaderOnly)
    }
}

/// Drivers have parameters such as `csi.storage.k8s.io/pvc/name`.
pub(super) fn is_own(key: &str) -> bool {
    key.starts_with("csi.") && !key.contains('/')
}

pub(super) fn is_for_several_nodes(mode: AccessMode) -> bool {
    mode.as_str_name().starts_with("MULTI_NODE")
}

/// Claims don't tell readers from writers, so a single writer among several nodes couldn't be enforced.
fn access_mode(name: &str) -> Result<AccessMode, &'static str> {
    let mode = AccessMode::from_str_name(name);
    mode.filter(|it| !matches!(it, AccessMode::Unknown | AccessMode::MultiNodeSingleWriter)).ok_or(
        "it must be SINGLE_NODE_WRITER, SINGLE_NODE_READER_ONLY, MULTI_NODE_READER_ONLY or MULTI_NODE_MULTI_WRITER",
    )
}

#[cfg(test)]
mod tests {
    use crate::Reference;

    #[test]
    fn invalid_options_name_their_fault() {
        for (option, part) in [
            (("driver", "csi:../x"), "no valid name"),
            (("size", "9999999999999999"), "at most"),
            (("opt.csi.fstype", "xfs"), "csi.fs-type"),
            (("opt.csi.fs-type", "-o x"), "no valid name"),
            (("opt.csi.handle", ""), "needs a value"),
            (("opt.csi.secret.", "a"), "csi.secret.KEY"),
            (("opt.csi.topology", "zone"), "KEY=VALUE"),
            (("opt.csi.layout", ".."), "data or root"),
            (("opt.csi.access-mode", "MULTI_NODE_SINGLE_WRITER"), "it must be"),
            (("opt.csi.access-mode", "MULTI_NODE_MULTI_WRITER"), "shared"),
            (("opt.csi.access-mode", "SINGLE_NODE_READER_ONLY"), "csi.handle"),
        ] {
            let refusal = Reference::parse("db", [("driver", "csi:disk"), option]).unwrap_err();
            assert!(refusal.contains(part), "{refusal}");
        }
    }
}
