//! What has to reach the cluster before a project's definitions are complete: images and files.

use std::collections::BTreeMap;
use std::path::PathBuf;

use meros_archive::Selection;
use meros_draft::builds::Recipe;

use crate::volume_candidate::Candidate;

/// Those of a [`Stack`](crate::Stack).
#[derive(Debug, Default)]
pub struct LocalSources {
    /// By the names of their images.
    pub builds: BTreeMap<String, Recipe>,
    pub uploads: Vec<Upload>,
    /// A sentence for each folder whose choice is new.
    pub choices: BTreeMap<String, String>,
    pub(crate) candidates: Vec<Candidate>,
}

/// A file or folder that is sent.
#[derive(Debug, Clone)]
pub struct Upload {
    pub path: PathBuf,
    /// `None`: only an empty folder.
    pub selection: Option<Selection>,
    pub is_writable: bool,
    /// Stands for its digest in the definitions.
    pub placeholder: String,
}
