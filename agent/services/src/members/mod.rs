//! The names of the members of the cluster's networks, as this host's members see them.
//!
//! The crate's `publisher` follows the host's view. It gives each `service` an address, and fills the
//! `index` from which the DNS server answers members.
//!
//! Invariant: a member learns only of what is in a group that it may reach.

mod index;
mod service;

pub(crate) use index::{Index, Members, Sight};
pub(crate) use service::Service;
