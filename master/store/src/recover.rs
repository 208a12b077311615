//! Recovery of the state from disk.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use crate::lease::Lease;
use crate::namespace::{ChangedRow, Namespace, Row, Transaction, size};
use crate::{LeaseId, Limits, State};

/// A record on disk, as written by a [`Write`](crate::Write), without the value.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum StoredRecord {
    Namespace {
        name: Arc<str>,
        owner: Option<Arc<str>>,
        /// Only revisions from this one on are readable.
        compacted: u64,
    },
    Lease {
        lease: LeaseId,
        namespace: Arc<str>,
        ttl: Duration,
    },
    Row {
        namespace: Arc<str>,
        key: Arc<str>,
        revision: u64,
        /// The length of the value; `None`: the row was deleted.
        value: Option<usize>,
        lease: Option<LeaseId>,
    },
    Revision {
        namespace: Arc<str>,
        revision: u64,
        /// The client's transaction id.
        id: u128,
    },
}

impl State {
    /// Recovers the state from all records: first namespaces and leases, then row versions ordered
    /// by namespace, key and revision, then transactions ordered by namespace and revision.
    pub fn recover(limits: Limits, records: impl IntoIterator<Item = StoredRecord>) -> Self {
        let mut state = Self::new(limits);
        let mut changed: BTreeMap<u64, Vec<ChangedRow>> = BTreeMap::new();
        for record in records {
            match record {
                StoredRecord::Namespace { name, owner, compacted } => {
                    let namespace = Namespace { owner, compacted, ..Namespace::default() };
                    state.namespaces.insert(name, namespace);
                }
                StoredRecord::Lease { lease, namespace, ttl } => {
                    let keys = BTreeSet::new();
                    state.leases.insert(lease, Lease { namespace, ttl, keys });
                }
                StoredRecord::Row { namespace, key, revision, value, lease } => {
                    let Some(namespace) = state.namespaces.get_mut(&namespace) else { continue };
                    let row = value.map(|value| Row {
                        version: revision,
                        bytes: size(&key, value),
                        lease,
                    });
                    let (deleted, key_of_row) = (row.is_none(), Arc::clone(&key));
                    let before = match row {
                        Some(row) => namespace.rows.insert(key_of_row, row),
                        None => namespace.rows.remove(&key),
                    };
                    if revision > namespace.compacted {
                        let before = before.map(|row| (row.version, row.bytes));
                        let changed = changed.entry(revision).or_default();
                        changed.push(ChangedRow { key, before, deleted });
                    }
                }
                StoredRecord::Revision { namespace, revision, id } => {
                    let Some(namespace) = state.namespaces.get_mut(&namespace) else { continue };
                    let changed = changed.remove(&revision).unwrap_or_default();
                    namespace.add_transaction(Transaction { revision, id, changed });
                    state.revision = state.revision.max(revision);
                }
            }
        }
        for lease in state.leases.values() {
            if let Some(namespace) = state.namespaces.get_mut(&lease.namespace) {
                namespace.leases += 1;
            }
        }
        for namespace in state.namespaces.values_mut() {
            namespace.bytes = namespace.rows.values().map(|row| row.bytes).sum();
            for (key, row) in &namespace.rows {
                if let Some(lease) = row.lease.and_then(|id| state.leases.get_mut(&id)) {
                    lease.keys.insert(Arc::clone(key));
                }
            }
        }
        state.usage = crate::Usage::of(state.namespaces.values());
        state
    }
}
