//! Unpacks one layer into an empty directory that nothing else writes to.
//!
//! Invariant: every directory above a path that is written is a real directory, and the last component
//! is replaced, never followed.

use std::ffi::OsStr;
use std::fs::{self, File, Permissions};
use std::io::{self, Read};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::{FileTypeExt, MetadataExt, PermissionsExt, lchown, symlink};
use std::path::{Component, Path, PathBuf};

use rustix::fs::{CWD, FileType, Mode, OFlags, XattrFlags};
use rustix::io::Errno;
use tar::{Entry, EntryType};

use crate::budget::Budget;
use crate::tree::{self, FILE_CAPABILITIES, OPAQUE, WHITEOUT};

const ENTRIES_MAX: usize = 2_000_000;
const DEPTH_MAX: usize = 128;
/// What a file or directory takes on the disk beside its contents.
const ENTRY_BYTES: u64 = 4096;
/// The ids of a user namespace.
const MAPPED_IDS: u32 = 65_536;

/// How layers are stored, which depends on how the host can mount them.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LayerFormat {
    /// Deletions are marked for overlayfs. Otherwise they stay `.wh.` files, for [`tree::copy_layer`].
    pub overlay: bool,
    /// Added to the ids of owners. `None`: the agent isn't root.
    pub id_offset: Option<u32>,
    /// Without root: the host's user and group id of the owner 1. `None`: the agent owns all files.
    pub subordinate_ids: Option<(u32, u32)>,
}

pub(crate) struct Unpacker<'a> {
    pub(crate) root: &'a Path,
    /// The layers below, lowest first.
    pub(crate) lower: &'a [PathBuf],
    pub(crate) format: LayerFormat,
    pub(crate) budget: &'a Budget,
}

impl Unpacker<'_> {
    pub(crate) fn unpack(&self, tar: impl Read) -> io::Result<()> {
        self.set_owner_and_mode(self.root, (0, 0), Some(0o755))?;
        let mut archive = tar::Archive::new(tar);
        let mut entries = archive.entries()?;
        for _ in 0..=ENTRIES_MAX {
            let Some(entry) = self.budget.read_headers(|| entries.next()) else { return Ok(()) };
            let mut entry = entry?;
            self.add(&mut entry).map_err(|error| {
                let name = format!("{:.200}", String::from_utf8_lossy(&entry.path_bytes()));
                io::Error::new(error.kind(), format!("{name:?}: {error}"))
            })?;
        }
        Err(io::Error::other(format!("it has more than {ENTRIES_MAX} entries")))
    }

    fn add(&self, entry: &mut Entry<'_, impl Read>) -> io::Result<()> {
        let kind = entry.header().entry_type();
        // Old base images have nodes in `/dev`, which containers get anyway.
        if matches!(kind, EntryType::Char | EntryType::Block | EntryType::XGlobalHeader) {
            return Ok(());
        }
        let relative = relative(&entry.path()?)?;
        let Some((parent, name)) = relative.parent().zip(relative.file_name()) else {
            return Ok(());
        };
        if parent.iter().any(|part| part.as_bytes().starts_with(WHITEOUT)) {
            return Ok(());
        }
        self.budget.spend(ENTRY_BYTES)?;
        let parent = self.make_directories(parent)?;
        let modified = parent.metadata()?.mtime();
        match name.as_bytes().strip_prefix(WHITEOUT) {
            _ if name == OPAQUE => self.make_opaque(&parent)?,
            Some(b"" | b"." | b"..") => return Err(io::Error::other("a whiteout needs a name")),
            // Bookkeeping of aufs.
            Some(deleted) if deleted.starts_with(WHITEOUT) => {}
            Some(_) if !self.format.overlay => drop(File::create(parent.join(name))?),
            Some(deleted) => self.make_whiteout(&parent.join(OsStr::from_bytes(deleted)))?,
            None => self.create(entry, &parent.join(name))?,
        }
        tree::set_modified(&parent, modified)
    }

    fn create(&self, entry: &mut Entry<'_, impl Read>, path: &Path) -> io::Result<()> {
        let kind = entry.header().entry_type();
        if kind != EntryType::Directory {
            tree::remove(path)?;
        }
        let target = entry.link_name()?.unwrap_or_default().into_owned();
        match kind {
            EntryType::Directory => self.make_directory(path)?,
            EntryType::Symlink => symlink(target, path)?,
            EntryType::Link => return self.make_hard_link(&relative(&target)?, path),
            EntryType::Fifo => rustix::fs::mkfifoat(CWD, path, Mode::RUSR)?,
            // Its holes aren't in the stream that is counted already.
            EntryType::GNUSparse => {
                io::copy(&mut self.budget.reader(&mut *entry), &mut File::create_new(path)?)?;
            }
            EntryType::Regular | EntryType::Continuous => {
                io::copy(entry, &mut File::create_new(path)?)?;
            }
            _ => return Err(io::Error::other("its type is unknown")),
        }
        let header = entry.header();
        let mode = (kind != EntryType::Symlink).then_some(header.mode()?);
        self.set_owner_and_mode(
            path,
            (header.uid().unwrap_or(0), header.gid().unwrap_or(0)),
            mode,
        )?;
        tree::set_modified(path, header.mtime().unwrap_or(0).cast_signed())?;
        set_extended_attributes(entry, path)
    }

    /// Directories that the layer doesn't list keep the attributes that they have below it.
    fn make_directories(&self, relative: &Path) -> io::Result<PathBuf> {
        let mut walked = PathBuf::new();
        for part in relative {
            walked.push(part);
            let path = self.root.join(&walked);
            match path.symlink_metadata().map(|it| it.file_type()) {
                Ok(kind) if kind.is_dir() => continue,
                Ok(kind) if !kind.is_char_device() => {
                    return Err(io::Error::other("its path leads through a link or file"));
                }
                _ => self.budget.spend(ENTRY_BYTES)?,
            }
            self.make_directory(&path)?;
            match self.open_lower(&walked, OFlags::DIRECTORY) {
                Some(below) => tree::copy_attributes(&below.metadata()?, &path)?,
                None => self.set_owner_and_mode(&path, (0, 0), Some(0o755))?,
            }
        }
        Ok(self.root.join(walked))
    }

    fn make_directory(&self, path: &Path) -> io::Result<()> {
        match path.symlink_metadata() {
            Ok(found) if found.is_dir() => Ok(()),
            Ok(_) => {
                fs::remove_file(path)?;
                fs::create_dir(path)?;
                self.make_opaque(path)
            }
            Err(_) => fs::create_dir(path),
        }
    }

    fn make_hard_link(&self, target: &Path, path: &Path) -> io::Result<()> {
        self.make_directories(target.parent().unwrap_or(target))?;
        match fs::hard_link(self.root.join(target), path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                let below = self.open_lower(target, OFlags::NONBLOCK).ok_or(error)?;
                io::copy(&mut self.budget.reader(&below), &mut File::create_new(path)?)?;
                tree::copy_attributes(&below.metadata()?, path)
            }
            linked => linked,
        }
    }

    fn open_lower(&self, path: &Path, flags: OFlags) -> Option<File> {
        self.lower.iter().rev().find_map(|layer| tree::open_in(layer, path, flags).ok())
    }

    /// A whiteout hides only what lower layers have.
    fn make_whiteout(&self, path: &Path) -> io::Result<()> {
        match path.symlink_metadata() {
            Ok(found) if found.is_dir() => self.make_opaque(path),
            Ok(_) => Ok(()),
            Err(_) => {
                Ok(rustix::fs::mknodat(CWD, path, FileType::CharacterDevice, Mode::empty(), 0)?)
            }
        }
    }

    fn make_opaque(&self, directory: &Path) -> io::Result<()> {
        let name = match self.format {
            LayerFormat { overlay: false, .. } => {
                return File::create(directory.join(OPAQUE)).map(drop);
            }
            LayerFormat { id_offset: None, .. } => "user.overlay.opaque",
            LayerFormat { id_offset: Some(_), .. } => "trusted.overlay.opaque",
        };
        Ok(rustix::fs::lsetxattr(directory, name, b"y", XattrFlags::empty())?)
    }

    fn set_owner_and_mode(
        &self,
        path: &Path,
        (uid, gid): (u64, u64),
        mode: Option<u32>,
    ) -> io::Result<()> {
        let mut required = 0;
        if let Some(offset) = self.format.id_offset {
            let shift = |id| {
                let valid = u32::try_from(id).ok().filter(|id| offset == 0 || *id < MAPPED_IDS);
                valid
                    .and_then(|id| id.checked_add(offset))
                    .ok_or_else(|| io::Error::other(format!("its owner {id} is out of range")))
            };
            lchown(path, Some(shift(uid)?), Some(shift(gid)?))?;
        } else {
            if self.format.subordinate_ids.is_some() {
                let mapped = |id| u32::try_from(id).ok().filter(|id| *id < MAPPED_IDS);
                lchown(path, mapped(uid), mapped(gid))?;
            }
            // The agent has to fill, copy and remove them.
            required = if path.symlink_metadata()?.is_dir() { 0o700 } else { 0o400 };
        }
        mode.map_or(Ok(()), |mode| {
            fs::set_permissions(path, Permissions::from_mode(mode & 0o7777 | required))
        })
    }
}

/// Those of overlayfs would redirect to other files, so only known harmless ones are kept.
fn set_extended_attributes(entry: &mut Entry<'_, impl Read>, path: &Path) -> io::Result<()> {
    for extension in entry.pax_extensions()?.into_iter().flatten().flatten() {
        let name = extension.key().ok().and_then(|key| key.strip_prefix("SCHILY.xattr."));
        let is_kept = |name: &&str| {
            *name == FILE_CAPABILITIES
                || (name.starts_with("user.") && !name.starts_with("user.overlay."))
        };
        let Some(name) = name.filter(is_kept) else { continue };
        match rustix::fs::lsetxattr(path, name, extension.value_bytes(), XattrFlags::empty()) {
            Err(Errno::NOTSUP | Errno::PERM | Errno::ACCESS) => {}
            set => set?,
        }
    }
    Ok(())
}

/// Some builders begin names with a slash.
fn relative(name: &Path) -> io::Result<PathBuf> {
    if name.components().any(|part| part == Component::ParentDir) {
        return Err(io::Error::other("'..' leads out of the image"));
    }
    if name.components().count() > DEPTH_MAX {
        return Err(io::Error::other(format!("it is more than {DEPTH_MAX} directories deep")));
    }
    Ok(name.components().filter(|part| matches!(part, Component::Normal(_))).collect())
}
