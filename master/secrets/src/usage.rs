//! Asks this master, while it leads, what uses an object.

use std::sync::{Mutex, Weak};

use futures_util::future::BoxFuture;
use meros_master_term::log::raft::redirect_to_leader;
use meros_objects::Key;
use meros_runtime::sync::lock;
use tonic::Status;

/// Implemented where all features are known.
pub trait FindUser: Send + Sync {
    /// The id of a task that uses it. For a namespace, a description of what exists under its name.
    fn find_user(&self, key: Key) -> BoxFuture<'_, Result<Option<String>, Status>>;
}

#[derive(Default)]
pub(super) struct Usage(Mutex<Option<Weak<dyn FindUser>>>);

impl Usage {
    pub(super) fn lead(&self, leader: Weak<dyn FindUser>) {
        *lock(&self.0) = Some(leader);
    }

    pub(super) async fn find_user(&self, key: Key) -> Result<Option<String>, Status> {
        let leader = lock(&self.0).as_ref().and_then(Weak::upgrade);
        leader.ok_or_else(|| redirect_to_leader(None))?.find_user(key).await
    }
}
