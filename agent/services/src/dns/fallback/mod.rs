//! A process that answers DNS queries while the agent is down.
//!
//! The agent's `keeper` starts the `process`, and passes it copies of the server's sockets over a `channel`. When
//! that closes, the process reads what the agent has saved, and serves the same sockets. The next agent takes them
//! over, and replaces the process once it can answer members itself. No query meets a closed port.
//!
//! Invariant: the process reads no socket before its agent has ended, and it ends before the next agent has news
//! of the networks. So its names are those of the rules in the kernel.

mod keeper;

mod channel;
mod process;

pub(crate) use keeper::Fallback;
pub use keeper::FallbackSettings;
pub use process::{FALLBACK_VERB, run_fallback};
