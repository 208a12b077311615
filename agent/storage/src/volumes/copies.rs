//! What the agent remembers of each copy, so that it can tell masters that have lost changes. Blocks.
//!
//! Invariant: before a task gets a directory, its history says that it is used and not sealed. A directory without a
//! history counts as that.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Mutex;
use std::{fs, io};

use meros_images::Seed;
use meros_runtime::sync::lock;
use meros_runtime::{private, whole_file};
use meros_volumes::{DiskCopy, History, Storage};
use serde::{Deserialize, Serialize};

use super::folder::{Folder, Name, Record, names_in, unless_missing};

const HISTORY: &str = "history-v1.json";
const NOTES: &str = "notes-v1";

/// A claim and a late step of a cancelled move may change the same file. Changes are rare.
static WRITING: Mutex<()> = Mutex::new(());

/// A directory's history, or the note that a volume with a driver was mounted here.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
struct Stored {
    namespace: String,
    name: String,
    copy: DiskCopy,
}

impl Folder {
    /// The copies and notes, by name.
    pub(super) fn copies(&self) -> BTreeMap<Name, Vec<DiskCopy>> {
        let directories =
            names_in(&self.path.join("volumes")).filter_map(|id| self.copy(&id).ok()?);
        let mut all = BTreeMap::<_, Vec<_>>::new();
        for (name, copy) in directories.chain(self.notes()) {
            all.entry(name).or_default().push(copy);
        }
        all
    }

    /// A complete directory. `None` also if it has never had any data.
    pub(super) fn copy(&self, id: &str) -> io::Result<Option<(Name, DiskCopy)>> {
        let Some(record) = self.read_any(id)?.filter(|it| it.spec.is_directory()) else {
            return Ok(None);
        };
        if !record.is_retired && Seed::is_due(&self.data(id)).unwrap_or(false) {
            return Ok(None);
        }
        let copy = DiskCopy { is_retired: record.is_retired, ..self.remembered(&record) };
        Ok(Some((record.key(), copy)))
    }

    /// Records that a task may get the volume.
    pub(super) fn note_claim(
        &self,
        record: &Record,
        history: Option<History>,
        is_movable: bool,
    ) -> io::Result<()> {
        let before = self.remembered(record);
        let written = self.update(record, |copy| {
            copy.reinstate(history.unwrap_or_else(|| copy.history.clone()));
            (copy.spec, copy.is_movable) = (record.spec.clone(), is_movable);
        });
        // A full disk must not keep a task from cleaning it up.
        if before.is_unused || before.sealed_for.is_some() { written } else { Ok(()) }
    }

    /// Records that a move or a restore writes the copy. It comes before the copy's record.
    pub(super) fn note_arrival(&self, record: &Record, history: History) -> io::Result<()> {
        self.update(record, |copy| (copy.history, copy.is_unused) = (history, true))?;
        super::owners::mark_arrival(&self.data(&record.id))
    }

    /// Takes a directory out of the trash, if it still exists.
    pub(super) fn reinstate(&self, id: &str, history: History) -> io::Result<()> {
        let Some(record) = self.read_any(id)? else { return Ok(()) };
        self.update(&record, |copy| copy.reinstate(history))?;
        self.undo_retirement(id)
    }

    /// Writes nothing if nothing changes.
    pub(super) fn update(
        &self,
        record: &Record,
        change: impl FnOnce(&mut DiskCopy),
    ) -> io::Result<()> {
        let _turn = lock(&WRITING);
        let (before, file) = (self.remembered(record), self.file_of(record));
        let mut copy = before.clone();
        change(&mut copy);
        if copy == before {
            return Ok(());
        }
        let (namespace, name) = record.key();
        let bytes = serde_json::to_vec(&Stored { namespace, name, copy })?;
        private::make_folder(&file.with_file_name(""))?;
        whole_file::replace(&file, &bytes, 0o600)
    }

    pub(super) fn forget_note(&self, id: &str) -> io::Result<()> {
        meros_volumes::check_name(id).map_err(io::Error::other)?;
        unless_missing(fs::remove_file(self.note(id))).map(drop)
    }

    /// Without those of CSI volumes that were never mounted.
    pub(super) fn notes(&self) -> Vec<(Name, DiskCopy)> {
        let folder = self.path.join(NOTES);
        let files = names_in(&folder).filter(|file| file.ends_with(".json"));
        let all = files.filter_map(|file| read(folder.join(file)));
        let is_complete =
            |it: &Stored| it.copy.csi.is_some() || it.copy.spec.storage() != Ok(Storage::Csi);
        all.filter(is_complete).map(|it| ((it.namespace, it.name), it.copy)).collect()
    }

    fn remembered(&self, record: &Record) -> DiskCopy {
        let unknown = || DiskCopy { spec: record.spec.clone(), ..DiskCopy::default() };
        let copy = read(self.file_of(record)).map_or_else(unknown, |stored| stored.copy);
        DiskCopy { id: record.id.clone(), ..copy }
    }

    fn file_of(&self, record: &Record) -> PathBuf {
        match record.spec.is_directory() {
            true => self.data(&record.id).with_file_name(HISTORY),
            false => self.note(&record.id),
        }
    }

    fn note(&self, id: &str) -> PathBuf {
        self.path.join(NOTES).join(format!("{id}.json"))
    }
}

fn read(file: PathBuf) -> Option<Stored> {
    serde_json::from_slice(&fs::read(file).ok()?).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_stored_sample_is_read_completely() {
        let sample = include_str!("../../../../tests/formats/0.4.0/volume-history.json");
        let stored: Stored = serde_json::from_str(sample).expect("it is valid");
        assert_eq!(serde_json::to_string(&stored).expect("it is JSON"), sample.trim());
    }
}
