//! Our own protocol, `proto/plugin.proto`, for what has no other one.
//!
//! A role starts a [`Host`] for its [`Point`]. Each [`Plugin`] has the calls of all points, which check its answers.

mod admission;
mod call;
mod host;
mod point;
mod secrets;
mod task;

/// The messages.
#[allow(missing_docs, unreachable_pub, dead_code, clippy::all, reason = "generated")]
mod v1 {
    include!(concat!(env!("OUT_DIR"), "/meros.plugin.v1.rs"));
}

pub use admission::Verdict;
pub use call::{CallError, Plugin, SOCKET_VARIABLE, text_of, unary};
pub use host::{Health, Host};
pub use point::Point;
pub use v1::{AdmitRequest, Mount, PrepareResponse, Task};

pub(crate) use call::{VERSION, description, handshake};

/// The text of `plugin.proto`.
pub const PROTO: &str = include_str!("../../proto/plugin.proto");
