//! `meros.gateway.v1`, between a gateway and the leading master. `proto/gateway.proto` describes it.

include!(concat!(env!("OUT_DIR"), "/meros.gateway.v1.rs"));

/// The largest message in either direction.
pub const MESSAGE_BYTES_MAX: usize = 256 << 20;
/// The apps with refused connections that a gateway reports.
pub const REFUSING_APPS_MAX: usize = 100;
