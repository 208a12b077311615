//! Service discovery and load balancing on an agent's host.
//!
//! Start at [`start`]. A `subscription` receives endpoints from a master: those with routes, and
//! those whose names were asked for. They go into the `directory`, from which `dns` answers, and to
//! the `balancer`. A `checkpoint` carries them over a restart. The `heartbeat` goes the other way.
//! `members` has the names in the cluster's networks, which the `publisher` keeps. It and the balancer take virtual `addresses`.
//! `private_ports` keeps other hosts from what isn't published.
//!
//! Of the agent's own tasks it knows only the private ports, so it also serves while the agent isn't registered.
//!
//! Private ports follow from the agent's log, and are closed before a container starts.
//!
//! Order: Marathon reports readiness in the same queue as its kills, so a new instance serves before an old one
//! leaves. DNS hands out a virtual address only after the kernel has its rules.

#![allow(missing_docs, reason = "only the crates of this workspace use it")]

mod flags;
mod run;

mod addresses;
mod checkpoint;
mod context;
mod directory;
mod heartbeat;
mod publisher;
mod subscription;

mod balancer;
mod dns;
mod members;

mod private_ports;

pub use context::AgentContext;
pub use dns::{FALLBACK_VERB, FallbackSettings, Resolver, respond_from_sample, run_fallback};
pub use flags::Flags;
pub use heartbeat::Heartbeats;
pub use private_ports::PrivatePorts;
pub use publisher::MemberNames;
pub use run::{Services, start};
