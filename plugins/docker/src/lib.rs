//! The container runtime for Docker daemons.
//!
//! Start at [`Flags`]: its factory makes the runtime of an agent (`runtime`). A launch is translated into a request
//! (`request`, `options`), and a task of the async runtime follows each container (`container`), through a connection
//! that survives the daemon's restarts (`daemon`). `docs/reference/containers.md` describes it all for operators.
//!
//! Images of confined tasks don't come through a daemon's own pull. The agent's client verifies them and writes an
//! archive (`agent/images/src/export.rs`), which the daemon loads under a name that follows from its contents
//! (`plugins/docker/src/confined.rs`).
//!
//! A daemon's networks and drivers go through the master's feed of agents to placement
//! (`plugins/docker/src/daemon/inventory.rs`). A list is complete or left out.

mod capabilities;
mod confined;
mod container;
mod context;
mod daemon;
mod flags;
mod gpus;
mod images;
mod labels;
mod observed;
mod options;
mod orphans;
mod output;
mod pulls;
mod removals;
mod request;
mod resize;
mod runtime;
mod session;
mod settings;
mod usage;

pub use flags::{Flags, socket_exists};
pub use settings::Forbidden;
