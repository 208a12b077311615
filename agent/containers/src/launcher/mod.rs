//! The agent's side of the launcher, the process that is the parent of its tasks ([`meros_launcher`]).
//!
//! `attach` finds the one that runs, `spawn` starts one, `client` is the stream to it, and `watch`
//! waits for its end.

pub mod attach;
pub mod client;
pub mod spawn;
pub mod watch;

pub use meros_launcher::{build, main, take_short_turns};
