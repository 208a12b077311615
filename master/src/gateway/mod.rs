//! The leader's side of gateways. [`meros_master_routing`] decides; the master's core knows nothing of it.
//!
//! The [`handle`] has that component. [`sources`] feeds it objects and endpoints, and [`certificates`] what it has
//! decrypted. Gateways follow it through the [`service`]. [`acme`] orders the certificates that nobody supplies.
//! [`routed_tasks`] tells agents whose signals have to wait for open requests.

mod handle;
mod routed_tasks;
mod service;
mod sources;

pub(crate) mod acme;
pub(crate) mod certificates;

pub(crate) use handle::Gateways;
pub(crate) use routed_tasks::RoutedTasksFeed;
pub(crate) use service::service;
