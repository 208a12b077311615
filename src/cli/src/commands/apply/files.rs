//! Finds the files of a tree, and sorts their documents by what they define.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use meros_cli_shared::documents::{self, File, Source, is_compose_name, is_data_name};
use meros_cli_shared::failure::Failure;
use meros_cli_shared::output::warnings::warn;
use meros_runtime::text_file;
use serde_json::Value;

#[derive(Default)]
pub(super) struct Contents {
    pub(super) objects: Vec<(Value, Source)>,
    /// The files with apps, pods, groups and jobs, without their objects.
    pub(super) workloads: Vec<File>,
    /// Compose files, or their folders.
    pub(super) projects: Vec<PathBuf>,
    pub(super) skipped: Vec<PathBuf>,
}

struct Walk {
    found: Contents,
    is_recursive: bool,
    /// Links may lead in a circle.
    visited: BTreeSet<PathBuf>,
}

impl Contents {
    pub(super) fn read(paths: &[PathBuf], is_recursive: bool) -> Result<Self, Failure> {
        let mut walk = Walk { found: Self::default(), is_recursive, visited: BTreeSet::new() };
        for path in paths {
            if path != "-" && path.is_dir() {
                let before = walk.found.count();
                walk.read_folder(path)?;
                if walk.found.count() == before {
                    return Err(documents::empty_folder(path));
                }
            } else if is_compose_file(path) {
                walk.found.projects.push(path.clone());
            } else {
                documents::read(std::slice::from_ref(path))?
                    .into_iter()
                    .for_each(|it| walk.found.add(it));
            }
        }
        Ok(walk.found)
    }

    fn count(&self) -> usize {
        self.objects.len() + self.workloads.len() + self.projects.len()
    }

    fn add(&mut self, mut file: File) {
        let before = self.objects.len();
        for (value, source) in std::mem::take(&mut file.documents) {
            let parts = match value {
                Value::Array(items) if items.iter().any(is_object) => items
                    .into_iter()
                    .zip((0_u32..).map(|at| source.at(&format!("({at})"))))
                    .collect(),
                value => vec![(value, source)],
            };
            for part in parts {
                if is_object(&part.0) { &mut self.objects } else { &mut file.documents }.push(part);
            }
        }
        // The reader of apps refuses a file without any definition.
        if !file.documents.is_empty() || self.objects.len() == before {
            self.workloads.push(file);
        }
    }

    fn skip(&mut self, path: PathBuf, why: &str) {
        warn(&format!("{}: is skipped: {why}", path.display()));
        self.skipped.push(path);
    }
}

impl Walk {
    fn read_folder(&mut self, folder: &Path) -> Result<(), Failure> {
        if !self.visited.insert(folder.canonicalize().unwrap_or_else(|_| folder.to_owned())) {
            return Ok(());
        }
        let is_project = self.is_recursive && meros_compose::has_project(folder);
        self.found.projects.extend(is_project.then(|| folder.to_owned()));
        for path in documents::entries(folder)? {
            let is_hidden =
                path.file_name().is_some_and(|it| it.as_encoded_bytes().starts_with(b"."));
            match path.is_dir() {
                _ if is_hidden && (path.is_dir() || self.is_recursive) => {}
                true if !self.is_recursive => self.found.skip(path, "--recursive reads subfolders"),
                true if meros_compose::has_project(&path) => self.read_project(path)?,
                true => self.read_folder(&path)?,
                false if !is_data_name(&path) && !path.exists() => {
                    self.found.skip(path, "it is a link to nothing");
                }
                false if !is_data_name(&path) || is_project && is_compose_name(&path) => {}
                false if is_compose_name(&path) => {
                    self.found
                        .skip(path, "a Compose file has to be named, or found by --recursive");
                }
                false => self.read_file(path)?,
            }
        }
        Ok(())
    }

    /// The rest of a project's folder is what its services build or mount.
    fn read_project(&mut self, folder: PathBuf) -> Result<(), Failure> {
        for path in documents::entries(&folder)?.into_iter().filter(|it| is_data_name(it)) {
            let is_ours = |(value, _): &(Value, _)| {
                is_object(value) || value["id"].is_string() && value["container"].is_object()
            };
            if documents::read_file(&path).is_ok_and(|file| file.documents.iter().any(is_ours)) {
                self.found.skip(path, "it is in the folder of a Compose project");
            }
        }
        self.found.projects.push(folder);
        Ok(())
    }

    fn read_file(&mut self, path: PathBuf) -> Result<(), Failure> {
        let file = documents::read_file(&path)?;
        let has_objects = |(value, _): &(Value, _)| is_object(value) || is_object(&value[0]);
        match file.is_for_us(&path) || file.documents.iter().any(has_objects) {
            true => self.found.add(file),
            false => self.found.skip(path, "it has no `id` of an app, pod or job, and no `kind`"),
        }
        Ok(())
    }
}

fn is_object(value: &Value) -> bool {
    value["kind"].is_string() && value["id"].is_null() && value["apiVersion"].is_null()
}

/// A pipe can be read only once, so it is never one.
fn is_compose_file(path: &Path) -> bool {
    let has_services = |text: String| {
        let has = |key| text.lines().any(|line| line.starts_with(key));
        has("services:") && !has("id:") && !has("kind:")
    };
    path.is_file() && (is_compose_name(path) || text_file::read(path).is_ok_and(has_services))
}
