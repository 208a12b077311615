//! What tasks use and how many requests they get: the I/O around [`meros_master_usage_core`].
//!
//! Start at [`Usage`]. Agents push their samples ([`sampling`]). Once in each interval ([`rounds`]) a
//! [`survey`] joins them with a snapshot of the core, so the leader needs no index of tasks, and an
//! agent can't report a task that isn't on it. The result goes to the history, which is [`stored`]
//! on all masters, and to frameworks that [`watch`]. Users read it by [`query`]. The same rounds
//! compare use with [`quotas`].

mod handle;

mod events;
mod quotas;
mod rounds;
mod sampling;
mod survey;

mod query;
mod rights;
pub(crate) mod routes;
mod stored;
mod watch;

pub(crate) use handle::{Usage, start};
pub(crate) use query::Selection;
pub(crate) use stored::follow_leader;

/// The gRPC service for agents.
pub(crate) const SAMPLING: &str = "/meros.usage.v1.Sampling/";
/// The gRPC service for frameworks.
pub(crate) const WATCHING: &str = "/meros.usage.v1.Usage/";
