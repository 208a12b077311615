//! The devices, routes, addresses and packet rules of an agent's host. Everything here blocks.
//!
//! A [`Bridge`] connects containers of one host, and the [`ClusterNetwork`] those of all hosts.
//! `forwarding` keeps the host from becoming a router, and `firewall` lets our packets through the host's own rules.
//! A [`Table`] is restored when another program removes it, and so are its kernel `settings` and the limits of `conntrack`.
//! [`order`] has the priority of every chain and the meaning of every mark, also those of other crates.
//!
//! It knows nothing of tasks or masters, and creates no namespaces.

#![allow(missing_docs, reason = "only the crates of this workspace use it")]

mod bridge;
mod cluster;

mod conntrack;
pub mod devices;
mod firewall;
mod foreign_chains;
mod forwarding;
mod hairpin;
mod netlink;
pub mod order;
mod settings;
mod table_guard;
mod tools;
mod unanswered;

pub use bridge::{Access, Bridge, Endpoint, PortMapping};
pub use cluster::{Backend, ClusterNetwork, Config, DEFAULT_TUNNEL_PORT, ServiceTable, gateway};
pub use cluster::{IsPrivate, Links, Survey, find_wireguard};
pub use conntrack::guard_conntrack;
pub use firewall::Opening;
pub use foreign_chains::{forwarded_packets, incoming_packets};
pub use forwarding::{for_containers, guard_forwarding, keep_forwarding, release_forwarding};
pub use hairpin::allow_hairpin;
pub use table_guard::{Table, TableGuard};
pub use tools::{forget_udp_flows, run_nft};
pub use unanswered::Unanswered;
