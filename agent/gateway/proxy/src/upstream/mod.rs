//! The connections to instances: a thread's `pool`, a `connection` while a request uses it, and the `upload` of the
//! request's body.

mod connection;
mod pool;
mod upload;

pub(crate) use connection::{Connection, Failure, Outgoing};
pub(crate) use pool::Pool;
pub(crate) use upload::Upload;
