//! Claims and mounts the cluster's volumes that a container names.

use std::io;
use std::sync::Arc;

use futures_util::future::BoxFuture;
use meros_agent_containers::additions::Additions;
use meros_agent_storage::volumes::Volumes;
use meros_proto::ids::ContainerId;
use tokio_util::sync::CancellationToken;

use super::hook::{Hook, Job};

impl Hook for Arc<Volumes> {
    fn prepare<'a>(
        &'a self,
        job: &'a Job,
        additions: &'a mut Additions,
        stop: &'a CancellationToken,
    ) -> BoxFuture<'a, Result<(), String>> {
        Box::pin(async move { self.acquire(&job.spec, stop).await.map(|it| additions.mounts = it) })
    }

    fn release<'a>(&'a self, container: &'a ContainerId) -> BoxFuture<'a, io::Result<()>> {
        Box::pin(self.release_container(container))
    }

    fn left(&self) -> Vec<ContainerId> {
        self.containers_left()
    }

    fn recover(&self, container: &ContainerId, additions: &mut Additions) {
        additions.mounts = self.recover_container(container);
    }
}
