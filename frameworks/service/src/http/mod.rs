//! The way of a request up to a framework's handler, and that of its response.
//!
//! `server` checks it (`admission`) and either forwards it to the leader (`proxy`), or calls the
//! handler and completes the [`Reply`] (`response`).

mod admission;
mod authorize;
mod errors;
mod message;
mod proxy;
mod response;
mod server;

pub use admission::HttpFlags;
pub(crate) use admission::guard;
pub use authorize::Gate;
pub use errors::ApiError;
pub use message::{Body, Frames, Reply, Request, render};
pub(crate) use server::HttpServer;
