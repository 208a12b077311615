//! Of which layout the rows with the masters are, and how older ones are brought up to date.
//!
//! | layout | what it is |
//! | --- | --- |
//! | none | nothing is there, or the rows are in a file of the work directory |
//! | 1 | the rows of the core, each with a format of its own, below `state/` |
//! | 2 | the same, with the rest of long values below `more/` |

use std::path::{Path, PathBuf};

use meros_runtime::private;
use meros_sdk::state::{StateError, Transaction};
use tracing::{info, warn};

use super::{FILE, Rows};

/// The extension of the file once the masters have its rows.
const MOVED: &str = "redb.moved";

/// The row that names the layout.
pub(super) const LAYOUT: &str = "layout";
pub(super) const FIRST: u32 = 1;
pub(super) const WITH_LONG_VALUES: u32 = 2;
const NEWEST: u32 = WITH_LONG_VALUES;

/// Why the rows that the masters store can't be read.
#[derive(Debug, thiserror::Error)]
pub enum SchemaError {
    /// They, or the file that they come from, can't be read or written.
    #[error(transparent)]
    State(#[from] StateError),
    /// A later release wrote them.
    #[error(
        "the state is of layout {0:?}, this release knows up to {NEWEST}: run the release that wrote it"
    )]
    Newer(String),
    /// The file was taken along, but is still there.
    #[error("rename {}, whose rows the masters have now: {error}", .path.display())]
    Rename {
        /// The file.
        path: PathBuf,
        /// What the system said.
        error: std::io::Error,
    },
}

impl Rows {
    /// Leaves the rows in the newest layout.
    pub(super) fn bring_up_to_date(
        &mut self,
        work_dir: &Path,
        kind: &str,
    ) -> Result<(), SchemaError> {
        let file = work_dir.join(FILE);
        [&file, &file.with_extension(MOVED)].into_iter().for_each(|it| private::restrict(it));
        let Some(layout) = self.store.get(LAYOUT)? else { return self.begin(&file, kind) };
        let text = String::from_utf8_lossy(&layout.value).into_owned();
        match text.parse::<u32>() {
            Ok(layout) if layout <= NEWEST => {}
            _ => return Err(SchemaError::Newer(text)),
        }
        if file.exists() {
            let file = file.display();
            warn!(%file, "the masters have this framework's state: the file is not looked at");
        }
        Ok(())
    }

    /// The first time: what an earlier release kept in a file is taken along.
    fn begin(&mut self, file: &Path, kind: &str) -> Result<(), SchemaError> {
        let is_there = file.exists();
        if is_there {
            let work_dir = file.parent().unwrap_or(Path::new("."));
            let rows = Self::in_file(work_dir, kind)?.load(false)?;
            let count = rows.len();
            self.write(rows.into_iter().map(|(key, value)| (key, Some(value.to_vec()))).collect())?;
            info!(rows = count, file = %file.display(), "the masters keep the state from now on");
        }
        // Long values in the file have set it already.
        if self.store.get(LAYOUT)?.is_none() {
            self.store.commit(Transaction::new().put(LAYOUT, FIRST.to_string()))?;
        }
        if is_there {
            // Nobody is to take an old state for the newest one.
            let aside = file.with_extension(MOVED);
            std::fs::rename(file, aside)
                .map_err(|error| SchemaError::Rename { path: file.to_owned(), error })?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;
    use std::sync::Arc;

    use meros_sdk::state::{Memory, StateStore};

    use super::*;

    #[test]
    fn what_a_file_held_is_taken_along_once() {
        let work_dir = tempfile::tempdir().expect("a temporary folder");
        let mut alone = Rows::in_file(work_dir.path(), "test").expect("a new file");
        let row = |value: &str| BTreeMap::from([("root".to_owned(), Some(value.into()))]);
        alone.write(row("from the file")).expect("it writes");
        drop(alone);

        let masters = Arc::new(Memory::new());
        let mut rows =
            Rows::with_masters(Arc::clone(&masters), work_dir.path(), "test").expect("it moves");
        let all = rows.load(false).expect("it reads");
        assert_eq!((all.len(), &*all[0].0, &*all[0].1), (1, "root", &b"from the file"[..]));
        assert!(!work_dir.path().join(FILE).exists());

        rows.write(row("newer")).expect("it writes");
        // Another host has an old file of its own.
        drop(Rows::in_file(work_dir.path(), "test").expect("a new file"));
        let mut rows = Rows::with_masters(masters, work_dir.path(), "test").expect("it opens");
        assert_eq!(&*rows.load(false).expect("it reads")[0].1, b"newer");
    }

    #[test]
    fn the_layout_of_a_later_release_is_refused() {
        let masters = Memory::new();
        masters.commit(Transaction::new().put(LAYOUT, "3")).expect("it writes");
        let error =
            Rows::with_masters(masters, Path::new("/nowhere"), "test").err().expect("refused");
        assert!(error.to_string().contains("run the release that wrote it"), "{error}");
    }
}
