//! The daemon's named volumes.

use bollard::query_parameters::RemoveVolumeOptions;
use meros_plugin_api::container_runtime::BoxFuture;
use meros_plugin_api::daemon_volumes::{DaemonVolume, DaemonVolumes};

use super::{Daemon, Failure};

impl DaemonVolumes for Daemon {
    fn find_volume<'a>(
        &'a self,
        name: &'a str,
    ) -> BoxFuture<'a, Result<Option<DaemonVolume>, String>> {
        let inspect =
            move |docker: bollard::Docker| async move { docker.inspect_volume(name).await };
        Box::pin(async move {
            match self.ask(self.long_limit(), inspect).await {
                Ok(found) if found.driver == "local" && found.options.is_empty() => {
                    Ok(Some(DaemonVolume::Directory(found.mountpoint.into())))
                }
                Ok(_) => Ok(Some(DaemonVolume::Other)),
                Err(Failure::Refused(refusal)) if refusal.is_not_found() => Ok(None),
                Err(failure) => Err(failure.to_string()),
            }
        })
    }

    fn remove_volume<'a>(&'a self, name: &'a str) -> BoxFuture<'a, Result<(), String>> {
        let remove = move |docker: bollard::Docker| async move {
            docker.remove_volume(name, None::<RemoveVolumeOptions>).await
        };
        Box::pin(async move {
            match self.ask(self.long_limit(), remove).await {
                Err(Failure::Refused(refusal)) if refusal.is_not_found() => Ok(()),
                removed => removed.map_err(|failure| failure.to_string()),
            }
        })
    }
}
