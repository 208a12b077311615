//! The bodies of the HTTP routes that Mesos and Marathon lack, for servers and clients.
//!
//! A client may be of another release than its server. So each field of an answer has a default, and states are text.
//! The tests compare each body with `docs/openapi`, which also says what the fields mean.
//!
//! Objects are in `meros-objects`. The definitions of apps, pods and jobs are in [`workload`].

#![allow(missing_docs, reason = "docs/openapi describes the fields")]

pub mod agents;
pub mod apps;
pub mod backups;
pub mod deployments;
pub mod gateways;
pub mod history;
pub mod hosts;
pub mod images;
pub mod jobs;
pub mod masters;
pub mod networks;
pub mod offers;
pub mod plugins;
pub mod previews;
pub mod problems;
pub mod reason;
pub mod services;
pub mod sessions;
pub mod space;
pub mod store;
pub mod upgrades;
pub mod usage;
pub mod workload;

#[cfg(test)]
mod tests;
