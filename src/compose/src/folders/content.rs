//! Which files of a project's folder count, by Git and the ignore files.

use std::collections::BTreeSet;
use std::io::ErrorKind;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use meros_archive::{Selection, git};
use meros_proto::time::Timestamp;

use crate::files::read_text;
use crate::project::Project;

/// They only keep an empty folder in Git.
const PLACEHOLDERS: [&str; 6] =
    [".gitkeep", ".gitignore", ".keep", ".empty", ".placeholder", ".DS_Store"];

/// What Git would take at `path`.
pub(super) fn of_git(project: &Project, path: &Path) -> Selection {
    let own = if path.starts_with(&project.directory) { &project.directory } else { path };
    match own.ancestors().find(|it| it.join(".git").exists()) {
        Some(top) => Selection::of_git(top).tracking(git::tracked(path).into_iter()),
        None => Selection::of_git(own),
    }
}

/// The files in a folder that no ignore file excludes.
pub(crate) fn files(project: &Project, path: &Path) -> Result<Vec<PathBuf>, String> {
    if !path.exists() {
        return Ok(Vec::new());
    }
    let list = |selection: Selection| match selection.list(path) {
        // Only a container's root may read what it has written.
        Err(error) if error.kind() == ErrorKind::PermissionDenied => Ok(Vec::new()),
        listed => listed.map_err(|error| error.to_string()),
    };
    let mut all = list(of_git(project, path))?;
    all.retain(|it| !is_placeholder(it) && !path.join(it).is_dir());
    // In a repository, Git knows better: builds often leave out the settings of other services.
    let is_in_repository = project.directory.ancestors().any(|it| it.join(".git").exists());
    // One that begins with `*` lists what a build needs, and says nothing of other folders.
    let ignored = read_text(&project.directory.join(".dockerignore")).unwrap_or_default();
    let mut of_docker = Selection::all(&project.directory);
    let counts = !is_in_repository
        && ignored.lines().all(|it| !matches!(it.trim(), "*" | "**"))
        && of_docker.add_dockerignore(&ignored).is_ok();
    if counts && !ignored.is_empty() && !all.is_empty() && list(of_docker)?.is_empty() {
        all.clear();
    }
    Ok(all)
}

/// Of a file, or of the [`files`] in a folder. A copy or a rename counts, whatever time it has kept.
pub(super) fn last_change(project: &Project, path: &Path) -> Option<Timestamp> {
    let all = match path.is_dir() {
        true => files(project, path).ok()?.iter().map(|file| path.join(file)).collect(),
        false => vec![path.to_owned()],
    };
    let facts = all.iter().filter_map(|file| file.metadata().ok());
    facts.map(|it| Timestamp::from_secs_f64(it.ctime() as f64 + it.ctime_nsec() as f64 / 1e9)).max()
}

/// The names of the folders at the top of `path` that have something, and aren't selected.
pub(super) fn left_out(path: &Path, selection: Selection) -> Vec<String> {
    let sent = BTreeSet::from_iter(selection.list(path).unwrap_or_default());
    let names =
        path.read_dir().into_iter().flatten().flatten().map(|it| PathBuf::from(it.file_name()));
    let left =
        names.filter(|it| !sent.contains(it) && !it.ends_with(".git") && has_any(&path.join(it)));
    BTreeSet::from_iter(left.map(|it| it.display().to_string())).into_iter().collect()
}

/// Whether a folder has anything, ignored or not.
pub(super) fn has_any(folder: &Path) -> bool {
    folder.read_dir().into_iter().flatten().flatten().any(|it| !is_placeholder(&it.path()))
}

/// Whether a folder has a file that a service could miss, ignored or not.
pub(super) fn has_content(folder: &Path) -> bool {
    let is_log = |file: &Path| file.extension().is_some_and(|ending| ending == "log");
    let mut entries = folder.read_dir().into_iter().flatten().flatten();
    entries.any(|entry| match entry.file_type().is_ok_and(|kind| kind.is_dir()) {
        true => has_content(&entry.path()),
        false => !is_placeholder(&entry.path()) && !is_log(&entry.path()),
    })
}

fn is_placeholder(file: &Path) -> bool {
    file.file_name().is_some_and(|name| PLACEHOLDERS.iter().any(|it| name == *it))
}
