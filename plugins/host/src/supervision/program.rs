//! An executable file, and the check that no other user can replace it.

use std::fs::{self, Metadata};
use std::os::unix::fs::MetadataExt;
use std::path::{Component, Path, PathBuf};

use rustix::fs::{Access, AtFlags, CWD};
use rustix::process::geteuid;

/// The most symbolic links in one path, as in Linux.
const LINKS_MAX: usize = 40;
const STICKY: u32 = 0o1000;

/// One version of a program.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Program {
    /// Absolute, and without symbolic links.
    pub(super) path: PathBuf,
    /// Differs once the file is changed or replaced.
    pub(super) stamp: String,
    is_trusted: bool,
}

impl Program {
    /// A program that only root and this user can change. `path` is absolute.
    ///
    /// # Errors
    /// For the operator.
    pub fn trusted(path: &Path) -> Result<Self, String> {
        Self::at(resolve_trusted(path)?, true)
    }

    /// A program that the user has named, whoever owns it.
    ///
    /// # Errors
    /// It is missing or not executable.
    pub fn any(path: &Path) -> Result<Self, String> {
        Self::at(path.canonicalize().map_err(|error| about(path, error))?, false)
    }

    /// Repeats the check before a start: changes of the directories above it aren't watched.
    pub(super) fn check(&self) -> Result<(), String> {
        if self.is_trusted { resolve_trusted(&self.path).map(drop) } else { Ok(()) }
    }

    fn at(path: PathBuf, is_trusted: bool) -> Result<Self, String> {
        let file = fs::metadata(&path).map_err(|error| about(&path, error))?;
        let access = rustix::fs::accessat(CWD, &path, Access::EXEC_OK, AtFlags::EACCESS);
        if !file.is_file() || access.is_err() {
            return Err(format!("{} is not executable", path.display()));
        }
        let stamp = format!("{}:{}:{}.{}", file.ino(), file.len(), file.mtime(), file.mtime_nsec());
        Ok(Self { path, stamp, is_trusted })
    }
}

/// Follows an absolute path, and checks each directory, link and file on the way.
pub(super) fn resolve_trusted(path: &Path) -> Result<PathBuf, String> {
    let mut links = LINKS_MAX;
    let resolved = follow(PathBuf::new(), path, &mut links)?;
    // In a sticky directory others can't replace entries, but they can add some.
    let last = fs::metadata(&resolved).map_err(|error| about(&resolved, error))?;
    check_mode(&resolved, last.mode()).map(|()| resolved)
}

fn follow(mut at: PathBuf, path: &Path, links: &mut usize) -> Result<PathBuf, String> {
    for component in path.components() {
        let next = match component {
            Component::Normal(name) => at.join(name),
            Component::RootDir => PathBuf::from("/"),
            Component::ParentDir => at.parent().unwrap_or(&at).to_owned(),
            Component::CurDir | Component::Prefix(_) => continue,
        };
        let entry = fs::symlink_metadata(&next).map_err(|error| about(&next, error))?;
        check_entry(&next, &entry)?;
        at = if entry.is_symlink() {
            *links = links.checked_sub(1).ok_or_else(|| about(&next, "too many links"))?;
            follow(at, &fs::read_link(&next).map_err(|error| about(&next, error))?, links)?
        } else {
            next
        };
    }
    Ok(at)
}

fn check_entry(path: &Path, entry: &Metadata) -> Result<(), String> {
    if ![0, geteuid().as_raw()].contains(&entry.uid()) {
        return Err(format!("{} belongs to another user: use chown", path.display()));
    }
    let is_exempt = entry.is_symlink() || entry.is_dir() && entry.mode() & STICKY != 0;
    if is_exempt { Ok(()) } else { check_mode(path, entry.mode()) }
}

fn check_mode(path: &Path, mode: u32) -> Result<(), String> {
    match mode & 0o022 {
        0 => Ok(()),
        _ => Err(format!("others may write {}: use chmod go-w", path.display())),
    }
}

pub(super) fn about(path: &Path, error: impl std::fmt::Display) -> String {
    format!("{}: {error}", path.display())
}
