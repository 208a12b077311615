//! The first files of a volume, which come from the image of its first container. Blocks.
//!
//! The volume's directory appears by one rename, when its files are on the disk. Until then a marker lies beside it.
//! So a directory is never half filled, and one that is missing without the marker was lost.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::{PermissionsExt, chown};
use std::path::{Path, PathBuf};

use meros_runtime::whole_file::sync_folder;
use rustix::fs::{CWD, RenameFlags, renameat_with};
use rustix::io::Errno;

use crate::{Image, owner, tree};

const MARKER: &str = "new";
const PREFIX: &str = "seed-";
/// For more, one sync of the file system is faster.
const SYNCED_FILES_MAX: usize = 64;

/// A volume's directory under a temporary name. Dropping it removes what wasn't finished.
#[derive(Debug)]
pub struct Seed {
    path: PathBuf,
    directory: PathBuf,
}

impl Seed {
    /// Allows a seed for `directory`, unless that exists. Its parent must be the volume's own folder.
    ///
    /// # Errors
    /// Those of the operating system.
    pub fn expect(directory: &Path) -> io::Result<()> {
        if !directory.try_exists()? {
            File::create(directory.with_file_name(MARKER))?;
        }
        sync_folder(directory)
    }

    /// Whether `directory` has yet to appear.
    ///
    /// # Errors
    /// It was lost.
    pub fn is_due(directory: &Path) -> io::Result<bool> {
        // In this order, since another container may finish its seed meanwhile.
        let marker = directory.with_file_name(MARKER);
        match (marker.try_exists()?, directory.try_exists()?) {
            (false, false) => Err(io::Error::other(format!("{} is missing", directory.display()))),
            (true, true) => remove_marker(directory).map(|()| false),
            (is_due, _) => Ok(is_due),
        }
    }

    /// Makes an empty one for a container. `None`: the directory has appeared.
    ///
    /// # Errors
    /// Those of [`Seed::is_due`].
    pub fn begin(directory: &Path, container: &str) -> io::Result<Option<Self>> {
        if !Self::is_due(directory)? {
            return Ok(None);
        }
        let path = directory.with_file_name(format!("{PREFIX}{container}"));
        let seed = Self { path, directory: directory.to_owned() };
        tree::remove(&seed.path)?;
        fs::create_dir(&seed.path)?;
        fs::set_permissions(&seed.path, fs::Permissions::from_mode(0o755))?;
        Ok(Some(seed))
    }

    /// Removes those of an earlier agent.
    pub fn sweep(directory: &Path) {
        let entries = directory.parent().into_iter().flat_map(fs::read_dir).flatten().flatten();
        for entry in entries.filter(|it| it.file_name().to_string_lossy().starts_with(PREFIX)) {
            // It only takes space.
            let _ = tree::remove(&entry.path());
        }
    }

    /// Where its files go.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Copies a directory of an image. If there is none, the seed is given to `user`.
    ///
    /// # Errors
    /// Those of the operating system.
    pub fn fill(&self, from: Option<(&Image, &Path)>, user: Option<(u32, u32)>) -> io::Result<()> {
        owner::act(|| {
            let copied = from.map(|(image, path)| image.copy_directory(path, &self.path));
            match user.filter(|_| !matches!(copied, Some(Ok(true) | Err(_)))) {
                Some((uid, gid)) => chown(&self.path, Some(uid), Some(gid)),
                None => copied.transpose().map(drop),
            }
        })
    }

    /// Makes it the volume's directory, unless another container was faster.
    ///
    /// # Errors
    /// Those of the operating system.
    pub fn finish(self) -> io::Result<()> {
        self.finish_if_first().map(drop)
    }

    /// The same. Returns whether it has become the directory.
    ///
    /// # Errors
    /// Those of the operating system.
    pub fn finish_if_first(self) -> io::Result<bool> {
        if sync_files(&self.path).is_err() {
            rustix::fs::syncfs(File::open(self.path.with_file_name(""))?)?;
        }
        match rename_unless_taken(&self.path, &self.directory) {
            renamed @ (Ok(()) | Err(Errno::EXIST | Errno::NOTEMPTY)) => {
                remove_marker(&self.directory).map(|()| renamed.is_ok())
            }
            Err(error) => Err(error.into()),
        }
    }
}

impl Drop for Seed {
    fn drop(&mut self) {
        // Otherwise the next agent sweeps it.
        let _ = tree::remove(&self.path);
    }
}

/// NFS and FUSE lack the flag. There a race can replace a directory, but only an empty one.
fn rename_unless_taken(from: &Path, to: &Path) -> Result<(), Errno> {
    match renameat_with(CWD, from, CWD, to, RenameFlags::NOREPLACE) {
        Err(Errno::INVAL) if to.exists() => Err(Errno::EXIST),
        Err(Errno::INVAL) => rustix::fs::rename(from, to),
        result => result,
    }
}

/// The directory is durable before the marker goes, and the marker's removal before a task writes.
fn remove_marker(directory: &Path) -> io::Result<()> {
    sync_folder(directory)?;
    match fs::remove_file(directory.with_file_name(MARKER)) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        _ => sync_folder(directory),
    }
}

/// Also fails if they are too many.
fn sync_files(top: &Path) -> io::Result<()> {
    let (mut found, mut next) = (vec![(top.to_owned(), true)], 0);
    while let Some((path, is_directory)) = found.get(next).cloned() {
        next += 1;
        for entry in is_directory.then(|| fs::read_dir(path)).transpose()?.into_iter().flatten() {
            let (path, kind) = entry.and_then(|it| Ok((it.path(), it.file_type()?)))?;
            found.extend((kind.is_dir() || kind.is_file()).then_some((path, kind.is_dir())));
            if found.len() > SYNCED_FILES_MAX {
                return Err(io::ErrorKind::FileTooLarge.into());
            }
        }
    }
    found.iter().try_for_each(|(path, _)| File::open(path)?.sync_all())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_finished_seed_becomes_the_directory_and_a_lost_one_gets_no_other() {
        let folder = tempfile::tempdir().unwrap();
        let directory = folder.path().join("data");
        Seed::expect(&directory).unwrap();
        let [dropped, first, second] = ["a", "b", "c"].map(|name| {
            let seed = Seed::begin(&directory, name).unwrap().unwrap();
            fs::write(seed.path().join("file"), name).unwrap();
            seed
        });
        drop(dropped);
        assert!(Seed::is_due(&directory).unwrap() && !directory.exists());
        assert_eq!([first, second].map(|it| it.finish_if_first().unwrap()), [true, false]);
        assert_eq!(fs::read_to_string(directory.join("file")).unwrap(), "b");
        assert_eq!(fs::read_dir(folder.path()).unwrap().count(), 1);
        assert!(Seed::begin(&directory, "d").unwrap().is_none());
        fs::remove_dir_all(&directory).unwrap();
        assert!(Seed::begin(&directory, "e").unwrap_err().to_string().contains("is missing"));
    }
}
