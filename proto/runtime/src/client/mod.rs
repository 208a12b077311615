//! The HTTP client for checks of tasks, and for the master's pages about them.
//!
//! [`get`](mod@get) sends a request, [`trust`] is the TLS configuration for it. Callers interpret
//! the response.

pub mod get;
pub mod trust;
