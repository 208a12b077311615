//! An app's definition while options or a Compose file change it, and Docker's notations for its parts.
//!
//! The command line and Compose share it. Start at [`Draft`]. It reads no file and asks no cluster.

#![allow(missing_docs, reason = "only the crates of this workspace use it")]

mod draft;
pub mod json;
mod mistake;

pub mod autoscale;
pub mod builds;
pub mod configs;
pub mod constraints;
pub mod domains;
pub mod fields;
pub mod health;
pub mod mounts;
pub mod named_volumes;
pub mod networks;
pub mod ordered;
pub mod ports;
pub mod resources;
pub mod restarts;
pub mod secrets;
pub mod site;
pub mod templates;
pub mod units;
pub mod updates;
pub mod variable_files;
pub mod words;

pub use draft::{Draft, push};
pub use mistake::Mistake;
