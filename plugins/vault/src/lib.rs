//! Reads secrets from the KV v2 engine of Vault or OpenBao: references that begin with `vault:`.
//!
//! Each namespace has a folder there. This crate doesn't log in or renew: it reads a token from a file for each
//! request, which Vault Agent can keep current.

mod flags;
mod resolver;

pub use flags::Flags;
