//! Where the list of what needs attention comes from.

use futures_util::future::BoxFuture;
use meros_master_alerts_core::{Observation, Sighting};
use meros_proto::caller::Caller;
use meros_web::attention::Problem;

/// The list reads all features, so the crate that starts them has it.
pub trait Source: Send + Sync {
    /// The list as each of `callers` may see it. `None` if the master is too busy.
    fn observe(&self, callers: Vec<Caller>) -> BoxFuture<'_, Option<Vec<Observation>>>;
}

/// `id` identifies the problem's subject if its name doesn't.
pub fn sighting(Problem { kind, name, state, detail }: Problem, id: Option<String>) -> Sighting {
    Sighting { kind, subject: id.unwrap_or_else(|| name.clone()), name, state, detail }
}
