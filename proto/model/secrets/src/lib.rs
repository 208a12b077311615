//! How tasks refer to secrets and configs.
//!
//! A task has Mesos's `Secret` messages in certain [`places`]. The name in such a message is a [`Reference`]. This
//! crate knows no values and no store.

pub mod fetches;
pub mod identity;
mod messages;
pub mod places;
mod reference;

pub use messages::{file_volume, secret_of};
pub use reference::{FileOptions, GRANT_SEPARATOR, Reference, Store, split_grant};

/// The largest value.
pub const VALUE_BYTES_MAX: usize = 500 << 10;

/// The feature in the Hello of an agent without which release 0.4.0 gives it no secrets.
pub const AGENT_FEATURE: &str = "secrets";
