//! Chooses a project's files where the user has named none, by Docker Compose's rules.

use std::path::{Path, PathBuf};

use crate::files::read_text;
use crate::report::Checked;
use crate::variables::{Variables, setting};

/// The first that exists is taken.
const MAIN: [&str; 4] =
    ["compose.yaml", "compose.yml", "docker-compose.yml", "docker-compose.yaml"];
/// The same, whichever the main file is.
const OVERRIDES: [&str; 4] = [
    "compose.override.yml",
    "compose.override.yaml",
    "docker-compose.override.yml",
    "docker-compose.override.yaml",
];

/// Whether a command's argument names files, and not a service. A service often has a folder of its name, with
/// its sources.
pub fn names_files(argument: &Path) -> bool {
    let is_yaml = argument.extension().is_some_and(|it| it == "yml" || it == "yaml");
    let has_list = || read_text(&argument.join(".env")).is_ok_and(|it| it.contains("COMPOSE_FILE"));
    match argument.to_str() {
        Some(name) if !is_yaml && !name.contains('/') && !matches!(name, "-" | "." | "..") => {
            argument.exists() && (!argument.is_dir() || in_folder(argument).is_ok() || has_list())
        }
        _ => true,
    }
}

/// Whether a folder has a Compose file with one of the usual names.
pub fn has_project(folder: &Path) -> bool {
    in_folder(folder).is_ok()
}

/// The files in `COMPOSE_FILE`, if it names any. Relative paths begin at `folder`.
pub(crate) fn listed(variables: &Variables, folder: &Path) -> Option<Vec<PathBuf>> {
    let separator = setting(variables, "COMPOSE_PATH_SEPARATOR").unwrap_or(":");
    let names = setting(variables, "COMPOSE_FILE")?.split(separator);
    let files = Vec::from_iter(names.filter(|it| !it.is_empty()).map(|it| folder.join(it)));
    (!files.is_empty()).then_some(files)
}

/// The main file in a folder, and the one that overrides it.
pub(crate) fn in_folder(folder: &Path) -> Checked<Vec<PathBuf>> {
    let first = |names: [&str; 4]| names.iter().map(|it| folder.join(it)).find(|it| it.is_file());
    let main = first(MAIN).ok_or_else(|| missing(folder, ""))?;
    Ok([main].into_iter().chain(first(OVERRIDES)).collect())
}

/// The same for the nearest folder at or above the absolute path `start` that has a main file.
pub(crate) fn nearest(start: &Path) -> Checked<Vec<PathBuf>> {
    let found = start.ancestors().find_map(|folder| in_folder(folder).ok());
    // A mistyped folder must not lead to the project above it.
    found.filter(|_| start.is_dir()).ok_or_else(|| missing(start, " or above it"))
}

fn missing(folder: &Path, beyond: &str) -> String {
    format!(
        "there is no compose.yaml or docker-compose.yml in '{}'{beyond}: name a file",
        folder.display()
    )
}
