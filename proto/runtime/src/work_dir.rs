//! A role's work directory, which only one process can use at a time.

use std::fs::{self, File, Permissions, TryLockError};
use std::io;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};

use crate::private;

/// A locked work directory.
///
/// The lock is released when this is dropped or the process ends, even by a crash.
#[derive(Debug)]
pub struct WorkDir {
    path: PathBuf,
    lock: File,
}

/// Each message is one line for the operator.
#[derive(Debug, thiserror::Error)]
pub enum WorkDirError {
    #[error("the work directory {} is in use by another process: stop that one, or choose another with --work-dir", .0.display())]
    InUse(PathBuf),
    #[error("cannot use the work directory {}: {error}; choose another with --work-dir", .path.display())]
    Unusable { path: PathBuf, error: io::Error },
}

impl WorkDir {
    /// Creates `path` if needed and locks it.
    ///
    /// # Errors
    /// [`WorkDirError::InUse`] immediately if another process has the lock.
    pub fn take(path: &Path) -> Result<Self, WorkDirError> {
        let unusable = |error| WorkDirError::Unusable { path: path.to_owned(), error };
        fs::create_dir_all(path).map_err(unusable)?;
        // Paths in it are passed to other processes, whose current directory may differ.
        let absolute = path.canonicalize().map_err(unusable)?;
        // Any user who can open it can take the lock.
        private::restrict(&absolute.join("lock"));
        let lock = private::options()
            .create(true)
            .truncate(false)
            .write(true)
            .open(absolute.join("lock"))
            .map_err(unusable)?;
        match lock.try_lock() {
            Ok(()) => Ok(Self { path: absolute, lock }),
            Err(TryLockError::WouldBlock) => Err(WorkDirError::InUse(path.to_owned())),
            Err(TryLockError::Error(error)) => Err(unusable(error)),
        }
    }

    /// Absolute and without symbolic links.
    pub fn path(&self) -> &Path {
        &self.path
    }

    pub fn file(&self, name: &str) -> PathBuf {
        self.path.join(name)
    }

    /// Creates a folder in it if needed, and sets its mode.
    ///
    /// # Errors
    /// [`WorkDirError::Unusable`].
    pub fn make_folder(&self, name: &str, mode: u32) -> Result<(), WorkDirError> {
        let path = self.file(name);
        fs::create_dir_all(&path)
            .and_then(|()| fs::set_permissions(&path, Permissions::from_mode(mode)))
            .map_err(|error| WorkDirError::Unusable { path, error })
    }
}

impl Drop for WorkDir {
    /// Closing the file isn't enough while a child that is being started has a copy of its descriptor.
    fn drop(&mut self) {
        let _ = self.lock.unlock();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_copy_of_the_descriptor_does_not_keep_the_lock() {
        let root = tempfile::tempdir().expect("a temporary directory");
        let held = WorkDir::take(root.path()).expect("it is free");
        let _in_a_child = held.lock.try_clone().expect("a free descriptor");
        drop(held);
        WorkDir::take(root.path()).expect("it is free again");
    }

    #[test]
    fn a_work_directory_has_one_user_at_a_time() {
        let root = tempfile::tempdir().expect("a temporary directory");
        let path = root.path().join("made/on/demand");
        let held = WorkDir::take(&path).expect("it is free");
        let error = WorkDir::take(&path).expect_err("it is taken");
        assert!(matches!(error, WorkDirError::InUse(_)), "{error}");
        assert!(error.to_string().contains("is in use by another process"), "{error}");
        drop(held);
        WorkDir::take(&path).expect("it is free again");
    }

    #[test]
    fn a_path_that_is_a_file_fails_with_one_line() {
        let file = tempfile::NamedTempFile::new().expect("a temporary file");
        let error = WorkDir::take(file.path()).expect_err("a file is no directory");
        assert!(matches!(error, WorkDirError::Unusable { .. }));
        assert!(!error.to_string().contains('\n'));
    }

    #[test]
    fn relative_paths_and_links_are_resolved() {
        let root = tempfile::tempdir().expect("a temporary directory");
        let (real, link) = (root.path().join("real"), root.path().join("link"));
        fs::create_dir(&real).expect("it is new");
        std::os::unix::fs::symlink(&real, &link).expect("it is new");
        let held = WorkDir::take(&link).expect("it is free");
        assert_eq!(held.path(), real.canonicalize().expect("it is there"));
        held.make_folder("a/b", 0o700).expect("it can be written");
        assert!(real.join("a/b").is_dir());
    }
}
