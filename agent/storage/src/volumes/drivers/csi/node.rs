//! Stages and publishes a volume on this host, once for all its tasks.
//!
//! The volume's folder in `mounts` has the driver's mount points `staging` and `target`, and the file `handle`.
//! That is written before the first call and removed after the last, so an unmount needs no master.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::{fs, io};

use meros_csi::v1::{
    NodeCall, NodePublishVolumeRequest, NodeStageVolumeRequest, NodeUnpublishVolumeRequest,
    NodeUnstageVolumeRequest,
};
use meros_csi::{Call, Driver};
use meros_images::Seed;
use meros_runtime::{private, whole_file};
use meros_volumes::csi::{Change, SecretUse};
use tonic::Code;

use super::Csi;
use super::session::Session;
use crate::volumes::drivers::{Opened, STEP_WAIT_MAX, is_mount_point};
use crate::volumes::folder::unless_missing;

const HANDLE: &str = "handle";
const STAGING: &str = "staging";
pub(super) const TARGET: &str = "target";
const DATA: &str = "data";

impl Session<'_> {
    pub(super) async fn mount(
        &mut self,
        publish_context: BTreeMap<String, String>,
    ) -> Result<Opened, String> {
        let (csi, volume) = (self.csi, self.volume()?);
        let handle = volume.handle.clone();
        let prepare = move |folder: &Path| {
            private::make_folder(&folder.join(STAGING))?;
            whole_file::sync_folder(folder)?;
            whole_file::replace(&folder.join(HANDLE), handle.as_bytes(), 0o600)
        };
        csi.in_folder(prepare).await?;
        if let Some(staging_target_path) = csi.staging(&self.driver) {
            let request = NodeStageVolumeRequest {
                volume_id: volume.handle.clone(),
                publish_context: publish_context.clone(),
                staging_target_path,
                volume_capability: self.capability(),
                secrets: self.secrets(SecretUse::Stage),
                volume_context: volume.context.clone(),
            };
            self.driver.call(request).await?;
        }
        let request = NodePublishVolumeRequest {
            volume_id: volume.handle,
            publish_context,
            staging_target_path: csi.staging(&self.driver).unwrap_or_default(),
            target_path: csi.path(TARGET),
            volume_capability: self.capability(),
            readonly: self.options.is_read_only(),
            secrets: self.secrets(SecretUse::Publish),
            volume_context: volume.context,
        };
        self.driver.call(request).await?;
        let root = csi.published_root().await?;
        match self.options.has_data_folder {
            true => self.open_data(root.join(DATA)).await,
            false => Ok(Opened::at(root)),
        }
    }

    /// A folder can appear at once with the image's files and owner, and has no `lost+found`.
    async fn open_data(&mut self, path: PathBuf) -> Result<Opened, String> {
        if !self.state.initialized {
            let path = path.clone();
            let expected = self.csi.in_folder(move |_| Seed::expect(&path)).await;
            expected.map_err(|why| format!("prepare its folder {DATA}: {why}"))?;
            self.report(Change::Initialized).await?;
        }
        let is_alone = !self.csi.record.spec.shared && self.options.handle.is_none();
        let opened = self.csi.in_folder(move |_| {
            if path.is_symlink() {
                return Err(io::Error::other(format!("{DATA} is a symbolic link")));
            }
            if is_alone {
                Seed::sweep(&path);
            }
            Ok(Opened { is_new: Seed::is_due(&path)?, ..Opened::at(path) })
        });
        opened.await.map_err(|why| format!("its data is missing: {why}"))
    }
}

impl Csi<'_> {
    pub(super) async fn unmount_node(self) -> Result<(), String> {
        let handle = self.in_folder(|it| unless_missing(fs::read_to_string(it.join(HANDLE))));
        if let Some(volume_id) = handle.await? {
            let ((_, driver), target_path) = (self.driver().await?, self.path(TARGET));
            let request = NodeUnpublishVolumeRequest { volume_id: volume_id.clone(), target_path };
            self.undo(&driver, request, TARGET).await?;
            if let Some(staging_target_path) = self.staging(&driver) {
                let request = NodeUnstageVolumeRequest { volume_id, staging_target_path };
                self.undo(&driver, request, STAGING).await?;
            }
        }
        let remove = |folder: &Path| {
            unless_missing(fs::remove_file(folder.join(HANDLE)))?;
            for path in [&folder.join(TARGET), &folder.join(STAGING), folder] {
                // What the driver has left in them stays.
                let _ = fs::remove_dir(path);
            }
            Ok(())
        };
        self.in_folder(remove).await
    }

    async fn undo(self, driver: &Driver, request: impl Call, point: &str) -> Result<(), String> {
        match driver.call(request).await.map(drop) {
            Err(error) if error.refusal != Some(Code::NotFound) => Err(error.into()),
            _ if self.is_mounted(point).await? => {
                Err(format!("its driver has left {} mounted", self.path(point)))
            }
            _ => Ok(()),
        }
    }

    /// Tasks would write to the agent's disk if the driver's mount hadn't reached it.
    async fn published_root(self) -> Result<PathBuf, String> {
        let is_mounted = self.is_mounted(TARGET).await?;
        let root = self.in_folder(move |folder| {
            let target = folder.join(TARGET);
            (is_mounted || target.is_symlink()).then(|| target.canonicalize()).transpose()
        });
        root.await?.ok_or_else(|| {
            let target = self.path(TARGET);
            format!("nothing is mounted at {target}: its driver must share that path's mounts with the agent")
        })
    }

    async fn is_mounted(self, point: &str) -> Result<bool, String> {
        is_mount_point(&self.in_folder(Path::canonicalize).await?.join(point)).await
    }

    pub(super) fn staging(self, driver: &Driver) -> Option<String> {
        driver.node_can(NodeCall::Stage).then(|| self.path(STAGING))
    }

    pub(super) fn path(self, name: &str) -> String {
        self.volumes.folder.mount_point(&self.record.id).join(name).to_string_lossy().into_owned()
    }

    /// Runs `work` with the volume's folder, on a thread that the storage may block.
    async fn in_folder<T: Send + 'static>(
        self,
        work: impl FnOnce(&Path) -> io::Result<T> + Send + 'static,
    ) -> Result<T, String> {
        let folder = self.volumes.folder.mount_point(&self.record.id);
        let done =
            tokio::time::timeout(STEP_WAIT_MAX, self.volumes.folder.run(move |_| work(&folder)));
        done.await.map_err(|_| "the file system hangs")?
    }
}
