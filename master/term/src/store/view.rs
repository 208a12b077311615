//! Reads a consistent view of a namespace, at the latest revision or an older one that wasn't
//! compacted.

use bytes::Bytes;
use meros_proto::state::{Changed, ListRequest, ListResponse, Row, WatchResponse};
use redb::{ReadOnlyTable, ReadTransaction, ReadableTable as _};

use super::database::{self, NAMESPACES, NUMBERS, REVISION, REVISIONS, ROWS, RowKey, VALUES};

/// A page ends after the row that exceeds this.
const PAGE_BYTES: usize = 1 << 20;
const PAGE_ROWS_MAX: usize = 1_000;
/// The maximum number of transactions that one read for a watcher examines.
const TRANSACTIONS_MAX: usize = 1_000;

#[derive(Debug, thiserror::Error)]
pub(super) enum ReadError {
    /// The revision was compacted, or doesn't exist yet.
    #[error(
        "revision {revision} is out of reach: this namespace has {from} to {to}; list it again"
    )]
    OutOfReach { revision: u64, from: u64, to: u64 },
    #[error(
        "namespace {0} belongs to another principal: use the one that first wrote to this store, or another name"
    )]
    NotOwner(String),
    #[error("read the state store: {0}")]
    Database(Box<redb::Error>),
}

impl<E: Into<redb::Error>> From<E> for ReadError {
    fn from(error: E) -> Self {
        Self::Database(Box::new(error.into()))
    }
}

pub(super) struct View<'a> {
    transaction: ReadTransaction,
    namespace: &'a str,
    rows: ReadOnlyTable<RowKey, database::Row>,
    values: ReadOnlyTable<RowKey, &'static [u8]>,
    /// The revision that is read.
    revision: u64,
    compacted: u64,
}

impl<'a> View<'a> {
    /// Opens `namespace` for `principal` at `revision`. 0 means the latest.
    pub(super) fn open(
        transaction: ReadTransaction,
        namespace: &'a str,
        principal: Option<&str>,
        revision: u64,
    ) -> Result<Self, ReadError> {
        let latest = transaction.open_table(NUMBERS)?.get(REVISION)?.map_or(0, |at| at.value());
        let known = transaction.open_table(NAMESPACES)?.get_owned(namespace)?;
        let known = known.as_ref().map(|known| known.value());
        let (owner, compacted) = known.unwrap_or_default();
        if let (Some(owner), Some(principal)) = (owner, principal)
            && owner != principal
        {
            return Err(ReadError::NotOwner(namespace.to_owned()));
        }
        let wanted = if revision == 0 { latest } else { revision };
        if !(compacted..=latest).contains(&wanted) {
            let (from, to) = (compacted, latest);
            return Err(ReadError::OutOfReach { revision: wanted, from, to });
        }
        let (rows, values) = (transaction.open_table(ROWS)?, transaction.open_table(VALUES)?);
        Ok(Self { transaction, namespace, rows, values, revision: wanted, compacted })
    }

    pub(super) fn revision(&self) -> u64 {
        self.revision
    }

    pub(super) fn row(&self, key: &str) -> Result<Option<Row>, ReadError> {
        let versions = (self.namespace, key, 0)..=(self.namespace, key, self.revision);
        let Some(found) = self.rows.range(versions)?.next_back() else { return Ok(None) };
        let (at, row) = found?;
        let ((_, _, version), (length, lease)) = (at.value(), row.value());
        if length.is_none() {
            return Ok(None);
        }
        let value = self.value(key, version)?;
        Ok(Some(Row { key: key.to_owned(), value, version, lease: lease.unwrap_or(0) }))
    }

    fn value(&self, key: &str, version: u64) -> Result<Bytes, ReadError> {
        let value = self.values.get((self.namespace, key, version))?;
        Ok(value.map(|value| Bytes::copy_from_slice(value.value())).unwrap_or_default())
    }

    pub(super) fn page(&self, request: &ListRequest) -> Result<ListResponse, ReadError> {
        let most = match request.limit as usize {
            0 => PAGE_ROWS_MAX,
            limit => limit.min(PAGE_ROWS_MAX),
        };
        let prefix = request.prefix.as_str();
        let mut page = ListResponse { revision: self.revision, ..ListResponse::default() };
        let mut bytes = 0;
        // Skip keys up to `after`. No key with the prefix sorts before the prefix itself.
        let mut next = match request.after.as_str() {
            after if after >= prefix && !after.is_empty() => self.key_after(after)?,
            _ => self.key_from(prefix)?,
        };
        while let Some(key) = next.filter(|key| key.starts_with(prefix)) {
            if let Some(row) = self.row(&key)? {
                if page.rows.len() >= most || bytes >= PAGE_BYTES {
                    page.more = true;
                    break;
                }
                bytes += row.key.len() + row.value.len();
                page.rows.push(row);
            }
            next = self.key_after(&key)?;
        }
        Ok(page)
    }

    /// The first key at or after `key`, deleted ones included.
    fn key_from(&self, key: &str) -> Result<Option<String>, ReadError> {
        self.first_key((self.namespace, key, 0))
    }

    /// The first key after `key`. Skips all of its versions, since there may be many.
    fn key_after(&self, key: &str) -> Result<Option<String>, ReadError> {
        self.first_key((self.namespace, key, u64::MAX))
    }

    fn first_key(&self, from: (&str, &str, u64)) -> Result<Option<String>, ReadError> {
        let Some(found) = self.rows.range(from..)?.next() else { return Ok(None) };
        let (at, _) = found?;
        let (namespace, key, _) = at.value();
        Ok((namespace == self.namespace).then(|| key.to_owned()))
    }

    /// Returns a page of transactions after revision `after` that changed keys with `prefix`, and
    /// the revision up to which there are no others.
    pub(super) fn changes(
        &self,
        prefix: &str,
        after: u64,
    ) -> Result<(Vec<WatchResponse>, u64), ReadError> {
        if after < self.compacted || after > self.revision {
            let (from, to) = (self.compacted, self.revision);
            return Err(ReadError::OutOfReach { revision: after, from, to });
        }
        if after == self.revision {
            return Ok((Vec::new(), after));
        }
        let revisions = self.transaction.open_table(REVISIONS)?;
        let range = (self.namespace, after + 1)..=(self.namespace, self.revision);
        let (mut found, mut seen, mut bytes) = (Vec::new(), after, 0);
        for (examined, entry) in revisions.range(range)?.enumerate() {
            if examined >= TRANSACTIONS_MAX || bytes >= PAGE_BYTES {
                return Ok((found, seen));
            }
            let (at, transaction) = entry?;
            let ((_, revision), (_, keys)) = (at.value(), transaction.value());
            let mut changes = Vec::new();
            for key in keys.into_iter().filter(|key| key.starts_with(prefix)) {
                let row = self.rows.get((self.namespace, key, revision))?;
                let (length, lease) = row.map(|row| row.value()).unwrap_or_default();
                let value = length.map(|_| self.value(key, revision)).transpose()?;
                bytes += key.len() + value.as_ref().map_or(0, Bytes::len);
                changes.push(Changed { key: key.to_owned(), value, lease: lease.unwrap_or(0) });
            }
            if !changes.is_empty() {
                found.push(WatchResponse { revision, changes });
            }
            seen = revision;
        }
        Ok((found, self.revision))
    }
}
