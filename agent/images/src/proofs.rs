//! Which layers and configurations a repository has shown to have.
//!
//! The store shares them by digest, but anybody can write a digest into a manifest, and a registry can claim to have
//! any. So a confined pull uses what the store has only after its own repository has delivered it once.
//!
//! A proof is an empty file, `ITEM.REPOSITORY`, of two digests.

use std::ffi::OsStr;
use std::io;
use std::path::{Path, PathBuf};

use crate::digest::Digest;

pub(crate) const PROOFS: &str = "proofs";

/// Those of one repository.
#[derive(Debug, Clone)]
pub(crate) struct Proofs {
    directory: PathBuf,
    repository: Digest,
}

impl Proofs {
    pub(crate) fn new(store: &Path, repository: &str) -> Self {
        Self { directory: store.join(PROOFS), repository: Digest::of(repository.as_bytes()) }
    }

    /// The file for the layer or configuration at `item`, of which only the name counts.
    pub(crate) fn file(&self, item: &Path) -> PathBuf {
        let name = item.file_name().unwrap_or(OsStr::new("none"));
        self.directory.join(name).with_extension(self.repository.hex())
    }

    pub(crate) fn has(&self, item: &Path) -> bool {
        self.file(item).exists()
    }

    pub(crate) fn add(&self, item: &Path) -> io::Result<()> {
        std::fs::write(self.file(item), "")
    }
}
