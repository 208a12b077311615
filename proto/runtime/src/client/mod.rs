//! HTTP clients.
//!
//! [`get`](mod@get) sends a request for a check of a task, and [`trust`] is the TLS configuration for it.
//! [`role`] calls other roles of the cluster, and [`outside`] all other servers. Callers interpret the responses.

pub mod get;
pub mod outside;
pub mod role;
pub mod trust;
