//! A bounded history of the cluster: who changed what, and why tasks ended.
//!
//! Each master notes the [`changes`] that it answers, and the leader the [`ends`] of tasks, agents and frameworks. The
//! [`recorder`] writes them in batches to [`rows`] of the store, so they outlast failovers. Users [`query`] them.
//!
//! The history never delays or fails what it records. So a master that crashes loses its last second, and floods are
//! only counted. The audit log has every change.

mod changes;
mod ends;
mod query;
mod recorder;
mod rows;

pub(crate) use changes::{Forwarded, observer};
pub(crate) use ends::{record_ends, status_message};
pub(crate) use query::{answer, read};
pub(crate) use recorder::Recorder;
