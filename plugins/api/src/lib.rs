//! The plugin points: what may be replaced without touching a role's code.
//!
//! Built-in implementations live in their rooms; others are injected through [`Plugins`] when a role
//! is run. Read [`authz`] for the shape that every point follows.

pub mod authn;
pub mod authz;
pub mod cluster_networks;
pub mod container_runtime;
pub mod daemon_access;
pub mod daemon_volumes;
mod future;
mod plugins;
pub mod pulls;
pub mod secret_resolver;

pub use plugins::Plugins;
