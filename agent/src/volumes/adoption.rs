//! Finds the daemon's volumes that a volume of the cluster could take over, and does that before any task is placed.

use std::path::PathBuf;
use std::sync::Arc;

use meros_plugin_api::daemon_volumes::DaemonVolume;
use meros_proto::containers::RuntimeKind;
use meros_proto::ids::ContainerId;
use meros_proto::v1;
use meros_proto::v1::volume::source::{DockerVolume, Type};
use tokio_util::sync::CancellationToken;

use super::state::Volumes;
use crate::containerizer::LaunchSpec;

impl Volumes {
    /// The directory of the daemon's plain volume `name`, unless a volume of the cluster has that already.
    pub(crate) async fn find_in_docker(&self, name: &str) -> Result<Option<PathBuf>, String> {
        let runtime = self.drivers.runtimes.get(RuntimeKind::Docker);
        let Some(daemon) = runtime.and_then(|it| it.volumes()) else { return Ok(None) };
        let Some(DaemonVolume::Directory(path)) = daemon.find_volume(name).await? else {
            return Ok(None);
        };
        let all = self.folder.run(|it| Ok(it.records())).await?;
        Ok((!all.iter().any(|it| it.is_adopted && it.name == name)).then_some(path))
    }

    /// Binds the volume `name` to this agent and to the daemon's data, as its first container in Docker would.
    pub(crate) async fn adopt(self: Arc<Self>, name: String, grant: String) -> Result<(), String> {
        let data = self.find_in_docker(&name).await?.ok_or("Docker has no such volume here")?;
        let spec = container_with(name, grant);
        let mounts = self.acquire(&spec, &CancellationToken::new()).await;
        self.release_container(&spec.container).await.map_err(|it| it.to_string())?;
        match mounts?.iter().any(|it| it.source == data) {
            true => Ok(()),
            false => Err("it has other data already".to_owned()),
        }
    }
}

fn container_with(name: String, grant: String) -> LaunchSpec {
    let parameter = vec![v1::Parameter { key: Some("grant".to_owned()), value: Some(grant) }];
    let named = DockerVolume {
        driver: Some(meros_volumes::DRIVER.to_owned()),
        name: Some(name),
        driver_options: Some(v1::Parameters { parameter }),
    };
    let source = v1::volume::Source {
        r#type: Some(Type::DockerVolume.into()),
        docker_volume: Some(named),
        ..Default::default()
    };
    let info = v1::ContainerInfo {
        r#type: Some(v1::container_info::Type::Docker.into()),
        volumes: vec![v1::Volume { source: Some(source), ..Default::default() }],
        ..Default::default()
    };
    let id = ContainerId::parse(&format!("adoption-{:032x}", rand::random::<u128>()));
    let plain =
        LaunchSpec::new(id.expect("it is plain"), v1::CommandInfo::default(), PathBuf::new());
    LaunchSpec { info: Some(Box::new(info)), ..plain }
}
