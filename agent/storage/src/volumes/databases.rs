//! Looks for the files of a database in a volume. Blocks.

use std::collections::VecDeque;
use std::fs;
use std::path::{Path, PathBuf};

use meros_volumes::database_with_files;

/// PostgreSQL 18 has its files two levels down, in `18/docker`.
const DEPTH_MAX: usize = 2;
/// Of one search, so that a volume with many files delays no start.
const DIRECTORIES_MAX: usize = 128;
/// Of one directory.
const ENTRIES_MAX: usize = 256;

#[derive(Debug)]
pub(super) struct Database {
    pub(super) name: &'static str,
    pub(super) directory: PathBuf,
}

impl Database {
    /// The database whose data directory this is.
    pub(super) fn in_directory(directory: PathBuf) -> Option<Self> {
        let name = database_with_files(|file| directory.join(file).symlink_metadata().is_ok())?;
        Some(Self { name, directory })
    }
}

/// The one that is nearest to the top of the volume.
pub(super) fn find_database(volume: &Path) -> Option<Database> {
    directories_of(volume).find_map(Database::in_directory)
}

/// The volume itself, and then the directories in it that may have a database. The search doesn't descend into links,
/// which a task may have pointed anywhere on the host.
pub(super) fn directories_of(volume: &Path) -> impl Iterator<Item = PathBuf> + use<> {
    let (mut open, mut seen) = (VecDeque::from([(volume.to_owned(), 0)]), 1);
    std::iter::from_fn(move || {
        let (directory, depth) = open.pop_front()?;
        if depth < DEPTH_MAX {
            let entries = fs::read_dir(&directory).into_iter().flatten().flatten();
            let is_directory = |entry: &fs::DirEntry| entry.file_type().is_ok_and(|it| it.is_dir());
            let children = entries.take(ENTRIES_MAX).filter(is_directory);
            for child in children.take(DIRECTORIES_MAX - seen) {
                open.push_back((child.path(), depth + 1));
                seen += 1;
            }
        }
        Some(directory)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn databases_are_found_in_the_layouts_of_their_images_and_not_behind_links() {
        for (files, expected) in [
            ("PG_VERSION", Some("PostgreSQL")),
            ("18/docker/PG_VERSION", Some("PostgreSQL")),
            ("ibdata1", Some("MySQL")),
            ("ibdata1 aria_log_control", Some("MariaDB")),
            ("db/WiredTiger", Some("MongoDB")),
            ("appendonlydir/appendonly.aof.manifest", Some("Redis")),
            ("default.etcd/member/wal/0.wal", Some("etcd")),
            ("index.html member/photo.jpg backups/2030/01/PG_VERSION", None),
        ] {
            let (volume, other) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
            for file in files.split(' ').map(|file| volume.path().join(file)) {
                fs::create_dir_all(file.parent().unwrap()).unwrap();
                fs::write(file, "").unwrap();
            }
            assert_eq!(find_database(volume.path()).map(|it| it.name), expected, "{files}");
            std::os::unix::fs::symlink(volume.path(), other.path().join("link")).unwrap();
            assert!(find_database(other.path()).is_none(), "{files}");
        }
    }
}
