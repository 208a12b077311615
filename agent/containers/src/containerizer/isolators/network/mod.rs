//! Network namespaces, bridges and published ports.
//!
//! Start at [`Networks`]. A bridge gives each container's `namespace` an address. The kernel forwards
//! published ports, also while the agent is away. Without root or `nft`, a `proxy` does.
//!
//! Nothing but its processes keeps a namespace alive, so the kernel removes it and its devices. Those of
//! CNI networks are set up and removed elsewhere, since plugins may take long.

mod isolator;

mod namespace;
mod proxy;
mod statistics;

pub(super) use isolator::Networks;
pub(crate) use namespace::create as create_namespace;
pub use proxy::PortProxy;
pub use statistics::measure;
