//! The cluster network's nftables table, as scripts. Pure.
//!
//! Start at [`Ruleset`]. The `skeleton` has the chains that depend only on the layout. Each `class` of this host's
//! members has two chains more, which lead to the `rights` of its groups. Each group that those name has a set.
//! `services` translates the addresses of services, and `barriers` keeps new members from hosts that the leader
//! hasn't confirmed. `relays` has the skeleton's chains for connections of hosts to members.
//!
//! It allows what `meros_networks::policy::judge` allows. Every packet is judged, by its connection's original
//! source and real destination, so a right that is removed also ends open connections. A `cache` shortens
//! that for what rules allow.

mod ruleset;

mod barriers;
mod cache;
mod class;
mod relays;
mod rights;
mod script;
mod services;
mod skeleton;

pub(super) use barriers::Barriers;
pub use ruleset::IsPrivate;
pub(super) use ruleset::Ruleset;
pub use services::{Backend, ServiceTable};
pub(super) use skeleton::{BRIDGE_VERDICT, GUARDED_CHAIN, Skeleton};
