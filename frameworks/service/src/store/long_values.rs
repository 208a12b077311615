//! Values that are longer than the masters' store takes: a large app, the deployment of many apps,
//! a long message of a failed task.
//!
//! The row keeps the first piece; the others are in the rows `more/KEY#NUMBER`. The layout is 2
//! only while there are such rows, so that the first release reads the state whenever it can.

use std::collections::BTreeMap;

use bytes::Bytes;
use meros_sdk::state::{Change, Expect, Row, StateError, StateStore};

use super::large::VALUE_BYTES_MAX;
use super::schema::{FIRST, LAYOUT, WITH_LONG_VALUES};

const PREFIX: &str = "more/";

/// The number of additional pieces of each long value, by the key of its row.
#[derive(Debug, Default)]
pub(super) struct LongValues(BTreeMap<String, usize>);

impl LongValues {
    /// Finds the long values in `store`.
    pub(super) fn find(store: &dyn StateStore) -> Result<Self, StateError> {
        let mut counts = BTreeMap::new();
        for piece in store.list(PREFIX)? {
            if let Some((key, _)) = piece.key[PREFIX.len()..].rsplit_once('#') {
                *counts.entry(key.to_owned()).or_default() += 1;
            }
        }
        Ok(Self(counts))
    }

    /// Completes the value of `row`.
    pub(super) fn join(&self, store: &dyn StateStore, row: &mut Row) -> Result<(), StateError> {
        if self.0.contains_key(&row.key) {
            let mut value = row.value.to_vec();
            for piece in store.list(&format!("{PREFIX}{}#", row.key))? {
                value.extend_from_slice(&piece.value);
            }
            row.value = value.into();
        }
        Ok(())
    }

    /// Cuts the long values in `changes`, and adds the changes of their pieces.
    pub(super) fn split(&mut self, changes: &mut Vec<Change>) {
        let was_empty = self.0.is_empty();
        let (mut more, expect) = (Vec::new(), Expect::Any);
        for change in changes.iter_mut() {
            let rest = match change {
                Change::Put { value, .. } => value.split_off(value.len().min(VALUE_BYTES_MAX)),
                Change::Delete { .. } => Bytes::new(),
            };
            let key = |number: usize| format!("{PREFIX}{}#{number:06}", change.key());
            let count = rest.len().div_ceil(VALUE_BYTES_MAX);
            let before = match count {
                0 => self.0.remove(change.key()),
                _ => self.0.insert(change.key().to_owned(), count),
            };
            for (number, piece) in rest.chunks(VALUE_BYTES_MAX).enumerate() {
                more.push(Change::Put { key: key(number), value: rest.slice_ref(piece), expect });
            }
            let unused = count..before.unwrap_or(0);
            more.extend(unused.map(|number| Change::Delete { key: key(number), expect }));
        }
        if was_empty != self.0.is_empty() {
            let layout = if was_empty { WITH_LONG_VALUES } else { FIRST };
            more.push(Change::Put { key: LAYOUT.into(), value: layout.to_string().into(), expect });
        }
        changes.append(&mut more);
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;
    use std::sync::Arc;

    use meros_sdk::state::Memory;

    use super::*;
    use crate::store::Rows;

    #[test]
    fn a_value_of_any_length_is_read_back_and_leaves_no_pieces() {
        let masters = Arc::new(Memory::new());
        let open =
            || Rows::with_masters(Arc::clone(&masters), Path::new("/nowhere"), "test").unwrap();
        for (length, pieces, layout) in
            [(5_500_000, 5, "2"), (1_000_001, 1, "2"), (1_000_000, 0, "1")]
        {
            let value: Vec<u8> = (0..251).cycle().take(length).collect();
            open().write([("app".to_owned(), Some(value.clone()))].into()).unwrap();
            assert!(open().load(false).unwrap()[0].1 == value, "{length}");
            assert_eq!(masters.list(PREFIX).unwrap().len(), pieces);
            assert_eq!(masters.get(LAYOUT).unwrap().unwrap().value, layout);
            assert!(masters.list("").unwrap().iter().all(|row| row.value.len() <= 1 << 20));
        }
    }
}
