//! Decides where an archive's entries go, by the rules of `docker cp`.

use std::ffi::OsStr;
use std::io;
use std::os::fd::OwnedFd;
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};

use rustix::fs::{FileType, OFlags};
use rustix::io::Errno;

use crate::DEPTH_MAX;
use crate::root::{Root, refuse_kernel, type_of};

const LINKS_MAX: usize = 40;

/// The parts of a path below the destination's folder.
pub(crate) type Parts = Vec<Vec<u8>>;

#[derive(Debug)]
pub(crate) struct Destination {
    pub(crate) folder: OwnedFd,
    pub(crate) renaming: Renaming,
}

#[derive(Debug)]
pub(crate) struct Renaming {
    /// The first part of every entry in the archive.
    packed_as: Option<Vec<u8>>,
    /// What takes its place.
    saved_as: Option<Vec<u8>>,
}

impl Destination {
    /// For an archive of any contents: `path` must be a folder.
    pub(crate) fn folder(root: &Root, path: &str) -> io::Result<Self> {
        Self::of(root.find(path.as_ref(), OFlags::DIRECTORY)?, Renaming::new(".", b"."))
    }

    /// For the archive of one file or folder, which is called `name` there.
    pub(crate) fn of_copy(
        root: &Root,
        path: &str,
        name: &str,
        is_folder: bool,
    ) -> io::Result<Self> {
        let refuse = |why| Err(io::Error::other(why));
        match root.find(path.as_ref(), OFlags::empty()) {
            Ok(found) => match type_of(&found)? {
                FileType::Directory => {
                    return Self::of(found, Renaming::new(name, name.as_bytes()));
                }
                FileType::RegularFile if is_folder => {
                    return refuse("a folder can't be copied to a file");
                }
                FileType::RegularFile => {}
                _ => return refuse("it is neither a file nor a folder"),
            },
            Err(Errno::NOENT) if is_folder || !path.ends_with('/') && !path.ends_with("/.") => {}
            Err(error) => return Err(error.into()),
        }
        let path = behind_links(root, path.as_ref())?;
        let renaming = Renaming::new(name, path.file_name().ok_or(Errno::NOENT)?.as_bytes());
        let parent = path.parent().filter(|it| !it.as_os_str().is_empty()).unwrap_or(".".as_ref());
        Self::of(root.find(parent, OFlags::DIRECTORY)?, renaming)
    }

    fn of(folder: OwnedFd, renaming: Renaming) -> io::Result<Self> {
        refuse_kernel(&folder).map(|()| Self { folder, renaming })
    }
}

impl Renaming {
    /// `.` stands for a folder's contents.
    pub(crate) fn new(packed_as: &str, saved_as: &[u8]) -> Self {
        let part = |name: &[u8]| (name != b".").then(|| name.to_vec());
        Self { packed_as: part(packed_as.as_bytes()), saved_as: part(saved_as) }
    }

    /// Where the entry of this name goes. No parts: it is the folder itself.
    pub(crate) fn place_of(&self, name: &[u8]) -> io::Result<Parts> {
        let parts = name.split(|byte| *byte == b'/').filter(|it| !matches!(*it, b"" | b"."));
        let mut parts = parts.map(<[u8]>::to_vec);
        let is_asked_for = self.packed_as.is_none() || parts.next() == self.packed_as;
        let parts: Parts = self.saved_as.iter().cloned().chain(parts.take(DEPTH_MAX + 1)).collect();
        if !is_asked_for || parts.iter().any(|part| part == b"..") {
            return Err(io::Error::other("it is outside of what is copied"));
        }
        match parts.len() > DEPTH_MAX {
            true => Err(io::Error::other(format!("it is more than {DEPTH_MAX} folders deep"))),
            false => Ok(parts),
        }
    }
}

/// The path of the file that a write to `path` would change or create.
fn behind_links(root: &Root, path: &Path) -> Result<PathBuf, Errno> {
    let mut path: PathBuf = path.components().collect();
    for _ in 0..LINKS_MAX {
        let target = match root.find(&path, OFlags::NOFOLLOW) {
            Ok(link) if type_of(&link)? == FileType::Symlink => {
                rustix::fs::readlinkat(link, "", Vec::new())?
            }
            Ok(_) | Err(Errno::NOENT) => return Ok(path),
            Err(error) => return Err(error),
        };
        path.set_file_name(OsStr::from_bytes(target.as_bytes()));
    }
    Err(Errno::LOOP)
}
