//! Authenticates the hosts of a cluster with certificates of its own authority (mutual TLS).
//!
//! A host joins with a [`token`] and gets its [`identity`] from any master ([`enrol`]), which its
//! [`membership`] renews. [`connect`] connects to other members, [`accept`] accepts TLS and plain text on
//! a port, also with a [`supplied`] certificate, and [`framed`] has connections for threads. Members don't
//! check host names: a [`certificate`] states the [`Party`] of its owner instead.
//!
//! Frameworks and tools can use plain text on the same port unless `--tls require` is set: the first byte of a
//! connection tells which it is. Each host has the authority's certificate in a file for them. All masters seal TLS
//! session tickets with a shared secret, so that thousands of agents can move to a new leader without full
//! handshakes.

pub mod accept;
pub mod certificate;
pub mod connect;
pub mod enrol;
pub mod framed;
pub mod identity;
pub mod membership;
pub mod public;
pub mod shut_out;
pub mod signed;
pub mod supplied;
pub mod token;

mod party;
mod tickets;
pub use meros_proto::tls::provider;
pub use party::Party;
