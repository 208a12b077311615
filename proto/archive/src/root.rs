//! Where paths are resolved.

use std::fmt::Display;
use std::io;
use std::os::fd::{AsFd, AsRawFd, OwnedFd};
use std::path::Path;

use rustix::fs::{self, FileType, Mode, OFlags, ResolveFlags};
use rustix::io::Errno;

/// procfs, sysfs, cgroup, cgroup2, debugfs, tracefs, securityfs and bpf. They check the process, not only its user.
const KERNEL_FILE_SYSTEMS: [u32; 8] = [
    0x9fa0,
    0x6265_6572,
    0x0027_e0eb,
    0x6367_7270,
    0x6462_6720,
    0x7472_6163,
    0x7363_6673,
    0xcafe_4a11,
];
/// The kernel gives up on `..` while any process renames or mounts something.
const ATTEMPTS_MAX: usize = 64;

/// The file system in which paths are resolved.
#[derive(Debug)]
pub enum Root {
    /// That of this process, with its working directory.
    Own,
    /// This directory is `/`, also for `..` and for links.
    Directory(OwnedFd),
}

impl Root {
    /// Returns a descriptor that only refers to the file.
    pub(crate) fn find(&self, path: &Path, flags: OFlags) -> Result<OwnedFd, Errno> {
        let flags = flags | OFlags::PATH | OFlags::CLOEXEC;
        let Self::Directory(root) = self else { return fs::open(path, flags, Mode::empty()) };
        let confined = ResolveFlags::IN_ROOT | ResolveFlags::NO_MAGICLINKS;
        let attempts =
            (0..ATTEMPTS_MAX).map(|_| fs::openat2(root, path, flags, Mode::empty(), confined));
        attempts
            .into_iter()
            .find(|it| !matches!(it, Err(Errno::AGAIN)))
            .unwrap_or(Err(Errno::AGAIN))
    }
}

/// The same for an entry of a folder. A link is not followed.
pub(crate) fn find_in(folder: impl AsFd, name: &[u8]) -> Result<OwnedFd, Errno> {
    fs::openat(folder, name, OFlags::PATH | OFlags::NOFOLLOW | OFlags::CLOEXEC, Mode::empty())
}

pub(crate) fn type_of(file: impl AsFd) -> Result<FileType, Errno> {
    fs::fstat(file).map(|stat| FileType::from_raw_mode(stat.st_mode))
}

/// A path that leads to this very file, whatever has become of its name.
pub(crate) fn path_of(file: impl AsFd) -> String {
    format!("/proc/self/fd/{}", file.as_fd().as_raw_fd())
}

pub(crate) fn is_of_kernel(file: impl AsFd) -> Result<bool, Errno> {
    fs::fstatfs(file).map(|it| KERNEL_FILE_SYSTEMS.contains(&(it.f_type as u32)))
}

pub(crate) fn refuse_kernel(file: impl AsFd) -> io::Result<()> {
    match is_of_kernel(file)? {
        true => Err(io::Error::other("the kernel's files, as in /proc and /sys, can't be copied")),
        false => Ok(()),
    }
}

/// Puts the file's name before an error, and drops the error's number.
pub(crate) fn about(name: impl Display, error: impl Into<io::Error>) -> io::Error {
    let error = error.into();
    let text = error.to_string();
    io::Error::new(
        error.kind(),
        format!("{name}: {}", text.split(" (os error").next().unwrap_or("")),
    )
}
