//! Finds the daemon's volumes that a volume of the cluster could take over, and does that before any task is placed.

use std::path::PathBuf;
use std::sync::Arc;

use meros_plugin_api::daemon_volumes::DaemonVolume;
use meros_proto::containers::RuntimeKind;
use meros_volumes::Reference;

use super::acquire::granted_namespace;
use super::own_use::Purpose;
use super::state::Volumes;

impl Volumes {
    /// The directory of the daemon's plain volume `name`, unless a volume of the cluster has that already.
    pub async fn find_in_docker(&self, name: &str) -> Result<Option<PathBuf>, String> {
        let runtime = self.drivers.runtimes.get(RuntimeKind::Docker);
        let Some(daemon) = runtime.and_then(|it| it.volumes()) else { return Ok(None) };
        let Some(DaemonVolume::Directory(path)) = daemon.find_volume(name).await? else {
            return Ok(None);
        };
        let name = name.to_owned();
        let all = self.folder.run(move |it| Ok(it.records_named(&name))).await?;
        Ok((!all.iter().any(|it| it.is_adopted)).then_some(path))
    }

    /// Binds the volume `name` to this agent and to the daemon's data, as its first container in Docker would.
    pub async fn adopt(self: Arc<Self>, name: String, grant: String) -> Result<(), String> {
        let data = self.find_in_docker(&name).await?.ok_or("Docker has no such volume here")?;
        let reference = Reference::parse(&name, [("grant", &*grant)])?;
        let namespace = granted_namespace(&reference).ok_or("its grant is none")?.to_owned();
        let (_user, opened) = self.open_for_agent(&namespace, reference, Purpose::Adoption).await?;
        match opened.path == data {
            true => Ok(()),
            false => Err("it has other data already".to_owned()),
        }
    }
}
