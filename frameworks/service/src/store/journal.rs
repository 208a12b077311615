//! Stores each batch of changes as one row, a *segment*. The masters' cost is per row, so this is
//! several times faster for frameworks that change many small rows.
//!
//! The state is the result of all segments in order. When too much of them is outdated, each commit
//! also removes the oldest segments and repeats their current values. Deletions in the oldest
//! segment have nothing left to hide, so they are dropped. A plain row, as it comes from a state
//! file, counts as a segment with one change.

use std::collections::{BTreeMap, HashMap, VecDeque};

use bytes::Bytes;
use meros_sdk::state::{Change, Expect, Row, StateError};

use super::large;

/// Followed by 16 hexadecimal digits. Sorts after all plain rows.
const SEGMENT: &str = "state/~";
/// Added to each segment's size, which limits their number as well.
const SEGMENT_COST: usize = 256;
/// Outdated bytes that are tolerated in addition to half of the current ones.
const SLACK: usize = if cfg!(test) { 2_000 } else { 16 << 20 };
/// A commit cleans up to this multiple of its own size, and this many segments.
const CLEANING_RATE: usize = 4;
const CLEANED_MAX: usize = 64;
/// Half of a namespace. If that ever filled up, not even a deletion could be appended.
const CURRENT_BYTES_MAX: usize = if cfg!(test) { 100_000 } else { 512 << 20 };

/// Knows which segment has the current value of each key. Keeps no values.
#[derive(Debug, Default)]
pub(super) struct Journal {
    /// The oldest first.
    segments: VecDeque<Segment>,
    /// The position of the oldest segment, counted since the journal was opened.
    first: usize,
    /// The position of the segment and the size of each current row.
    index: HashMap<String, (usize, usize)>,
    next_number: u64,
    stored_bytes: usize,
    current_bytes: usize,
}

#[derive(Debug)]
struct Segment {
    key: String,
    bytes: usize,
    current_rows: usize,
}

impl Journal {
    /// Replays `stored`, which is in the order of the keys. Also returns the resulting rows.
    pub(super) fn open(stored: Vec<Row>) -> Result<(Self, BTreeMap<String, Bytes>), StateError> {
        let (mut journal, mut rows) = (Self::default(), BTreeMap::new());
        for Row { key, value, .. } in stored {
            let changes = changes_of(&key, value)?;
            journal.begin_segment(key);
            for change in changes {
                journal.add(&change);
                match change {
                    Change::Put { key, value, .. } => rows.insert(key, value),
                    Change::Delete { key, .. } => rows.remove(&key),
                };
            }
        }
        Ok((journal, rows))
    }

    /// The changes of stored rows that record `changes`. `read` returns a stored value. After an
    /// error, here or in the commit, the journal has to be opened again.
    pub(super) fn append(
        &mut self,
        mut changes: Vec<Change>,
        read: impl Fn(&str) -> Result<Bytes, StateError>,
    ) -> Result<Vec<Change>, StateError> {
        let (key, expect) = (format!("{SEGMENT}{:016x}", self.next_number), Expect::Any);
        let (stored_before, current_before) = (self.stored_bytes, self.current_bytes);
        self.begin_segment(key.clone());
        changes.iter().for_each(|change| self.add(change));
        if self.current_bytes > CURRENT_BYTES_MAX.max(current_before) {
            return Err(StateError::Refused(format!(
                "the state is limited to {CURRENT_BYTES_MAX} bytes"
            )));
        }

        let (mut stored, mut budget) =
            (Vec::new(), CLEANING_RATE * (self.stored_bytes - stored_before));
        while budget > 0
            && stored.len() < CLEANED_MAX
            && self.segments.len() > 1
            && self.stored_bytes > self.current_bytes * 3 / 2 + SLACK
        {
            for change in self.current_rows_of_oldest(&read)? {
                self.add(&change);
                changes.push(change);
            }
            let Some(oldest) = self.segments.pop_front() else { break };
            self.first += 1;
            self.stored_bytes -= oldest.bytes;
            budget = budget.saturating_sub(oldest.bytes);
            stored.push(Change::Delete { key: oldest.key, expect });
        }
        stored.push(Change::Put { key, value: large::encode(changes.iter()), expect });
        Ok(stored)
    }

    fn current_rows_of_oldest(
        &self,
        read: impl Fn(&str) -> Result<Bytes, StateError>,
    ) -> Result<Vec<Change>, StateError> {
        let Some(oldest) = self.segments.front().filter(|it| it.current_rows > 0) else {
            return Ok(Vec::new());
        };
        let mut changes = changes_of(&oldest.key, read(&oldest.key)?)?;
        changes
            .retain(|change| self.index.get(change.key()).is_some_and(|(at, _)| *at == self.first));
        Ok(changes)
    }

    fn begin_segment(&mut self, key: String) {
        self.next_number = number_of(&key).map_or(self.next_number, |number| number + 1);
        self.stored_bytes += SEGMENT_COST;
        self.segments.push_back(Segment { key, bytes: SEGMENT_COST, current_rows: 0 });
    }

    /// Accounts for a change in the newest segment.
    fn add(&mut self, change: &Change) {
        let (last, bytes) = (self.segments.len() - 1, large::size(change));
        self.segments[last].bytes += bytes;
        self.stored_bytes += bytes;
        let replaced = match change {
            Change::Put { key, .. } => {
                self.segments[last].current_rows += 1;
                self.current_bytes += bytes;
                self.index.insert(key.clone(), (self.first + last, bytes))
            }
            Change::Delete { key, .. } => self.index.remove(key),
        };
        if let Some((position, bytes)) = replaced {
            self.segments[position - self.first].current_rows -= 1;
            self.current_bytes -= bytes;
        }
    }
}

fn number_of(key: &str) -> Option<u64> {
    u64::from_str_radix(key.strip_prefix(SEGMENT)?, 16).ok()
}

fn changes_of(key: &str, value: Bytes) -> Result<Vec<Change>, StateError> {
    match number_of(key) {
        Some(_) => large::decode(value).ok_or_else(|| damaged(key)),
        None => Ok(vec![Change::Put { key: key.into(), value, expect: Expect::Any }]),
    }
}

pub(super) fn damaged(key: &str) -> StateError {
    StateError::Storage {
        doing: "read the journal",
        why: format!("the row {key} is missing or damaged"),
    }
}

#[cfg(test)]
mod tests {
    use meros_sdk::state::{Memory, StateStore, Transaction};
    use rand::rngs::StdRng;
    use rand::{RngExt, SeedableRng};

    use super::*;

    #[test]
    fn any_history_reads_back_and_takes_limited_space() {
        for seed in 0..10 {
            let (store, model, mut rng) =
                (Memory::default(), Memory::default(), StdRng::seed_from_u64(seed));
            for plain in [&store, &model] {
                plain.commit(Transaction::new().put("state/0", "a").put("state/old", "b")).unwrap();
            }
            let mut journal = Journal::default();
            for step in 0..600 {
                if step == 0 || rng.random_ratio(1, 20) {
                    let (stored, rows) = (store.list("").unwrap(), model.list("").unwrap());
                    assert!(
                        stored.iter().map(|row| row.value.len()).sum::<usize>() < 20_000,
                        "seed {seed}"
                    );
                    let (opened, found) = Journal::open(stored).unwrap();
                    assert_eq!(
                        found,
                        rows.into_iter().map(|row| (row.key, row.value)).collect(),
                        "seed {seed}"
                    );
                    journal = opened;
                }
                let (mut batch, from) = (Transaction::new(), rng.random_range(0..90));
                for key in (from..from + rng.random_range(1..9)).map(|key| format!("state/{key}")) {
                    batch = if rng.random_ratio(1, 3) {
                        batch.delete(key)
                    } else {
                        batch.put(key, format!("{step:100}"))
                    };
                }
                let stored = journal
                    .append(batch.changes().to_vec(), |key| Ok(store.get(key)?.unwrap().value));
                store.commit(stored.unwrap().into()).unwrap();
                model.commit(batch).unwrap();
            }
        }
    }

    #[test]
    fn a_state_beyond_the_limit_may_only_shrink() {
        let store = Memory::default();
        store
            .commit(
                Transaction::new().put("state/a", vec![0; CURRENT_BYTES_MAX]).put("state/b", "12"),
            )
            .unwrap();
        for (value, is_taken) in [("1", true), ("123", false)] {
            let (mut journal, _) = Journal::open(store.list("").unwrap()).unwrap();
            let changes = Transaction::new().put("state/b", value).changes().to_vec();
            assert_eq!(journal.append(changes, |key| Err(damaged(key))).is_ok(), is_taken);
        }
    }
}
