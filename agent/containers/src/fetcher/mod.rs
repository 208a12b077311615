//! Fetches what commands bring along (`CommandInfo.uris`) into their sandboxes, before they are started.
//!
//! Start at [`Fetches`], which has a `job` for each container. A job takes one URI after another: `uri`
//! says what is asked for, `source` reads it, `cache` keeps what is asked for often, `archive` unpacks it.
//! Whatever touches a sandbox has no more rights than the container's user: see `rights`.
//! `stages` keeps what was fetched ahead of a launch.
//!
//! Knows nothing of tasks. The core says when to fetch, and has it done again when the agent died of it.

mod reach;
pub mod settings;

mod fetches;

mod job;

mod uri;

mod archive;
mod cache;
pub mod rights;
mod source;
mod stages;

pub use fetches::Fetches;
pub use stages::Stage;
