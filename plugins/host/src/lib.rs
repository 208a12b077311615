//! Runs plugins that are programs.
//!
//! [`supervision`] finds programs in a folder and keeps them running. It knows only that each listens on a Unix
//! socket, so it suits any protocol. [`protocol`] is our own, in gRPC: a role starts a [`Host`] for one [`Point`], and
//! calls its [`Plugin`]s. [`contract`] tests any program against that protocol.
//!
//! ```text
//! folder of a point → trust check → record → process → handshake → calls, each on its own connection and with a deadline
//! ```
//!
//! The folder says what a plugin is for, so a role knows without an answer which requests need it, and fails those
//! while it is broken.
//!
//! Admission is in the frameworks' shells, between computing a change and passing it to the core, which takes it
//! only if the stored definition is still the same. Marathon has one such place (`from_snapshot`), and the batch
//! framework one (`Context::store`).
//!
//! Invariant: a plugin that is installed is never skipped. While it is refused or doesn't run, its calls fail.

pub mod contract;
mod flags;
pub mod protocol;
pub mod supervision;

pub use flags::{Directory, Flags};
pub use protocol::{Host, Plugin, Point};
