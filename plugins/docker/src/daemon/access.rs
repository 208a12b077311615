//! Files and addresses of containers, as the daemon gives them to `docker cp` and `docker inspect`.

use std::net::IpAddr;

use bollard::query_parameters::{
    ContainerArchiveInfoOptions, DownloadFromContainerOptions, UploadToContainerOptions,
};
use bytes::Bytes;
use futures_util::{StreamExt, stream};
use meros_plugin_api::container_runtime::BoxFuture;
use meros_plugin_api::daemon_access::{DaemonAccess, FileKind};
use meros_proto::ids::ContainerId;
use tokio::sync::mpsc;

use super::{Daemon, Failure};
use crate::observed::Observed;
use crate::request::container_name;

/// The bit for a folder in Go's `FileMode`.
const FOLDER: u32 = 1 << 31;

impl DaemonAccess for Daemon {
    fn find<'a>(
        &'a self,
        container: &'a ContainerId,
        path: &'a str,
    ) -> BoxFuture<'a, Result<Option<FileKind>, String>> {
        let (name, options) =
            (container_name(container), ContainerArchiveInfoOptions { path: path.to_owned() });
        let find = |docker: bollard::Docker| async move {
            docker.get_container_archive_info(&name, Some(options)).await
        };
        Box::pin(async move {
            match self.ask(self.long_limit(), find).await {
                Ok(found) if !found.link_target.is_empty() => {
                    Ok(Some(FileKind::Link(found.link_target)))
                }
                Ok(found) if found.file_mode & FOLDER != 0 => Ok(Some(FileKind::Folder)),
                Ok(_) => Ok(Some(FileKind::File)),
                Err(Failure::Refused(refusal)) if refusal.is_not_found() => Ok(None),
                Err(failure) => Err(format!("{path}: {failure}")),
            }
        })
    }

    fn read_archive<'a>(
        &'a self,
        container: &'a ContainerId,
        path: &'a str,
        archive: mpsc::Sender<Bytes>,
    ) -> BoxFuture<'a, Result<(), String>> {
        let (name, options) =
            (container_name(container), DownloadFromContainerOptions { path: path.to_owned() });
        Box::pin(async move {
            let docker = self.client().map_err(said)?;
            let mut pieces = Box::pin(docker.download_from_container(&name, Some(options)));
            while let Some(piece) = pieces.next().await
                && archive.send(piece.map_err(said)?).await.is_ok()
            {}
            Ok(())
        })
    }

    fn write_archive<'a>(
        &'a self,
        container: &'a ContainerId,
        folder: &'a str,
        mut archive: mpsc::Receiver<Bytes>,
    ) -> BoxFuture<'a, Result<(), String>> {
        let options = UploadToContainerOptions {
            path: folder.to_owned(),
            no_overwrite_dir_non_dir: Some("true".to_owned()),
            ..UploadToContainerOptions::default()
        };
        let body = bollard::body_stream(stream::poll_fn(move |context| archive.poll_recv(context)));
        Box::pin(async move {
            let (docker, name) = (self.client().map_err(said)?, container_name(container));
            docker.upload_to_container(&name, Some(options), body).await.map_err(said)
        })
    }

    fn addresses<'a>(
        &'a self,
        container: &'a ContainerId,
    ) -> BoxFuture<'a, Result<Vec<IpAddr>, String>> {
        Box::pin(async move {
            match Observed::of(&self.inspect(&container_name(container)).await.map_err(said)?) {
                Observed::Running { addresses, .. } => Ok(addresses),
                _ => Err("the container is not running".to_owned()),
            }
        })
    }
}

fn said(failure: impl Into<Failure>) -> String {
    failure.into().to_string()
}
