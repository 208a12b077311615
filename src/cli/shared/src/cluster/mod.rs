//! What several commands read of a cluster, and how they find what a user has named.

pub mod agents;
pub mod amounts;
pub mod app_ids;
pub mod apps;
pub mod container_ids;
pub mod containers;
pub mod demand;
pub mod deployment;
mod failed_starts;
pub mod follower;
pub mod found;
pub mod frameworks;
pub mod joining;
pub mod members;
pub mod names;
pub mod namespace;
pub mod pulls;
pub mod quotas;
pub mod reservations;
pub mod routes;
pub mod services;
pub mod statuses;
pub mod target;
pub mod task_groups;
pub mod tasks;
mod verdict;
pub mod which;
