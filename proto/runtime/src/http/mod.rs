//! HTTP for the roles' APIs: parses requests and compresses responses.
//!
//! The content of responses and the texts of errors belong to each role, except those that are the
//! same in all of Mesos's APIs.

mod accept;
mod body;
pub mod browser;
mod call;
mod endpoint;
mod error_code;
mod gzip;
mod jsonp;
pub mod media;
mod query;

pub use accept::{accepts_gzip, members};
pub use body::{BodyError, read_body};
pub use call::{Allowance, CallError, MemoryPermit, check_list, decode_call, decode_call_within};
pub use endpoint::endpoint_of;
pub use error_code::with_code;
pub use gzip::gzip;
pub use jsonp::jsonp;
pub use query::{Query, percent_decoded};

/// The headers that concern one connection, which a proxy doesn't pass on.
pub const HOP_BY_HOP: [&str; 7] =
    ["connection", "expect", "keep-alive", "te", "trailer", "transfer-encoding", "upgrade"];
