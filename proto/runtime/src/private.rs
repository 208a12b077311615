//! Files and folders that only their owner can use, whatever the umask.

use std::fs::{self, DirBuilder, OpenOptions, Permissions};
use std::io::{self, Write as _};
use std::os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _, PermissionsExt as _};
use std::path::Path;

use tracing::warn;

/// Options with which a new file is private.
pub fn options() -> OpenOptions {
    let mut options = OpenOptions::new();
    options.mode(0o600);
    options
}

/// Like [`fs::write`]; a new file is private.
///
/// # Errors
/// Those of the operating system.
pub fn write(path: &Path, contents: impl AsRef<[u8]>) -> io::Result<()> {
    options().write(true).create(true).truncate(true).open(path)?.write_all(contents.as_ref())
}

/// Creates a private folder and its missing parents, or restricts the one that exists.
///
/// # Errors
/// Those of the operating system.
pub fn make_folder(path: &Path) -> io::Result<()> {
    DirBuilder::new().recursive(true).mode(0o700).create(path).inspect(|()| restrict(path))
}

/// Creates a folder and its missing parents with exactly this mode. Existing ones stay as they are.
///
/// # Errors
/// Those of the operating system.
pub fn make_folder_with_mode(path: &Path, mode: u32) -> io::Result<()> {
    let missing = path.ancestors().take_while(|it| !it.as_os_str().is_empty() && !it.is_dir());
    for folder in missing.collect::<Vec<_>>().into_iter().rev() {
        match DirBuilder::new().mode(mode).create(folder) {
            Ok(()) => fs::set_permissions(folder, Permissions::from_mode(mode))?,
            Err(_) if folder.is_dir() => {}
            // The error of the whole path says why: "Not a directory".
            Err(error) => return Err(fs::create_dir(path).err().unwrap_or(error)),
        }
    }
    Ok(())
}

/// Takes all rights to a file or folder from its group and from others, if it exists.
///
/// A failure is only logged: some file systems have no permissions.
pub fn restrict(path: &Path) {
    let Ok(found) = fs::metadata(path) else { return };
    let mode = found.permissions().mode();
    if (found.is_file() || found.is_dir())
        && mode & 0o077 != 0
        && let Err(error) = fs::set_permissions(path, Permissions::from_mode(mode & 0o7700))
    {
        warn!(%error, path = %path.display(), "other users can read this, and that can't be changed");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn new_and_existing_entries_become_private() {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let at = |name: &str| dir.path().join(name);
        let mode = |name| fs::metadata(at(name)).expect("it exists").permissions().mode() & 0o777;
        make_folder(&at("a/b")).and_then(|()| write(&at("a/file"), "x")).expect("writable");
        for _ in 0..2 {
            assert_eq!(["a", "a/b", "a/file"].map(mode), [0o700, 0o700, 0o600]);
            for (name, open) in [("a/b", 0o750), ("a/file", 0o644)] {
                fs::set_permissions(at(name), Permissions::from_mode(open)).expect("it is ours");
            }
            make_folder(&at("a/b")).expect("it exists");
            restrict(&at("a/file"));
            restrict(&at("missing"));
        }
    }
}
