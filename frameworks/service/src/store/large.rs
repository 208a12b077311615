//! Batches that are larger than a transaction of the masters' store.
//!
//! They are written ahead: first what is to change, in rows of its own, then the row that says that this
//! is whole, then the changes themselves. Whoever takes over finds that row and finishes, or doesn't
//! and throws the rest away.

use std::panic::resume_unwind;
use std::sync::Mutex;
use std::{iter, thread};

use bytes::{Buf, Bytes};
use meros_runtime::sync::lock;
use meros_sdk::state::{Change, Expect, StateError, StateStore, Transaction};

/// Limits of a transaction of the masters' store, with some room for names and numbers.
const CHANGES_MAX: usize = 128;
const BYTES_MAX: usize = 4_000_000;
pub(super) const VALUE_BYTES_MAX: usize = 1_000_000;
/// Transactions that are under way together.
const AT_ONCE: usize = 16;

/// Marks the rows below [`PIECES`] as complete.
const WHOLE: &str = "ahead";
/// The prefix of the rows that hold a batch until it is applied.
const PIECES: &str = "ahead/";

/// Applies `changes`, whatever is there, all or none. Each has another key.
pub(super) fn commit(store: &dyn StateStore, changes: Vec<Change>) -> Result<(), StateError> {
    let mut parts = parts(changes);
    if parts.len() < 2 {
        return parts.pop().map_or(Ok(()), |only| store.commit(only).map(drop));
    }
    let ahead = encode(parts.iter().flat_map(|part| part.changes()));
    let pieces = (0..ahead.len()).step_by(VALUE_BYTES_MAX).zip(0..).map(|(at, number)| {
        let value = ahead.slice(at..ahead.len().min(at + VALUE_BYTES_MAX));
        Change::Put { key: format!("{PIECES}{number:08}"), value, expect: Expect::Any }
    });
    let mut pieces = Vec::from_iter(pieces);
    let written = [WHOLE].into_iter().chain(pieces.iter().map(Change::key));
    let gone =
        written.map(|key| Change::Delete { key: key.to_owned(), expect: Expect::Any }).collect();
    pieces.push(Change::Put { key: WHOLE.to_owned(), value: Bytes::new(), expect: Expect::Any });
    self::parts(pieces).into_iter().try_for_each(|part| store.commit(part).map(drop))?;
    commit_in_any_order(store, parts)?;
    self::parts(gone).into_iter().try_for_each(|part| store.commit(part).map(drop))
}

/// The masters commit transactions that arrive together with one sync. No key may be in two of them.
fn commit_in_any_order(store: &dyn StateStore, parts: Vec<Transaction>) -> Result<(), StateError> {
    let helpers = parts.len().min(AT_ONCE).saturating_sub(1);
    let parts = Mutex::new(parts.into_iter());
    let rest = || lock(&parts);
    let work = || {
        let done = iter::from_fn(|| rest().next()).try_for_each(|it| store.commit(it).map(drop));
        // After a failure the others stop too.
        done.inspect_err(|_| rest().by_ref().for_each(drop))
    };
    thread::scope(|scope| {
        // Without further threads this one does it all.
        let start = |_| thread::Builder::new().spawn_scoped(scope, work).ok();
        let helpers = Vec::from_iter((0..helpers).filter_map(start));
        let own = work();
        let ended = helpers.into_iter().map(|it| it.join().unwrap_or_else(|it| resume_unwind(it)));
        ended.fold(own, Result::and)
    })
}

/// Completes an interrupted commit, or discards it.
pub(super) fn finish(store: &dyn StateStore) -> Result<(), StateError> {
    if store.get(WHOLE)?.is_some() {
        let pieces = store.list(PIECES)?;
        let ahead: Vec<u8> = pieces.iter().flat_map(|row| row.value.iter().copied()).collect();
        let changes = decode(ahead.into()).ok_or_else(|| StateError::Storage {
            doing: "finish writing",
            why: "what was written ahead can't be read".to_owned(),
        })?;
        commit_in_any_order(store, parts(changes))?;
    }
    clear(store)
}

/// The mark first: what it stands for is done.
fn clear(store: &dyn StateStore) -> Result<(), StateError> {
    if store.get(WHOLE)?.is_some() {
        store.commit(Transaction::new().delete(WHOLE))?;
    }
    let pieces = store.list(PIECES)?.into_iter();
    let gone = pieces.map(|row| Change::Delete { key: row.key, expect: Expect::Any }).collect();
    parts(gone).into_iter().try_for_each(|part| store.commit(part).map(drop))
}

/// Cuts changes into transactions that the masters take.
fn parts(changes: Vec<Change>) -> Vec<Transaction> {
    let mut parts: Vec<Transaction> = Vec::new();
    let mut bytes = 0;
    for change in changes {
        let size = size(&change);
        match parts.last_mut() {
            Some(part) if part.changes().len() < CHANGES_MAX && bytes + size <= BYTES_MAX => {
                bytes += size;
                part.push(change);
            }
            _ => {
                bytes = size;
                parts.push(vec![change].into());
            }
        }
    }
    parts
}

/// The bytes of key and value.
pub(super) fn size(change: &Change) -> usize {
    change.key().len() + value(change).map_or(0, Bytes::len)
}

fn value(change: &Change) -> Option<&Bytes> {
    match change {
        Change::Put { value, .. } => Some(value),
        Change::Delete { .. } => None,
    }
}

/// Each change: whether there is a value, the lengths of key and value, both.
pub(super) fn encode<'a>(changes: impl Iterator<Item = &'a Change>) -> Bytes {
    let mut out = Vec::new();
    for change in changes {
        let value = value(change);
        let (key, bytes) = (change.key().as_bytes(), value.map(Bytes::as_ref).unwrap_or_default());
        out.push(u8::from(value.is_some()));
        out.extend((key.len() as u32).to_le_bytes());
        out.extend((bytes.len() as u32).to_le_bytes());
        out.extend(key);
        out.extend(bytes);
    }
    out.into()
}

pub(super) fn decode(mut from: Bytes) -> Option<Vec<Change>> {
    let mut changes = Vec::new();
    while from.has_remaining() {
        let is_put = from.try_get_u8().ok()? == 1;
        let (key, value) =
            (from.try_get_u32_le().ok()? as usize, from.try_get_u32_le().ok()? as usize);
        if from.len() < key + value {
            return None;
        }
        let key = String::from_utf8(from.split_to(key).to_vec()).ok()?;
        let (value, expect) = (from.split_to(value), Expect::Any);
        changes.push(match is_put {
            true => Change::Put { key, value, expect },
            false => Change::Delete { key, expect },
        });
    }
    Some(changes)
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::sync::atomic::{AtomicUsize, Ordering};

    use meros_sdk::state::{Memory, Row};

    use super::*;

    /// Refuses what the masters would, and everything after so many commits.
    struct Dying {
        memory: Arc<Memory>,
        left: AtomicUsize,
    }

    impl StateStore for Dying {
        fn get(&self, key: &str) -> Result<Option<Row>, StateError> {
            self.memory.get(key)
        }

        fn list(&self, prefix: &str) -> Result<Vec<Row>, StateError> {
            self.memory.list(prefix)
        }

        fn commit(&self, transaction: Transaction) -> Result<u64, StateError> {
            let bytes: usize =
                transaction.changes().iter().filter_map(value).map(|value| value.len()).sum();
            assert!(transaction.changes().len() <= 128 && bytes <= 4 << 20);
            let left = self
                .left
                .try_update(Ordering::Relaxed, Ordering::Relaxed, |left| left.checked_sub(1));
            left.map_err(|_| StateError::LeaseEnded(None))?;
            self.memory.commit(transaction)
        }
    }

    #[test]
    fn a_large_batch_is_there_whole_or_not_at_all_whenever_its_writer_dies() {
        let put = |number: usize, value: &str| Change::Put {
            key: format!("row/{number:04}"),
            value: value.repeat(8_000).into(),
            expect: Expect::Any,
        };
        let (mut whole, mut absent) = (0, 0);
        for commits in 0.. {
            let memory = Arc::new(Memory::new());
            commit(&*memory, vec![put(0, "old"), put(999, "old")]).expect("it is small");
            let dying = Dying { memory: Arc::clone(&memory), left: commits.into() };
            let mut batch: Vec<Change> = (0..300).map(|number| put(number, "new")).collect();
            batch.push(Change::Delete { key: "row/0999".to_owned(), expect: Expect::Any });
            let lived = commit(&dying, batch).is_ok();
            finish(&*memory).expect("nothing fails");
            let rows = memory.list("").expect("it reads");
            let new = rows.iter().filter(|row| row.value.starts_with(b"new")).count();
            match (rows.len(), new) {
                (300, 300) => whole += 1,
                (2, 0) if !lived => absent += 1,
                counts => panic!("after {commits} commits: {counts:?}"),
            }
            if lived {
                break;
            }
        }
        assert!(whole > 3 && absent > 2, "{whole} {absent}");
    }
}
