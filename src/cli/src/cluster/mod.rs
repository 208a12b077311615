//! What several commands read of a cluster, and how they find what a user has named.

pub(crate) mod agents;
pub(crate) mod amounts;
pub(crate) mod app_ids;
pub(crate) mod apps;
pub(crate) mod container_ids;
pub(crate) mod containers;
pub(crate) mod demand;
pub(crate) mod deployment;
mod failed_starts;
pub(crate) mod found;
pub(crate) mod frameworks;
pub(crate) mod joining;
pub(crate) mod members;
pub(crate) mod names;
pub(crate) mod pulls;
pub(crate) mod quotas;
pub(crate) mod reservations;
pub(crate) mod routes;
pub(crate) mod services;
pub(crate) mod statuses;
pub(crate) mod target;
pub(crate) mod tasks;
pub(crate) mod waiting;
pub(crate) mod which;
