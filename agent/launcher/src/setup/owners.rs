//! Shows a volume's files with the container's kind of ids, by an id-mapped mount. No owner changes on the disk.
//!
//! The top of the volume and its first entries tell which kind it has. This runs in the child, and not in the agent,
//! because the volume's server may hang.

use std::ffi::CStr;
use std::mem::MaybeUninit;
use std::os::fd::{AsRawFd, OwnedFd};

use rustix::fs::{self, AtFlags, CWD, Mode, OFlags, RawDir, ResolveFlags, Stat};
use rustix::io::Result;

use super::mounts::{clone_tree, open, set_attributes};
use super::steps::Owners;

/// The number of remapped ids.
const IDS: u32 = 1 << 16;
/// How many of a folder's entries are looked at.
const ENTRIES_MAX: usize = 256;
const OTHERS_READ: u32 = 0o4;
const OTHERS_WRITE: u32 = 0o2;

/// Whose entries a folder has.
#[derive(Default)]
struct Entries {
    has_own: bool,
    has_foreign: bool,
}

/// Which mounts of a tree are mapped.
#[derive(PartialEq)]
enum Mapped {
    All,
    OnlyTop,
}

/// Whether the file system of `path` has id-mapped mounts. `exchange` is that of [`Owners`].
pub fn can_map_owners(path: &CStr, exchange: &CStr) -> bool {
    let tree = open(CWD, path, ResolveFlags::empty()).and_then(clone_tree);
    tree.and_then(|tree| map(&tree, exchange)).is_ok()
}

impl Owners {
    /// `tree` is attached nowhere. What can't be read or mapped is mounted as it is.
    pub(super) fn adapt(&self, tree: &OwnedFd, read_only: bool) {
        let Ok(top) = fs::fstat(tree) else { return };
        let entries = self.entries_of(tree).unwrap_or_default();
        let may_be_closed = if self.is_own(&top) {
            entries.has_foreign && !entries.has_own
        } else {
            // A folder of the host may be open to all, and have a remapped container's files.
            let is_due = !self.is_remapped || top.st_uid < IDS && !entries.has_own;
            let exchange = self.exchange.as_deref().filter(|_| is_due);
            let needed = if read_only { OTHERS_READ } else { OTHERS_WRITE };
            let is_closed = top.st_mode & needed == 0;
            match exchange.and_then(|exchange| map(tree, exchange).ok()) {
                Some(mapped) => mapped == Mapped::OnlyTop,
                // Another container's file has ended the mapping, and earlier runs may have written with it.
                None if entries.has_own => {
                    self.exchange.is_some() && (is_closed || entries.has_foreign)
                }
                None => is_closed,
            }
        };
        if may_be_closed {
            // The task starts without it too.
            let _ = rustix::io::write(rustix::stdio::stderr(), self.notice.as_bytes());
        }
    }

    fn is_own(&self, file: &Stat) -> bool {
        let is_remapped = |id: u32| id.wrapping_sub(self.first_remapped) < IDS;
        (is_remapped(file.st_uid) || is_remapped(file.st_gid)) == self.is_remapped
    }

    fn entries_of(&self, tree: &OwnedFd) -> Result<Entries> {
        let folder = fs::openat(tree, c".", OFlags::DIRECTORY | OFlags::CLOEXEC, Mode::empty())?;
        let mut buffer = [MaybeUninit::uninit(); 2_048];
        let (mut listing, mut entries) = (RawDir::new(&folder, &mut buffer), Entries::default());
        for _ in 0..ENTRIES_MAX {
            let Some(Ok(entry)) = listing.next() else { break };
            let name = entry.file_name();
            let flags = AtFlags::SYMLINK_NOFOLLOW | AtFlags::NO_AUTOMOUNT;
            if ![c".", c"..", c"lost+found"].contains(&name)
                && let Ok(file) = fs::statat(&folder, name, flags)
            {
                entries.has_own |= self.is_own(&file);
                entries.has_foreign |= !self.is_own(&file);
            }
        }
        Ok(entries)
    }
}

/// If one of the mounts below can't be mapped, only the top one is.
fn map(tree: &OwnedFd, exchange: &CStr) -> Result<Mapped> {
    let namespace = fs::open(exchange, OFlags::CLOEXEC, Mode::empty())?;
    let attributes = [libc::MOUNT_ATTR_IDMAP, 0, 0, namespace.as_raw_fd().cast_unsigned().into()];
    set_attributes(tree, libc::AT_RECURSIVE, attributes)
        .map(|()| Mapped::All)
        .or_else(|_| set_attributes(tree, 0, attributes).map(|()| Mapped::OnlyTop))
}
