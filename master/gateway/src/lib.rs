//! The leader's side of gateways. [`meros_master_routing`] decides; the master's core knows nothing of it.
//!
//! The [`handle`] has that component. [`sources`] feeds it objects and endpoints, and [`certificates`] what it has
//! decrypted. Gateways follow it through the [`service`]. [`acme`] orders the certificates that nobody supplies.
//! [`routed_tasks`] tells agents whose signals have to wait for open requests.

#![allow(missing_docs, reason = "internal crate: names and types document themselves")]

mod handle;
mod routed_tasks;
mod service;
mod sources;
mod start;

pub mod acme;
pub mod certificates;

pub use handle::Gateways;
pub use routed_tasks::RoutedTasksFeed;
pub use service::service;
pub use start::start;
