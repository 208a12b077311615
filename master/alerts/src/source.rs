//! Where the list of what needs attention comes from.

use futures_util::future::BoxFuture;
use meros_master_alerts_core::Observation;
use meros_proto::caller::Caller;

/// The list reads all features, so the crate that starts them has it.
pub trait Source: Send + Sync {
    /// The list as each of `callers` may see it. `None` if the master is too busy.
    fn observe(&self, callers: Vec<Caller>) -> BoxFuture<'_, Option<Vec<Observation>>>;
}
