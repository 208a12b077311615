//! Writes the entries of a tar archive.

use std::error::Error as _;
use std::fs::File;
use std::io::{self, BufWriter, Read};
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{SystemTime, UNIX_EPOCH};

use rustix::fs::{self, AtFlags, FileType, Gid, Mode, OFlags, ResolveFlags, Uid};
use rustix::io::Errno;
use tar::{Archive, Entry, EntryType, Header};

use crate::HOST_OWNERS;
use crate::destination::Destination;
use crate::extended::Extended;
use crate::folders::{Attributes, Folders, open_folder};
use crate::reader::Allowance;
use crate::root::{Root, about, find_in, path_of};

const WRITE_BYTES: usize = 128 << 10;
const MOUNTED: &str = "the destination is mounted, and can't be replaced";

/// What to do with an archive.
#[derive(Debug, Clone, Default)]
pub struct Unpacking {
    /// The destination.
    pub path: String,
    /// The [`name_of`](crate::name_of) what was packed: other entries are refused, and the destination may be a new
    /// name for it. `None`: any archive, whose entries go into an existing folder.
    pub name: Option<String>,
    /// Files get the archive's owners. Otherwise they belong to the caller, and lose their setuid and setgid bits.
    pub keeps_owners: bool,
}

/// Unpacks an archive. A file replaces another only when it is complete. Devices are left out.
///
/// # Errors
/// They name the file. The entries before it stay.
pub fn unpack(root: &Root, unpacking: &Unpacking, input: impl Read) -> io::Result<()> {
    write_all(root, unpacking, None, input)
}

/// Unpacks an archive into a folder that nothing else uses, also with holes and extended attributes. The folder gets
/// the attributes of the entry `.`. Only root keeps owners and capabilities.
///
/// `first_id` is the host's id of a container's root. It is added to the ids that containers have, unless the archive
/// is one of [`pack_exactly`](crate::pack_exactly).
///
/// # Errors
/// As for [`unpack`].
pub fn unpack_exactly(folder: &Path, first_id: u32, input: impl Read) -> io::Result<()> {
    let root = Root::Directory(Root::Own.find(folder, OFlags::DIRECTORY)?);
    let keeps_owners = rustix::process::geteuid().is_root();
    write_all(
        &root,
        &Unpacking { path: ".".to_owned(), name: None, keeps_owners },
        Some(first_id),
        input,
    )
}

/// An exact copy has a `first_id`.
fn write_all(
    root: &Root,
    unpacking: &Unpacking,
    first_id: Option<u32>,
    input: impl Read,
) -> io::Result<()> {
    let allowance = Allowance::new();
    let mut archive = Archive::new(allowance.reader(input));
    let mut entries = archive.entries()?.peekable();
    let is_own = first_id.is_some()
        && matches!(entries.peek(), Some(Ok(it)) if *it.path_bytes() == *HOST_OWNERS.as_bytes());
    let (is_exact, first_id) =
        (first_id.is_some(), first_id.filter(|it| *it > 0 && !is_own && unpacking.keeps_owners));
    let is_folder = match entries.peek() {
        Some(Ok(first)) => first.header().entry_type().is_dir(),
        Some(Err(_)) => return entries.try_for_each(|entry| entry.map(drop).map_err(unreadable)),
        None => false,
    };
    let Unpacking { path, name, keeps_owners } = unpacking;
    let destination = match name {
        Some(name) => Destination::of_copy(root, path, name, is_folder),
        None => Destination::folder(root, path),
    };
    let destination = destination.map_err(|error| about(path, error))?;
    let folders = Folders::below(destination.folder.as_fd(), first_id)?;
    let mut unpacker = Unpacker {
        destination: &destination,
        folders,
        keeps_owners: *keeps_owners,
        is_exact,
        first_id: first_id.unwrap_or(0),
        top: None,
    };
    for entry in entries {
        let mut entry = entry.map_err(unreadable)?;
        let written = allowance.lifted(|| {
            unpacker.write(&mut entry).and_then(|()| io::copy(&mut entry, &mut io::sink()))
        });
        written.map_err(|error| about(String::from_utf8_lossy(&entry.path_bytes()), error))?;
    }
    let base = unpacker.folders.enter(&[]).map_err(|error| about(path, error))?;
    unpacker.top.map_or(Ok(()), |it| it.apply(base)).map_err(|error| about(path, error))
}

struct Unpacker<'a> {
    destination: &'a Destination,
    folders: Folders<'a>,
    keeps_owners: bool,
    is_exact: bool,
    first_id: u32,
    /// Those of the destination itself, in an exact copy.
    top: Option<Attributes>,
}

impl Unpacker<'_> {
    fn write(&mut self, entry: &mut Entry<'_, impl Read>) -> io::Result<()> {
        let kind = entry.header().entry_type();
        if matches!(kind, EntryType::XGlobalHeader | EntryType::Char | EntryType::Block) {
            return Ok(());
        }
        let extended = if self.is_exact { Extended::of_entry(entry)? } else { Extended::default() };
        let attributes = self.attributes(entry.header(), extended)?;
        let parts = self.destination.renaming.place_of(&entry.path_bytes())?;
        if kind.is_dir() {
            self.folders.enter(&parts)?;
            match self.is_exact && parts.is_empty() {
                true => self.top = Some(attributes),
                false => self.folders.describe(attributes),
            }
            return Ok(());
        }
        let (name, parents) = parts.split_last().ok_or(Errno::ISDIR)?;
        let new = NewFile::in_folder(self.folders.enter(parents)?);
        if is_mounted(new.folder, name) {
            return Err(io::Error::other(MOUNTED));
        }
        let target = entry.link_name_bytes().unwrap_or_default().into_owned();
        match kind {
            EntryType::GNUSparse if self.is_exact => attributes.apply(new.fill_sparsely(entry)?)?,
            EntryType::Regular | EntryType::Continuous | EntryType::GNUSparse => {
                attributes.apply(new.fill(entry)?)?;
            }
            EntryType::Symlink => attributes.apply(new.link(&target)?)?,
            EntryType::Fifo => {
                fs::mknodat(new.folder, &new.name, FileType::Fifo, Mode::empty(), 0)?;
                attributes.apply(find_in(new.folder, new.name.as_bytes())?)?;
            }
            EntryType::Link => new.link_to(self.destination, &target)?,
            _ => return Err(io::Error::other("its type is unknown")),
        }
        new.rename(name)
    }

    fn attributes(&self, header: &Header, mut extended: Extended) -> io::Result<Attributes> {
        if !self.keeps_owners {
            extended.drop_capabilities();
        }
        let on_host =
            |id: u64| if id <= u16::MAX.into() { id + u64::from(self.first_id) } else { id };
        let id = |id: u64| {
            u32::try_from(on_host(id)).ok().filter(|id| *id != u32::MAX).ok_or(Errno::INVAL)
        };
        let owner = match self.keeps_owners {
            true => Some((Uid::from_raw(id(header.uid()?)?), Gid::from_raw(id(header.gid()?)?))),
            false => None,
        };
        Ok(Attributes {
            mode: Mode::from(mode_of(header, self.keeps_owners)?),
            owner,
            modified: header.mtime()?.try_into().unwrap_or(0),
            extended,
        })
    }
}

/// A file under a temporary name, which is removed when this is dropped.
pub(crate) struct NewFile<'a> {
    folder: BorrowedFd<'a>,
    name: String,
}

impl<'a> NewFile<'a> {
    pub(crate) fn in_folder(folder: BorrowedFd<'a>) -> Self {
        static COUNT: AtomicU64 = AtomicU64::new(0);
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_nanos();
        Self { folder, name: format!(".meros-cp-{now}-{}", COUNT.fetch_add(1, Ordering::Relaxed)) }
    }

    pub(crate) fn fill(&self, contents: &mut impl Read) -> io::Result<File> {
        let flags = OFlags::WRONLY | OFlags::CREATE | OFlags::EXCL | OFlags::CLOEXEC;
        let file = File::from(fs::openat(self.folder, &self.name, flags, Mode::from(0o600))?);
        let mut writer = BufWriter::with_capacity(WRITE_BYTES, file);
        io::copy(contents, &mut writer)?;
        writer.into_inner().map_err(io::IntoInnerError::into_error)
    }

    /// Makes it a symbolic link.
    pub(crate) fn link(&self, target: &[u8]) -> Result<OwnedFd, Errno> {
        fs::symlinkat(target, self.folder, &self.name)?;
        find_in(self.folder, self.name.as_bytes())
    }

    /// Only the `tar` crate knows where the holes are. It works by name, so nothing else may write to the folder.
    fn fill_sparsely(&self, entry: &mut Entry<'_, impl Read>) -> io::Result<impl AsFd> {
        let path = Path::new(&path_of(self.folder)).join(&self.name);
        let cause =
            |error: io::Error| error.source().map_or(error.to_string(), ToString::to_string);
        entry.unpack(&path).map_err(|error| io::Error::other(cause(error)))?;
        fs::chmod(path, Mode::from(0o600))?;
        Ok(find_in(self.folder, self.name.as_bytes())?)
    }

    fn link_to(&self, destination: &Destination, target: &[u8]) -> io::Result<()> {
        let parts = destination.renaming.place_of(target)?;
        let (name, parents) = parts.split_last().ok_or(Errno::ISDIR)?;
        let base = destination.folder.try_clone()?;
        let folder = parents.iter().try_fold(base, |folder, part| open_folder(folder, part))?;
        Ok(fs::linkat(folder, &name[..], self.folder, &self.name, AtFlags::empty())?)
    }

    pub(crate) fn rename(self, name: &[u8]) -> io::Result<()> {
        fs::renameat(self.folder, &self.name, self.folder, name).map_err(|error| match error {
            Errno::ISDIR => io::Error::other("a folder has this name"),
            Errno::BUSY => io::Error::other(MOUNTED),
            error => error.into(),
        })
    }
}

impl Drop for NewFile<'_> {
    fn drop(&mut self) {
        // Usually it was renamed.
        let _ = fs::unlinkat(self.folder, &self.name, AtFlags::empty());
    }
}

/// A setuid program must not get the rights of another owner.
pub(crate) fn mode_of(header: &Header, keeps_owners: bool) -> io::Result<u32> {
    Ok(header.mode()? & if keeps_owners || header.entry_type().is_dir() { 0o7777 } else { 0o1777 })
}

/// The kernel protects only the mounts of the caller's namespace from a rename. It detaches a container's.
fn is_mounted(folder: BorrowedFd<'_>, name: &[u8]) -> bool {
    let flags = OFlags::PATH | OFlags::NOFOLLOW | OFlags::CLOEXEC;
    let found = fs::openat2(folder, name, flags, Mode::empty(), ResolveFlags::NO_XDEV);
    matches!(found, Err(Errno::XDEV))
}

pub(crate) fn unreadable(error: io::Error) -> io::Error {
    about("read the tar archive", error)
}
