//! Service discovery and load balancing on an agent's host.
//!
//! Start at [`start`]. A `subscription` receives endpoints from a master: those with routes, and
//! those whose names were asked for. They go into the `directory`, from which `dns` answers, and to
//! the `balancer`. A `checkpoint` carries them over a restart.
//!
//! It knows nothing of the agent's own tasks, so it also serves while the agent isn't registered.

#![allow(missing_docs, reason = "only the crates of this workspace use it")]

mod flags;
mod run;

mod checkpoint;
mod directory;
mod subscription;

mod balancer;
mod dns;

pub use balancer::{run_nft, turn_forwarding_on};
pub use dns::Resolver;
pub use flags::Flags;
pub use run::{AgentContext, Services, start};
