//! Why an operation is rejected.

use crate::LeaseId;

/// Why an operation was rejected. Nothing has changed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Refused {
    /// Invalid regardless of the store's contents.
    #[error("{0}")]
    Malformed(String),
    /// The namespace belongs to another principal.
    #[error(
        "namespace {0} belongs to another principal: use the one that first wrote to this store, or another name"
    )]
    NotOwner(String),
    /// A precondition isn't satisfied.
    #[error("{key} does not satisfy the precondition: {}", version_text(*.found))]
    Conflict {
        /// The first row that differs.
        key: String,
        /// Its version; `None`: the row doesn't exist.
        found: Option<u64>,
    },
    /// The transaction's lease has ended, or never existed.
    #[error("lease {0} has ended")]
    LeaseEnded(LeaseId),
    /// The lease would have too many rows.
    #[error("lease {0} would have too many rows")]
    LeaseFull(LeaseId),
    #[error("namespace {namespace} would have {bytes} bytes, but the maximum is {most}")]
    Full { namespace: String, bytes: u64, most: u64 },
    #[error("there are already {0} namespaces, which is the maximum")]
    TooManyNamespaces(usize),
}

fn version_text(version: Option<u64>) -> String {
    version.map_or_else(|| "it does not exist".to_owned(), |at| format!("its version is {at}"))
}
