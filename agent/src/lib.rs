//! The agent role: starts tasks on this host, isolates them, and reports what becomes of them.
//!
//! What is decided is in the crate `meros-agent-core`; here it is carried out. Read in this order:
//! [`flags`] and [`config`] say what an agent is run with, [`run`](mod@run) puts the parts together,
//! the link carries the talk with the master, [`containerizer`] and [`launcher`] turn a command into
//! processes, `dispatch` has containers started by others such as Docker, [`sandbox`] is where those leave their output, the API shows all of it. [`simulate`] runs
//! many agents at once that only pretend to start anything.

pub mod config;
pub mod flags;

pub mod error;
pub mod run;

mod background;
mod describe;
mod effects;
mod inventory;
mod link;
mod log;
mod reconfigure;

mod api_containers;
mod dispatch;
mod image_volumes;
mod limits;
mod usage;
mod volumes;

mod executor;
mod fetch_ahead;
mod health;
mod oversubscription;
mod prepare;
pub mod resources;

pub mod simulate;
mod simulation;

mod api;

#[cfg(test)]
#[path = "../tests/agent/small_disk.rs"]
mod small_disk;
#[cfg(test)]
mod test_host;

pub use api::has_endpoint;
pub use config::Config;
pub use error::RunError;
pub use flags::Flags;
pub use inventory::Inventory;
pub use link::{Backoff, Masters, translate};
pub use meros_agent_base::host::Host;
pub use meros_agent_containers::{containerizer, host_probes, launcher};
pub use meros_agent_members as networks;
pub use meros_images::tree::remove as remove_tree;
pub use meros_runtime::server::Bound;
pub use run::run;
pub use run::runs_images;
