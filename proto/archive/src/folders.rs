//! The open folders from the destination down to the current entry, and the attributes of what is created.

use std::io;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::os::unix::fs::chown;

use rustix::fs::{self, AtFlags, CWD, FileType, Gid, Mode, Timespec, Timestamps, Uid};
use rustix::io::Errno;

use crate::extended::Extended;
use crate::root::{find_in, path_of, refuse_kernel, type_of};

#[derive(Debug, Clone)]
pub(crate) struct Attributes {
    pub(crate) mode: Mode,
    pub(crate) owner: Option<(Uid, Gid)>,
    /// Seconds since 1970.
    pub(crate) modified: i64,
    pub(crate) extended: Extended,
}

pub(crate) struct Folders<'a> {
    base: BorrowedFd<'a>,
    open: Vec<Folder>,
    /// The user and group of folders that the archive doesn't describe, instead of the caller.
    owner: Option<u32>,
}

struct Folder {
    name: Vec<u8>,
    file: OwnedFd,
    is_new: bool,
    /// Applied when it is left: its mode may forbid writing, and each write changes its time.
    attributes: Option<Attributes>,
}

impl Attributes {
    pub(crate) fn apply(self, file: impl AsFd) -> Result<(), Errno> {
        if let Some((user, group)) = self.owner {
            fs::chownat(&file, "", Some(user), Some(group), AtFlags::EMPTY_PATH)?;
        }
        if type_of(&file)? != FileType::Symlink {
            // A new owner ends capabilities, and the mode may forbid this.
            self.extended.apply(&file)?;
            fs::chmod(path_of(&file), self.mode)?;
        }
        let time = Timespec { tv_sec: self.modified, tv_nsec: 0 };
        let times = Timestamps { last_access: time, last_modification: time };
        fs::utimensat(CWD, path_of(&file), &times, AtFlags::empty())
    }
}

impl<'a> Folders<'a> {
    pub(crate) fn below(base: BorrowedFd<'a>, owner: Option<u32>) -> io::Result<Self> {
        let folders = Self { base, open: Vec::new(), owner };
        folders.give_away().map(|()| folders)
    }

    fn give_away(&self) -> io::Result<()> {
        self.owner.map_or(Ok(()), |it| chown(path_of(self.current()), Some(it), Some(it)))
    }

    /// Opens a folder, and creates those on the way that are missing.
    pub(crate) fn enter(&mut self, parts: &[Vec<u8>]) -> io::Result<BorrowedFd<'_>> {
        let shared = self.open.iter().zip(parts).take_while(|(it, part)| it.name == **part).count();
        while self.open.len() > shared {
            self.open.pop().map_or(Ok(()), Folder::leave)?;
        }
        for name in &parts[shared..] {
            let is_new = match fs::mkdirat(self.current(), &name[..], Mode::from(0o755)) {
                Err(Errno::EXIST) => false,
                made => made.map(|()| true)?,
            };
            let file = open_folder(self.current(), name)?;
            self.open.push(Folder { name: name.clone(), file, is_new, attributes: None });
            if is_new {
                self.give_away()?;
            }
        }
        Ok(self.current())
    }

    /// Gives attributes to the folder that was entered last. The destination keeps its own.
    pub(crate) fn describe(&mut self, attributes: Attributes) {
        if let Some(folder) = self.open.last_mut() {
            // It fails for another user's folder, which may be writable all the same.
            let _ = fs::chmod(path_of(&folder.file), attributes.mode | Mode::RWXU);
            folder.attributes = Some(attributes);
        }
    }

    fn current(&self) -> BorrowedFd<'_> {
        self.open.last().map_or(self.base, |it| it.file.as_fd())
    }
}

impl Folder {
    fn leave(self) -> Result<(), Errno> {
        match self.attributes.map(|it| it.apply(&self.file)) {
            Some(Err(error)) if self.is_new => Err(error),
            _ => Ok(()),
        }
    }
}

pub(crate) fn open_folder(parent: impl AsFd, name: &[u8]) -> io::Result<OwnedFd> {
    let file = find_in(parent, name)?;
    let name = String::from_utf8_lossy(name);
    match type_of(&file)? {
        FileType::Directory => refuse_kernel(&file).map(|()| file),
        FileType::Symlink => Err(io::Error::other(format!("{name} is a link, not a folder"))),
        _ => Err(io::Error::other(format!("{name} exists, and is not a folder"))),
    }
}
