//! Authenticates the hosts of a cluster with certificates of its own authority (mutual TLS).
//!
//! A host joins with a [`token`] and gets its [`identity`] from any master ([`enrol`]). [`connect`]
//! connects to masters, [`accept`] accepts TLS and plain text on a port, and [`framed`] has
//! connections for threads. Members don't check host names: certificates state the [`Party`] of
//! their owner instead.

pub mod accept;
pub mod connect;
pub mod enrol;
pub mod framed;
pub mod identity;
pub mod public;
pub mod token;

mod party;
mod tickets;
pub use party::Party;
