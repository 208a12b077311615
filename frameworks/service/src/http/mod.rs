//! Requests and replies as a framework's handler sees them, and who may ask.

mod admission;
mod authorize;
mod errors;
mod message;

pub use admission::HttpFlags;
pub(crate) use admission::{Admission, PUBLIC_PATH, guard};
pub use authorize::Gate;
pub use errors::ApiError;
pub(crate) use message::read_body;
pub use message::{Body, Frames, Reply, Request, render};
