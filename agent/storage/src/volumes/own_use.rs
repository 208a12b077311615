//! Claims a volume for the agent's own work, as a container would.

use std::sync::Arc;

use meros_proto::ids::ContainerId;
use meros_runtime::spawn::spawn;
use meros_runtime::sync::lock;
use meros_volumes::Reference;

use super::acquire::Wish;
use super::state::{Opened, Volumes};

/// Why the agent itself claims a volume.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Purpose {
    Archive,
    Backup,
    /// To bind it to Docker's volume of its name.
    Adoption,
}

/// Counts as a container of the volume until it is dropped. It isn't recorded, since no session outlasts the agent.
pub(super) struct User {
    volumes: Arc<Volumes>,
    pub(super) id: ContainerId,
}

impl Drop for User {
    fn drop(&mut self) {
        lock(&self.volumes.uses).remove(&self.id);
        self.volumes.unused.notify_one();
    }
}

impl Volumes {
    /// Claims and mounts a volume whose files the agent itself uses.
    pub(super) async fn open_for_agent(
        self: &Arc<Self>,
        namespace: &str,
        reference: Reference,
        purpose: Purpose,
    ) -> Result<(User, Opened), String> {
        let id = ContainerId::parse(&format!("archive-{:032x}", rand::random::<u128>()));
        let (id, name) = (id.expect("it is plain"), (namespace.to_owned(), reference.name.clone()));
        lock(&self.uses).add(&id, vec![name.clone()]);
        let user = User { volumes: Arc::clone(self), id: id.clone() };
        let wish = Wish {
            container: id,
            name,
            reference,
            is_confined: purpose != Purpose::Adoption,
            is_writer: false,
            is_root_on_host: false,
            is_docker: purpose == Purpose::Adoption,
            needs_directory: purpose != Purpose::Backup,
        };
        // A task of its own, so that a client that leaves interrupts no step.
        let opened = spawn(Arc::clone(self).open_for(wish)).await;
        Ok((user, opened.map_err(|panic| panic.to_string())??))
    }
}
