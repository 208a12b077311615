//! Operations of the store.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;

use crate::state::new_rows_of;
use crate::{LeaseId, Limits, Refused};

/// An entry of the store's log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Op {
    Commit(Commit),
    /// Ends a lease, and deletes its rows.
    End {
        namespace: Arc<str>,
        principal: Option<Arc<str>>,
        lease: LeaseId,
    },
    /// A lease expired, by the leading master's clock.
    Expire {
        lease: LeaseId,
    },
    /// Removes the transactions of a namespace up to a revision from its history, except the last one. Releases before
    /// 0.3.0 can't read it.
    Compact {
        namespace: Arc<str>,
        through: u64,
    },
}

/// A transaction: changes in one namespace, applied all or none.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Commit {
    /// Created by its first transaction.
    pub namespace: Arc<str>,
    /// The authenticated client; `None` without authentication.
    pub principal: Option<Arc<str>>,
    /// Chosen at random by the client: a repeated request with the same id is applied once. 0: no
    /// id.
    pub id: u128,
    pub lease_mode: LeaseMode,
    /// Preconditions refer to the rows before the transaction. Changes apply in order: of two for
    /// the same key, the last one wins.
    pub changes: Vec<Change>,
}

/// How a transaction uses a lease.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LeaseMode {
    /// The transaction uses no lease.
    Nothing,
    /// The transaction only applies while this lease is active. So clients that have lost their
    /// lease can't change anything any more.
    Under(LeaseId),
    /// The transaction begins a lease, whose id is the transaction's revision.
    Begin {
        /// How long the lease lasts without being kept alive.
        ttl: Duration,
    },
}

/// A change of a [`Commit`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Change {
    Put {
        key: Arc<str>,
        value: Bytes,
        precondition: Precondition,
        /// Whether the row is deleted when the transaction's lease ends.
        leased: bool,
    },
    /// Deletes a row, if it exists.
    Delete { key: Arc<str>, precondition: Precondition },
    /// Changes nothing: only the precondition matters.
    Check { key: Arc<str>, precondition: Precondition },
}

/// A precondition on a row.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Precondition {
    /// Always true.
    Any,
    /// The row doesn't exist.
    Absent,
    /// The row has this version.
    Version(u64),
}

impl Precondition {
    /// Whether a row at `version` satisfies the precondition; `None`: it doesn't exist.
    pub fn holds(self, version: Option<u64>) -> bool {
        match self {
            Self::Any => true,
            Self::Absent => version.is_none(),
            Self::Version(expected) => version == Some(expected),
        }
    }
}

impl Change {
    /// The key of the row.
    pub fn key(&self) -> &Arc<str> {
        match self {
            Self::Put { key, .. } | Self::Delete { key, .. } | Self::Check { key, .. } => key,
        }
    }

    /// The precondition on the row.
    pub fn precondition(&self) -> Precondition {
        match self {
            Self::Put { precondition, .. }
            | Self::Delete { precondition, .. }
            | Self::Check { precondition, .. } => *precondition,
        }
    }

    /// Size of key and value.
    fn bytes(&self) -> usize {
        let value = if let Self::Put { value, .. } = self { value.len() } else { 0 };
        self.key().len() + value
    }
}

impl Commit {
    /// Validates everything that doesn't depend on the store's contents.
    ///
    /// # Errors
    /// [`Refused::Malformed`].
    pub fn check(&self, limits: &Limits) -> Result<(), Refused> {
        let refuse = |why: String| Err(Refused::Malformed(why));
        check_name("namespace", &self.namespace, limits)?;
        if self.changes.len() > limits.changes {
            let (count, most) = (self.changes.len(), limits.changes);
            return refuse(format!(
                "the transaction has {count} changes, but the maximum is {most}"
            ));
        }
        for change in &self.changes {
            check_name("key", change.key(), limits)?;
            if let Change::Put { key, value, leased, .. } = change {
                if value.len() > limits.value_bytes {
                    let (length, most) = (value.len(), limits.value_bytes);
                    return refuse(format!(
                        "{key}: the value has {length} bytes, but the maximum is {most}"
                    ));
                }
                if *leased && self.lease_mode == LeaseMode::Nothing {
                    return refuse(format!("{key} needs a lease, but the transaction has none"));
                }
            }
        }
        let bytes: usize = self.changes.iter().map(Change::bytes).sum();
        if bytes > limits.transaction_bytes {
            let most = limits.transaction_bytes;
            return refuse(format!("the transaction has {bytes} bytes, but the maximum is {most}"));
        }
        let LeaseMode::Begin { ttl } = self.lease_mode else { return Ok(()) };
        if !(limits.ttl_min..=limits.ttl_max).contains(&ttl) {
            let (least, most) = (limits.ttl_min, limits.ttl_max);
            return refuse(format!("a lease lasts {least:?} to {most:?}, not {ttl:?}"));
        }
        let new_rows = new_rows_of(&self.changes, Some(LeaseId(0)));
        match new_rows.values().flatten().any(|row| row.lease.is_some()) {
            true => Ok(()),
            false => refuse("a new lease needs at least one row".to_owned()),
        }
    }
}

/// Checks the length of a key or a namespace's name.
///
/// # Errors
/// [`Refused::Malformed`].
pub(crate) fn check_name(what: &str, name: &str, limits: &Limits) -> Result<(), Refused> {
    let (length, most) = (name.len(), limits.key_bytes);
    match (1..=most).contains(&length) {
        true => Ok(()),
        false => Err(Refused::Malformed(format!("a {what} has 1 to {most} bytes, not {length}"))),
    }
}
