//! Commits the registry's operations to a Raft log.
//!
//! A single master is a group of one and uses the same log ([`raft`]). While a master leads,
//! [`raft::LeaderLog`] connects it to [`meros_runtime::runner`], which holds back all effects that
//! depend on an operation until it is committed.

pub mod raft;

pub use raft::{LogError, StorageError};
