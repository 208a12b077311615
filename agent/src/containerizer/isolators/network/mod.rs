//! Network namespaces, bridges and published ports.
//!
//! Start at [`Networks`]. A `bridge` gives each container an address, using `netlink`. The kernel forwards
//! published ports by `nat` rules, also while the agent is away. Without root or `nft`, a `proxy` does.
//!
//! Nothing but its processes keeps a namespace alive, so the kernel removes it and its devices.

mod isolator;

mod bridge;
mod nat;
mod netlink;
mod proxy;
mod statistics;

pub(super) use isolator::Networks;
pub(crate) use proxy::PortProxy;
pub(super) use statistics::measure;
