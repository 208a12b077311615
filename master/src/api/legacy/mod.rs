//! The endpoints from before the v1 API, which most tools still use.
//!
//! Each file serializes one kind of object. Field names are Mesos's, "slave" included. Everything
//! is serialized directly from one snapshot ([`crate::api::views`]); of encoded messages only the
//! fields that are shown are read ([`encoded`]).

pub(crate) mod version;

mod resources;
mod sequence;

mod container_status;
mod labels;

mod agents;
mod frameworks;
pub(crate) mod metrics;
mod roles;
mod state;
mod summary;
mod task_page;
mod tasks;

#[cfg(test)]
mod speed;
mod view;

pub(crate) use view::{View, flags, render, system_stats};
