//! A small HTTP/1.1 client with pooled connections, timeouts and streamed bodies.
//!
//! For connections to masters, agents and Marathon, also from other crates. Start at
//! [`HttpClient`]. Redirects are returned, not followed, because callers decide what to do.

mod client;
mod error;
mod response;
pub(crate) mod tls;

pub use client::{HttpClient, Limits};
pub use error::HttpError;
pub use http::{HeaderMap, Method, StatusCode};
pub use response::{Response, Streaming};
pub use tls::trust_authorities;
