//! Forwards the output of an agent's tasks to a syslog server, over TCP or TLS.
//!
//! The files in the sandboxes are the only queue. Nothing stands between a task and its files, so no receiver can
//! block a task, and all container runtimes are alike here.
//!
//! Start at [`Forwarder`], which learns of containers from the core's effects and keeps them in `sources`. The `sender`
//! gives each source with new output a `turn`, which reads a `stream` through its rotations and makes `message`s.
//!
//! Invariants:
//! - A position is `stored` only after the receiver has read all before it. Syslog has no acknowledgements, so the
//!   orderly end of a `connection` serves as one. After a failure or a crash, the rest is sent again.
//! - A container is remembered until that holds for all of its output, or its sandbox is deleted.
//! - Everything in a sandbox is a task's and may be anything: it is opened only by `files`.

#![allow(missing_docs, reason = "internal crate: names and types document themselves")]

mod flags;
mod forwarder;
mod metrics;

mod sender;
mod sources;
mod stored;

mod files;
mod stream;
mod turn;

mod message;
mod origin;

mod connection;
mod tls;

pub use flags::{Flags, Settings};
pub use forwarder::{Forwarder, Handle};
