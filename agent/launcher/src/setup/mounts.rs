//! Builds a container's file system.
//!
//! A target is opened inside the new root and mounted by its descriptor, so a link in an image or volume
//! can't redirect a mount, even if it is swapped meanwhile.

use std::ffi::CStr;
use std::ops::Range;
use std::os::fd::{AsFd, AsRawFd, BorrowedFd, OwnedFd};

use rustix::fs::{self, AtFlags, CWD, FileType, Mode, OFlags, ResolveFlags, StatxFlags};
use rustix::io::{Errno, Result};
use rustix::mount::{self, MountFlags, MoveMountFlags, OpenTreeFlags, UnmountFlags};
use rustix::process::{chdir, fchdir, pivot_root};
use rustix::thread::{
    self, ThreadNameSpaceType, move_into_link_name_space, move_into_thread_name_spaces,
};

use super::path_buffer::{PathBuffer, terminate};
use super::steps::{Missing, Mount, MountSource, Owners};
use crate::sys::check;

/// Path, name, major and minor number.
const DEVICES: [(&CStr, &CStr, u32, u32); 6] = [
    (c"/dev/null", c"null", 1, 3),
    (c"/dev/zero", c"zero", 1, 5),
    (c"/dev/full", c"full", 1, 7),
    (c"/dev/random", c"random", 1, 8),
    (c"/dev/urandom", c"urandom", 1, 9),
    (c"/dev/tty", c"tty", 5, 0),
];
const LINKS: [(&CStr, &CStr); 5] = [
    (c"fd", c"/proc/self/fd"),
    (c"stdin", c"/proc/self/fd/0"),
    (c"stdout", c"/proc/self/fd/1"),
    (c"stderr", c"/proc/self/fd/2"),
    (c"ptmx", c"pts/ptmx"),
];
const LINKS_MAX: usize = 40;
const DIRECTORY_MODE: Mode = Mode::from_raw_mode(0o755);

/// The root directory that is being prepared.
pub(super) struct Root {
    directory: OwnedFd,
    is_image: bool,
    /// Whose permissions apply to the host's files.
    pub(super) user: Option<u32>,
    /// Root's capabilities apply beside them.
    pub(super) keeps_rights: bool,
}

impl Root {
    pub(super) fn open(path: &CStr) -> Result<Self> {
        Ok(Self {
            directory: open(CWD, path, ResolveFlags::empty())?,
            is_image: path != c"/",
            user: None,
            keeps_rights: false,
        })
    }

    pub(super) fn mount(
        &self,
        mount: &Mount,
        owners: Option<&Owners>,
        parent: Option<BorrowedFd<'_>>,
    ) -> Result<()> {
        match self.try_mount(mount, owners, parent) {
            Err(Errno::NOENT) if mount.missing_target == Missing::Skip => Ok(()),
            result => result,
        }
    }

    fn try_mount(
        &self,
        mount: &Mount,
        owners: Option<&Owners>,
        parent: Option<BorrowedFd<'_>>,
    ) -> Result<()> {
        let target = |is_directory| self.target(&mount.target, is_directory, mount.missing_target);
        let tree = match &mount.source {
            // Nothing is cloned in vain.
            MountSource::Own(path) if mount.missing_target == Missing::Skip => {
                let target = target(false)?;
                let tree = clone_tree(open(CWD, path, ResolveFlags::empty())?)?;
                return bind(tree, mount.read_only, |_| Ok(target));
            }
            MountSource::Own(path) => clone_tree(open(CWD, path, ResolveFlags::empty())?)?,
            MountSource::Host(path) => {
                clone_tree(self.as_user(|| open(CWD, path, ResolveFlags::NO_MAGICLINKS))?)?
            }
            MountSource::Beneath { base, path } => {
                let base = open(CWD, base, ResolveFlags::empty())?;
                clone_tree(open(
                    base.as_fd(),
                    path,
                    ResolveFlags::BENEATH | ResolveFlags::NO_SYMLINKS,
                )?)?
            }
            MountSource::OfParent(path) => clone_tree_of(parent.ok_or(Errno::SRCH)?, path)?,
            MountSource::Target => {
                let target = target(false)?;
                return bind(clone_tree(&target)?, mount.read_only, |_| Ok(target));
            }
            MountSource::FileSystem { kind, flags, options } => {
                let mut flags = MountFlags::from_bits_retain(*flags);
                flags.set(MountFlags::RDONLY, mount.read_only);
                return mount_new(target(true)?, kind, flags, options);
            }
            MountSource::TmpfsLikeTarget { flags, options } => {
                let hidden = self.resolve(&mount.target, OFlags::DIRECTORY).and_then(fs::fstat);
                let flags = MountFlags::from_bits_retain(*flags);
                mount_new(target(true)?, c"tmpfs", flags, options)?;
                let Ok(hidden) = hidden else { return Ok(()) };
                let mode = Mode::from_raw_mode(hidden.st_mode);
                return fs::chmodat(target(true)?, c".", mode, AtFlags::empty());
            }
            MountSource::Mask => {
                let target = target(false)?;
                if is_directory(&target)? {
                    return mount_new(target, c"tmpfs", MountFlags::RDONLY, c"");
                }
                let tree = clone_tree(open(CWD, c"/dev/null", ResolveFlags::empty())?)?;
                return bind(tree, mount.read_only, |_| Ok(target));
            }
        };
        if let Some(owners) = owners {
            owners.adapt(&tree, mount.read_only);
        }
        bind(tree, mount.read_only, |tree| target(is_directory(tree)?))
    }

    /// A file is mounted over a link and not where that points: `/etc/resolv.conf` often dangles.
    pub(super) fn target(
        &self,
        path: &CStr,
        is_directory: bool,
        missing: Missing,
    ) -> Result<OwnedFd> {
        let flags = if is_directory { OFlags::DIRECTORY } else { OFlags::NOFOLLOW };
        match self.resolve(path, flags) {
            Err(Errno::NOENT) if missing == Missing::Create => self.create(path, is_directory)?,
            found => return found,
        }
        self.resolve(path, flags)
    }

    /// Where a link of the image leads nowhere, its target is created, as `/var/mnt` for `/mnt` in ostree's images.
    fn create(&self, path: &CStr, is_directory: bool) -> Result<()> {
        let mut current = PathBuffer::default();
        current.splice(0..0, path.to_bytes())?;
        for _ in 0..LINKS_MAX {
            let Some((parent, name)) = self.create_up_to_link(current.bytes(), is_directory)?
            else {
                return Ok(());
            };
            current.follow_link(&parent, name)?;
        }
        Err(Errno::LOOP)
    }

    /// Returns the directory of a dangling link of the image, and where `path` has its name.
    fn create_up_to_link(
        &self,
        path: &[u8],
        is_directory: bool,
    ) -> Result<Option<(OwnedFd, Range<usize>)>> {
        let mut buffer = [0_u8; libc::PATH_MAX as usize];
        let mut parent = self.resolve(c"/", OFlags::DIRECTORY)?;
        let mut end = 0;
        for name in path.split(|byte| *byte == b'/') {
            end += name.len() + 1;
            if name.is_empty() {
                continue;
            }
            let place = end - 1 - name.len()..end - 1;
            let name = terminate(&mut buffer, name)?;
            let create = || match is_directory || end < path.len() {
                true => fs::mkdirat(&parent, name, DIRECTORY_MODE),
                false => fs::mknodat(&parent, name, FileType::RegularFile, Mode::from(0o644), 0),
            };
            let is_in_image = self.is_image && mount_id(&parent)? == mount_id(&self.directory)?;
            match if is_in_image { create() } else { self.as_user(create) } {
                Err(Errno::EXIST) => {}
                created => created?,
            }
            let walked = path.get(..end - 1).unwrap_or(path);
            parent = match self.resolve(terminate(&mut buffer, walked)?, OFlags::empty()) {
                // The kernel's file systems stay where programs and masks expect them.
                Err(Errno::NOENT)
                    if is_in_image && !matches!(walked, b"/proc" | b"/sys" | b"/dev") =>
                {
                    return Ok(Some((parent, place)));
                }
                next => next?,
            };
        }
        Ok(None)
    }

    fn resolve(&self, path: &CStr, flags: OFlags) -> Result<OwnedFd> {
        let (flags, rules) = (
            flags | OFlags::PATH | OFlags::CLOEXEC,
            ResolveFlags::IN_ROOT | ResolveFlags::NO_MAGICLINKS,
        );
        loop {
            match fs::openat2(&self.directory, path, flags, Mode::empty(), rules) {
                // A rename or mount anywhere on the host happened while `..` was resolved.
                Err(Errno::AGAIN) => {}
                opened => return opened,
            }
        }
    }

    fn as_user<T>(&self, act: impl FnOnce() -> Result<T>) -> Result<T> {
        let Some(uid) = self.user else { return act() };
        let before = nix::unistd::setfsuid(uid.into());
        let result = if self.keeps_rights { regain_capabilities() } else { Ok(()) };
        let result = result.and_then(|()| act());
        nix::unistd::setfsuid(before);
        result
    }

    pub(super) fn populate_dev(&self) -> Result<()> {
        let dev = self.resolve(c"/dev", OFlags::DIRECTORY)?;
        let umask = rustix::process::umask(Mode::empty());
        for (path, name, major, minor) in DEVICES {
            match fs::mknodat(
                &dev,
                name,
                FileType::CharacterDevice,
                Mode::from(0o666),
                fs::makedev(major, minor),
            ) {
                // In a user namespace.
                Err(Errno::PERM) => attach(
                    &clone_tree(open(CWD, path, ResolveFlags::empty())?)?,
                    self.target(path, false, Missing::Create)?,
                )?,
                created => created?,
            }
        }
        rustix::process::umask(umask);
        [c"pts", c"shm"].iter().try_for_each(|name| fs::mkdirat(&dev, *name, DIRECTORY_MODE))?;
        LINKS.iter().try_for_each(|(name, target)| fs::symlinkat(*target, &dev, *name))
    }

    pub(super) fn pivot(&self, read_only: bool) -> Result<()> {
        // If a link led a mount onto the root, the unmount below would leave the host's files in reach.
        if mount_id(&self.resolve(c"..", OFlags::empty())?)? != mount_id(&self.directory)? {
            return Err(Errno::LOOP);
        }
        if read_only {
            make_read_only(&self.directory, 0)?;
        }
        fchdir(&self.directory)?;
        pivot_root(c".", c".")?;
        mount::unmount(c".", UnmountFlags::DETACH)?;
        chdir(c"/")
    }
}

/// A read-only mount of `path` that is attached nowhere.
pub(crate) fn read_only_view(path: &CStr) -> Result<OwnedFd> {
    let tree = clone_tree(open(CWD, path, ResolveFlags::empty())?)?;
    make_read_only(&tree, 0).map(|()| tree)
}

pub(super) fn open(directory: BorrowedFd<'_>, path: &CStr, rules: ResolveFlags) -> Result<OwnedFd> {
    fs::openat2(directory, path, OFlags::PATH | OFlags::CLOEXEC, Mode::empty(), rules)
}

/// A change of the user for files drops those that concern files.
fn regain_capabilities() -> Result<()> {
    let sets = thread::capabilities(None)?;
    thread::set_capabilities(None, thread::CapabilitySets { effective: sets.permitted, ..sets })
}

fn mount_new(target: OwnedFd, kind: &CStr, flags: MountFlags, options: &CStr) -> Result<()> {
    fchdir(target)?;
    mount::mount(kind, c".", kind, flags, options)
}

pub(super) fn clone_tree(source: impl AsFd) -> Result<OwnedFd> {
    let flags = OpenTreeFlags::OPEN_TREE_CLONE
        | OpenTreeFlags::OPEN_TREE_CLOEXEC
        | OpenTreeFlags::AT_RECURSIVE
        | OpenTreeFlags::AT_EMPTY_PATH;
    mount::open_tree(source, c"", flags)
}

/// A mount can be cloned only from inside its namespace.
fn clone_tree_of(process: BorrowedFd<'_>, path: &CStr) -> Result<OwnedFd> {
    let own = fs::open(c"/proc/self/ns/mnt", OFlags::CLOEXEC, Mode::empty())?;
    move_into_thread_name_spaces(process, ThreadNameSpaceType::MOUNT)?;
    let tree = open(CWD, path, ResolveFlags::NO_SYMLINKS).and_then(clone_tree);
    move_into_link_name_space(own.as_fd(), None).and(tree)
}

fn bind(
    tree: OwnedFd,
    read_only: bool,
    target: impl FnOnce(&OwnedFd) -> Result<OwnedFd>,
) -> Result<()> {
    if read_only {
        make_read_only(&tree, libc::AT_RECURSIVE)?;
    }
    attach(&tree, target(&tree)?)
}

fn attach(tree: &OwnedFd, target: OwnedFd) -> Result<()> {
    let flags = MoveMountFlags::MOVE_MOUNT_F_EMPTY_PATH | MoveMountFlags::MOVE_MOUNT_T_EMPTY_PATH;
    mount::move_mount(tree, c"", target, c"", flags)
}

fn make_read_only(tree: &OwnedFd, flags: i32) -> Result<()> {
    set_attributes(tree, flags, [libc::MOUNT_ATTR_RDONLY, 0, 0, 0])
}

/// `attributes` is a `struct mount_attr`.
#[expect(unsafe_code, reason = "mount_setattr(2) has no safe wrapper among our dependencies")]
pub(super) fn set_attributes(tree: &OwnedFd, flags: i32, attributes: [u64; 4]) -> Result<()> {
    // SAFETY: the kernel reads the string, and the array within the given size.
    let result = unsafe {
        libc::syscall(
            libc::SYS_mount_setattr,
            tree.as_raw_fd(),
            c"".as_ptr(),
            libc::AT_EMPTY_PATH | flags,
            attributes.as_ptr(),
            size_of_val(&attributes),
        )
    };
    check(result).map(drop)
}

fn is_directory(file: &OwnedFd) -> Result<bool> {
    Ok(FileType::from_raw_mode(fs::fstat(file)?.st_mode).is_dir())
}

fn mount_id(file: &OwnedFd) -> Result<u64> {
    Ok(fs::statx(file, c"", AtFlags::EMPTY_PATH, StatxFlags::MNT_ID)?.stx_mnt_id)
}
