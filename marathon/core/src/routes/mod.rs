//! Keeps one `route` object at the masters for each app that has rules.
//!
//! Nothing is stored: a new leader compares its apps with the mirror. The rules are an app's `routes`, and those that
//! `haproxy` reads from marathon-lb's labels.
//!
//! A canary with a share isn't launched until the mirror shows that share.
//!
//! Invariant: a route with another owner is never written or removed.

pub(crate) mod closed_ports;
mod haproxy;
mod keeper;
pub mod openings;
mod review;
mod rules;

pub(crate) use haproxy::is_true;
pub use keeper::RouteWrite;
pub(crate) use keeper::Routes;
