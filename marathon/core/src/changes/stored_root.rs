//! Decides when the root's row is written. It lists all groups, so it is large if they are many.
//!
//! Most changes only give groups a new version, which their [`Undo`]s record too.
//!
//! Invariant: all undos that are newer than the row are on record. The row always has all groups and their
//! settings, so a release that doesn't read these undos only shows older versions of groups.

use std::sync::Arc;

use crate::groups::Root;
use crate::groups::history::Undo;
use crate::records::Record;
use crate::state::{Marathon, Out};

/// With so few groups, the row is about as small as an app's, and is written for each change.
const FEW_GROUPS: usize = 32;

impl Marathon {
    /// Records the change from `old` to the present root.
    pub(super) fn record_root(&mut self, old: &Root, undos: Vec<Arc<Undo>>, out: &mut Out) {
        let is_implied = old.groups.len() > FEW_GROUPS && {
            let (version, groups) = (old.version, old.groups.clone());
            let mut implied = Root { version, groups, ..Root::default() };
            undos.iter().for_each(|undo| undo.redo_versions(&mut implied));
            implied.version == self.root.version && implied.groups == self.root.groups
        };
        let (most, mut dropped) = (self.config.max_versions.saturating_sub(1), Vec::new());
        for undo in undos {
            out.persist(Record::Undo(Arc::clone(&undo)));
            dropped.extend(Arc::make_mut(&mut self.root_history).push(undo, most));
        }
        if !is_implied {
            self.store_root(out);
        }
        self.forget_undos(dropped, out);
    }

    /// Removes the rows of undos that have left the history.
    pub(super) fn forget_undos(&mut self, dropped: Vec<Arc<Undo>>, out: &mut Out) {
        if dropped.iter().any(|undo| undo.version > self.stored_root) {
            self.store_root(out);
        }
        out.records.extend(dropped.into_iter().map(Record::UndoGone));
    }

    fn store_root(&mut self, out: &mut Out) {
        self.stored_root = self.root.version;
        out.persist(Record::Root(Arc::clone(&self.root)));
    }
}
