//! The Marathon v2 REST API.
//!
//! The leader's requests come in at [`routes`]. Each is authorised, and becomes either a
//! look at the core's snapshot or an input of the core; [`context`] is what all handlers share.
//! A body goes through [`model`] (its shape), [`normalise`] (defaults, deprecated forms) and
//! [`validate`] (the rules). Decisions are the core's: nothing here knows how an app is run.
//!
//! Invariant: a client's mistake is never answered with a 5xx.

pub(crate) mod context;
mod revisions;
mod routes;

mod access;
mod admission;
mod apps;
mod autoscaling;
mod changes;
mod deployments;
mod details;
mod events;
mod gateway_ports;
mod grants;
mod groups;
mod images;
mod info;
mod kills;
mod logging;
mod members;
pub(crate) mod metrics;
mod orphans;
mod pages;
mod pods;
mod preview;
mod queue;
mod relocations;
mod space;
mod statuses;
mod tasks;

mod early_access;
mod embed;
mod hints;
mod ids;
mod limits;
pub(crate) mod model;
mod normalise;
mod own_labels;
mod secrets;
mod selector;
mod status;
mod validate;

#[cfg(test)]
mod tests;
