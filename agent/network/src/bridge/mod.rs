//! Networks of one host. The `device` gives each container an address, and `nat` publishes its ports.

mod device;
mod nat;

pub use device::{Bridge, Endpoint};
pub use nat::{Access, PortMapping};
