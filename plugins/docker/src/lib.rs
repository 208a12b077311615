//! The container runtime for Docker daemons.
//!
//! Start at [`Flags`]: its factory makes the runtime of an agent (`runtime`). A launch is translated into a request
//! (`request`, `options`), and a task of the async runtime follows each container (`container`), through a connection
//! that survives the daemon's restarts (`daemon`). `docs/docker.md` describes it all for operators.

mod capabilities;
mod confined;
mod container;
mod context;
mod daemon;
mod flags;
mod gpus;
mod images;
mod labels;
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

pub use flags::{Flags, Forbidden, socket_exists};
