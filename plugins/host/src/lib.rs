//! Runs plugins that are programs.
//!
//! [`supervision`] finds programs in a folder and keeps them running. It knows only that each listens on a Unix
//! socket, so it suits any protocol. [`protocol`] is our own, in gRPC: a role starts a [`Host`] for one [`Point`], and
//! calls its [`Plugin`]s. [`contract`] tests any program against that protocol.
//!
//! Invariant: a plugin that is installed is never skipped. While it is refused or doesn't run, its calls fail.

pub mod contract;
mod flags;
pub mod protocol;
pub mod supervision;

pub use flags::{Directory, Flags};
pub use protocol::{Host, Plugin, Point};
