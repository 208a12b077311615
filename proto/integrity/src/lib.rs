//! Detects damage in stored files, without changing what earlier releases can read.
//!
//! [`CheckedDatabase`] is a `redb` database that returns no damaged data. [`message`] adds a checksum to a file
//! that holds one protobuf message.

mod checked_file;
mod database;
pub mod message;

pub use database::{CheckedDatabase, OpenError};

/// What is wrong with a file whose content isn't what was written.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct Damage(pub String);
