//! The connections of clients.
//!
//! `handshake` reads the PROXY header and does TLS. `http1` or `http2` then run hyper on the `socket`, and enforce
//! the deadlines that follow from the connection's `state`.

mod batch;
mod handshake;
mod http1;
mod http2;
mod socket;
mod state;

pub(crate) mod framing;
pub(crate) mod proxy_protocol;

pub(crate) use handshake::{Accepted, serve};
pub(crate) use state::{Busy, Client, HEAD_BYTES_MAX};
