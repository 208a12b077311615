//! Changes of objects that commit together or not at all.

use meros_objects::{Key, Object, Table};
use meros_proto::state::{Change, Delete, Put, change};
use meros_proto::time::Timestamp;

use super::cache::Contents;
use super::error::ObjectError;
use super::rows::{self, REVISION};
use super::space::Space;

pub struct Transaction<'a> {
    /// All objects, without the changes of this transaction.
    pub table: &'a Table,
    /// What they take.
    pub space: &'a Space,
    pub now: Timestamp,
    /// Fields that only the answer to this change has, beside those of the object.
    pub shown_once: serde_json::Map<String, serde_json::Value>,
    revision: u64,
    changes: Vec<Change>,
}

impl<'a> Transaction<'a> {
    pub(super) fn new(contents: &'a Contents, now: Timestamp) -> Self {
        Self {
            table: &contents.table,
            space: &contents.space,
            now,
            shown_once: Default::default(),
            revision: contents.revision,
            changes: Vec::new(),
        }
    }

    /// Checks that an object's namespace has room for it.
    pub fn check_room(&self, new: &Object) -> Result<(), ObjectError> {
        let old = self.table.get(&new.key).filter(|it| !it.is_removed());
        super::allowance::check(self.table, new)
            .and_then(|()| self.space.check_object(old.map(AsRef::as_ref), new))
            .map_err(ObjectError::Forbidden)
    }

    /// Creates or replaces an object, unless it is unchanged. Returns it with its times, and with its version
    /// if it is unchanged; otherwise the version is 0, because it is that of the commit.
    pub fn put(&mut self, mut object: Object) -> Object {
        let now = self.now.to_string();
        let old = self.table.get(&object.key).filter(|it| !it.is_removed());
        if let Some(old) = old
            && (&old.labels, &old.spec, &old.status)
                == (&object.labels, &object.spec, &object.status)
        {
            return Object::clone(old);
        }
        object.created = old.map_or_else(|| now.clone(), |old| old.created.clone());
        (object.updated, object.version) = (now, 0);
        self.changes.push(put(rows::row_key(&object.key), rows::encode(&object)));
        object
    }

    pub fn remove(&mut self, key: &Key) {
        self.remove_row(rows::row_key(key));
    }

    /// Writes data that belongs to an object and isn't cached. Its key must not begin as those of objects do.
    pub fn put_row(&mut self, key: String, value: Vec<u8>) {
        self.changes.push(put(key, value));
    }

    pub fn remove_row(&mut self, key: String) {
        let action = Some(change::Action::Delete(Delete {}));
        self.changes.push(Change { key, expect: None, action });
    }

    /// The changes of rows, which apply only if there were no others since. `None` if nothing changes.
    pub(super) fn finish(mut self) -> Option<Vec<Change>> {
        if self.changes.is_empty() {
            return None;
        }
        let expect = Some(match self.revision {
            0 => change::Expect::Absent(true),
            revision => change::Expect::Version(revision),
        });
        self.changes.push(Change { expect, ..put(REVISION.to_owned(), Vec::new()) });
        Some(self.changes)
    }
}

pub fn put(key: String, value: Vec<u8>) -> Change {
    let action = Some(change::Action::Put(Put { value: value.into(), leased: false }));
    Change { key, expect: None, action }
}
