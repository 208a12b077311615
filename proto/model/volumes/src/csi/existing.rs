//! Mesos's `CSIVolume` and Marathon's provider `csi`, as references that register existing storage.
//!
//! The volume is named after the handle, or `csi-` and a digest if that is no valid name. Unless it is shared, an
//! update stops the instance first.

use std::collections::BTreeMap;

use meros_proto::v1;
use meros_proto::v1::volume::source::CsiVolume;

use super::options::{
    ACCESS_MODE, AccessMode, FS_TYPE, HANDLE, MOUNT_FLAGS, PREFIX, SecretUse, is_for_several_nodes,
    is_own,
};
use crate::{Reference, Volume, check_name};

/// The key of a `CSIVolume`'s context under which the leader adds its grant.
pub(crate) const GRANT_KEY: &str = "csi.grant";

/// Storage that a task describes completely.
#[derive(Debug, Clone, Default)]
pub struct Existing {
    /// The driver's name on the agents.
    pub driver: String,
    /// The driver's id for it.
    pub handle: String,
    /// Decides whether it is shared.
    pub access_mode: AccessMode,
    /// May be empty.
    pub fs_type: String,
    /// As for `mount -o`.
    pub mount_flags: Vec<String>,
    /// For the driver.
    pub context: BTreeMap<String, String>,
    /// The names of secrets of the cluster, by the driver's keys.
    pub stage_secrets: BTreeMap<String, String>,
    /// Likewise.
    pub publish_secrets: BTreeMap<String, String>,
}

impl Existing {
    /// The volume has the handle as its name, or a digest of it if that is no valid name.
    ///
    /// # Errors
    /// The volume and what is wrong with it.
    pub fn into_reference(self) -> Result<Reference, String> {
        let name = match check_name(&self.handle) {
            Ok(()) => self.handle.clone(),
            Err(_) => format!("csi-{:016x}", fnv1a(&self.handle)),
        };
        let mut options = self.context;
        if let Some(key) = options.keys().find(|it| is_own(it)) {
            return Err(format!("volume '{name}': its context can't have the key {key:?}"));
        }
        options.insert(HANDLE.into(), self.handle);
        options.insert(ACCESS_MODE.into(), self.access_mode.as_str_name().into());
        let optional = [(FS_TYPE, self.fs_type), (MOUNT_FLAGS, self.mount_flags.join(","))];
        options.extend(
            optional.into_iter().filter(|it| !it.1.is_empty()).map(|it| (it.0.into(), it.1)),
        );
        for (usage, all) in
            [(SecretUse::Stage, self.stage_secrets), (SecretUse::Publish, self.publish_secrets)]
        {
            options.extend(all.into_iter().map(|it| (format!("{}{}", usage.prefix(), it.0), it.1)));
        }
        let (driver, shared) =
            (format!("{PREFIX}{}", self.driver), is_for_several_nodes(self.access_mode));
        let spec = Volume { driver, options, shared, ..Volume::default() };
        spec.storage().map_err(|why| format!("volume '{name}': {why}"))?;
        Ok(Reference { name, spec, ..Reference::default() })
    }
}

impl Reference {
    pub(crate) fn of_csi(volume: &CsiVolume) -> Result<Self, String> {
        let given =
            volume.static_provisioning.as_ref().ok_or("a CSI volume needs static_provisioning")?;
        let capability = given.volume_capability.clone().unwrap_or_default();
        let (Some(mount), None) = (&capability.mount, &capability.block) else {
            return Err("a CSI volume needs the access type mount".to_owned());
        };
        let mut context = BTreeMap::from_iter(given.volume_context.clone());
        let grant = context.remove(GRANT_KEY);
        let existing = Existing {
            driver: volume.plugin_name().to_owned(),
            handle: given.volume_id().to_owned(),
            access_mode: capability.access_mode.unwrap_or_default().mode(),
            fs_type: mount.fs_type().to_owned(),
            mount_flags: mount.mount_flags.clone(),
            context,
            stage_secrets: Result::from_iter(given.node_stage_secrets.iter().map(name_of))?,
            publish_secrets: Result::from_iter(given.node_publish_secrets.iter().map(name_of))?,
        };
        Ok(Self { grant, ..existing.into_reference()? })
    }
}

fn name_of((key, secret): (&String, &v1::Secret)) -> Result<(String, String), &'static str> {
    let reference = secret.reference.as_ref().filter(|it| it.key.is_none());
    let reference =
        reference.ok_or("a secret of a CSI volume must be a reference without a key")?;
    Ok((key.clone(), reference.name().to_owned()))
}

/// A collision only fails a claim, which compares the handles.
fn fnv1a(text: &str) -> u64 {
    let step = |hash: u64, byte| (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3);
    text.bytes().fold(0xcbf2_9ce4_8422_2325, step)
}
