//! This host's part of the network across hosts.
//!
//! Start at [`ClusterNetwork`]. The `layout` says which addresses are the network's. From it and the view, the
//! pure `filter` and `paths` compute what the kernel should have, and a `ledger` what has changed. `links` lead
//! to containers, and the `tunnel` to other hosts. The `guard` notices what another program has removed,
//! and `probes` what is lost between hosts. The `sweeper` removes what ended members leave.
//!
//! A change costs one nft transaction of its own size. After a restart, an error or a loss that the kernel
//! announces, everything is written anew. The tests compare the kernel's verdicts with `policy::judge`.
//!
//! Invariant: a packet is forwarded to or from a member only if the filter has marked it. See `routing`.

mod network;

mod filter;
mod layout;
mod ledger;
mod paths;
mod problems;

mod guard;
mod links;
mod probes;
mod records;
mod routing;
mod survey;
mod sweeper;
mod tunnel;
mod wireguard;

pub use filter::{Backend, IsPrivate, ServiceTable};
pub use layout::gateway;
pub use links::Links;
pub use network::{ClusterNetwork, Config, DEFAULT_TUNNEL_PORT};
pub use survey::Survey;
pub use wireguard::find_wireguard;

/// How the names of all our devices begin.
pub(crate) const DEVICES: &str = "mrs";
/// The host's end of a member's link. Its address follows.
const LINKS: &str = "mrsc";
const TUNNELS: &str = "mrst";
pub(crate) const TABLE: &str = "ip meros_network";
