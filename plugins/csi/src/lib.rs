//! The CSI drivers of an agent.
//!
//! [`Drivers`] follows the folder `csi` of the plugins, and asks each socket what it can do. A [`Driver`] takes the
//! calls, and repeats those without a clear result. This crate knows neither the order of calls nor the masters.

mod call;
mod drivers;
mod probe;

pub use call::{Call, CallError, Driver};
pub use drivers::Drivers;

/// The messages of `proto/csi.proto`. Requests have secrets, so never print one.
#[allow(missing_docs, clippy::all, reason = "generated")]
pub mod v1 {
    include!(concat!(env!("OUT_DIR"), "/csi.v1.rs"));
}
