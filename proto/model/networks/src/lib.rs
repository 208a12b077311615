//! Networks across hosts: their members, and who may connect to whom. Pure.
//!
//! A host's [`View`] holds its own members and those of other hosts that share a [`Group`] with them.
//! The [`leader`] keeps the views current. [`policy`] judges a connection, and is the model of the rules in the kernel.
//!
//! Invariant: both hosts judge each connection, and a container starts only after the leader has acknowledged it.
//! Of two containers, the later one's host therefore knows the truth about both addresses. So a reused address
//! has none of its last owner's rights, even on a host whose agent is down.
//!
//! A leader knows nothing of a host that hasn't joined it. Views keep what they had of that host, so that its traffic
//! continues, and a [`Barrier`] keeps the members that start meanwhile apart from it.

#![allow(missing_docs, reason = "only the crates of this workspace use it")]

mod barrier;
mod group;
pub mod leader;
pub mod policy;
mod view;

pub use barrier::Barrier;
pub use group::Group;
pub use view::{Change, Located, View};

pub use ipnet::Ipv4Net;
use meros_proto::networks::Prefix;

/// `None` if its length is above 32.
pub fn net_of(prefix: &Prefix) -> Option<Ipv4Net> {
    Some(Ipv4Net::new(prefix.address.into(), prefix.length.try_into().ok()?).ok()?.trunc())
}

pub fn prefix_of(net: Ipv4Net) -> Prefix {
    Prefix { address: net.network().into(), length: net.prefix_len().into() }
}

/// Whether two ranges share an address.
pub fn overlap(one: Ipv4Net, other: Ipv4Net) -> bool {
    one.contains(&other) || other.contains(&one)
}

/// How many tunnels a problem of a host lists.
pub const PROBLEM_TUNNELS_MAX: usize = 64;
