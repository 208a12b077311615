//! Copies of what earlier releases stored, for tests of any crate: see `README.md`.

use std::fs::{self, File};
use std::path::{Path, PathBuf};

use flate2::read::GzDecoder;
use serde_json::Value;
use tempfile::TempDir;

/// What one release stored.
pub(crate) struct Samples {
    folder: PathBuf,
    /// What the release itself reported about it.
    pub(crate) expected: Value,
}

#[allow(dead_code, reason = "no crate's tests need all of it")]
impl Samples {
    /// Those of all releases.
    pub(crate) fn of_all_releases() -> Vec<Self> {
        let above = Path::new(env!("CARGO_MANIFEST_DIR")).ancestors();
        let formats = above.map(|folder| folder.join("tests/formats")).find(|path| path.is_dir());
        let entries =
            fs::read_dir(formats.expect("the repository has it")).expect("it is readable");
        let folders = entries.map(|entry| entry.expect("it is readable").path());
        // A folder without it has only single files, which their own tests read.
        let all: Vec<Self> = folders
            .filter(|path| path.join("expected.json").exists())
            .map(Self::in_folder)
            .collect();
        assert!(!all.is_empty(), "there are no samples");
        all
    }

    fn in_folder(folder: PathBuf) -> Self {
        let expected = fs::read(folder.join("expected.json")).expect("each release has one");
        Self { folder, expected: serde_json::from_slice(&expected).expect("it is JSON") }
    }

    /// The path of a file.
    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.folder.join(name)
    }

    /// A new folder with the contents of the archive `name`.
    pub(crate) fn unpack(&self, name: &str) -> TempDir {
        let folder = tempfile::tempdir().expect("a temporary folder");
        let archive = File::open(self.path(&format!("{name}.tar.gz"))).expect("it is there");
        tar::Archive::new(GzDecoder::new(archive)).unpack(folder.path()).expect("it is sound");
        folder
    }
}
