//! Making things in directories that belong to tasks, with the agent's rights.
//!
//! A task can put a link in the place of any directory of its sandbox, at any time. Were it followed, the
//! agent would make or give away directories anywhere on the host. So each step goes from an open directory
//! to the next, and a link is followed only if the agent or root made it.

use std::ffi::{OsStr, OsString};
use std::io;
use std::os::fd::OwnedFd;
use std::os::unix::ffi::OsStringExt;
use std::path::{Component, Path, PathBuf};

use rustix::fs::{AtFlags, CWD, FileType, Gid, Mode, OFlags, Uid};
use rustix::io::Errno;

/// As many links as the kernel follows.
const LINKS_MAX: u32 = 40;

/// An open directory.
#[derive(Debug)]
pub struct Directory(OwnedFd);

impl Directory {
    /// The directory at an absolute path.
    ///
    /// # Errors
    /// What the system said, or that a link leads there which the agent didn't make.
    pub fn open(path: &Path) -> io::Result<Self> {
        Self::root()?.walk(path, &mut LINKS_MAX.clone(), None)
    }

    /// The directory at `path` below this one. What isn't there of it is made, and given to `owner` (uid,
    /// gid).
    ///
    /// # Errors
    /// See [`Directory::open`].
    pub fn make(self, path: &Path, owner: Option<(u32, u32)>) -> io::Result<Self> {
        self.walk(path, &mut LINKS_MAX.clone(), Some(owner))
    }

    /// The same without following any link: a confined container can make links that belong to root.
    pub fn make_beneath(self, path: &Path, owner: Option<(u32, u32)>) -> io::Result<Self> {
        self.walk(path, &mut 0, Some(owner)).map_err(|error| match Errno::from_io_error(&error) {
            Some(Errno::LOOP) => io::Error::other("a task's link is in the way"),
            _ => error,
        })
    }

    /// Makes a link to `target`. One that is there already is as good.
    ///
    /// # Errors
    /// What the system said, or that something else is there.
    pub fn link(&self, name: &OsStr, target: &Path) -> io::Result<()> {
        match rustix::fs::symlinkat(target, &self.0, name) {
            Err(Errno::EXIST) if self.target_of(name).is_ok_and(|there| there == target) => Ok(()),
            done => Ok(done?),
        }
    }

    /// Removes the link to `target`. What else is there stays.
    ///
    /// # Errors
    /// What the system said.
    pub fn unlink(&self, name: &OsStr, target: &Path) -> io::Result<()> {
        match self.target_of(name) {
            Ok(there) if there == target => {
                Ok(rustix::fs::unlinkat(&self.0, name, AtFlags::empty())?)
            }
            _ => Ok(()),
        }
    }

    pub fn give(&self, owner: Option<(u32, u32)>) -> io::Result<()> {
        let Some((uid, gid)) = owner else { return Ok(()) };
        Ok(rustix::fs::chownat(
            &self.0,
            "",
            Some(Uid::from_raw(uid)),
            Some(Gid::from_raw(gid)),
            AtFlags::EMPTY_PATH,
        )?)
    }

    pub fn remove(&self, name: &OsStr) -> io::Result<()> {
        meros_images::tree::remove(&self.path().join(name))
    }

    fn path(&self) -> PathBuf {
        format!("/proc/self/fd/{}", std::os::fd::AsRawFd::as_raw_fd(&self.0)).into()
    }

    fn target_of(&self, name: &OsStr) -> io::Result<PathBuf> {
        let target = rustix::fs::readlinkat(&self.0, name, Vec::new())?;
        Ok(OsString::from_vec(target.into_bytes()).into())
    }

    fn root() -> io::Result<Self> {
        Ok(Self(rustix::fs::openat(CWD, "/", OFlags::PATH | OFlags::CLOEXEC, Mode::empty())?))
    }

    /// Goes along `path`. `make`: whose the directories are to be that are made on the way.
    fn walk(
        self,
        path: &Path,
        links: &mut u32,
        make: Option<Option<(u32, u32)>>,
    ) -> io::Result<Self> {
        let mut at = self;
        for part in path.components() {
            at = match part {
                Component::RootDir => Self::root()?,
                Component::CurDir | Component::Prefix(_) => at,
                Component::ParentDir => at.step(OsStr::new(".."), links, None)?,
                Component::Normal(name) => at.step(name, links, make)?,
            };
        }
        Ok(at)
    }

    fn step(
        self,
        name: &OsStr,
        links: &mut u32,
        make: Option<Option<(u32, u32)>>,
    ) -> io::Result<Self> {
        let is_new = match make.map(|_| rustix::fs::mkdirat(&self.0, name, Mode::from(0o755))) {
            None | Some(Err(Errno::EXIST)) => false,
            Some(made) => made.map(|()| true)?,
        };
        let flags = OFlags::PATH | OFlags::NOFOLLOW | OFlags::CLOEXEC;
        let found = rustix::fs::openat(&self.0, name, flags, Mode::empty())?;
        let about = rustix::fs::fstat(&found)?;
        match FileType::from_raw_mode(about.st_mode) {
            FileType::Directory => {
                let found = Self(found);
                if is_new && about.st_mode & 0o755 != 0o755 {
                    // The agent's umask must not keep a container's other users out.
                    rustix::fs::chmod(found.path(), Mode::from(0o755))?;
                }
                found.give(make.flatten().filter(|_| is_new)).map(|()| found)
            }
            FileType::Symlink if is_trusted(about.st_uid) => {
                *links = links.checked_sub(1).ok_or(Errno::LOOP)?;
                let target = rustix::fs::readlinkat(&found, "", Vec::new())?;
                let target = PathBuf::from(OsString::from_vec(target.into_bytes()));
                self.walk(&target, links, None)
            }
            FileType::Symlink => Err(io::Error::other("a task's link is in the way")),
            _ => Err(Errno::NOTDIR.into()),
        }
    }
}

/// Whether a link of this user is followed: the agent's own, or root's.
fn is_trusted(owner: u32) -> bool {
    owner == 0 || owner == rustix::process::geteuid().as_raw()
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs;
    use std::os::unix::fs::{MetadataExt, lchown, symlink};

    const NOBODY: (u32, u32) = (65_534, 65_534);

    #[test]
    fn what_is_made_in_a_sandbox_is_the_tasks() {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let is_root = rustix::process::geteuid().is_root();
        for _ in 0..2 {
            let top = Directory::open(dir.path()).expect("it is ours");
            let made = top.make(Path::new("a/b"), is_root.then_some(NOBODY)).expect("writable");
            made.link(OsStr::new("c"), Path::new("/x")).expect("writable");
            made.link(OsStr::new("c"), Path::new("/y")).expect_err("another is there");
            made.unlink(OsStr::new("c"), Path::new("/y")).expect("it stays");
        }
        let about = fs::metadata(dir.path().join("a/b")).expect("it was made");
        assert!(!is_root || about.uid() == NOBODY.0);
        assert_eq!(fs::read_link(dir.path().join("a/b/c")).expect("a link"), Path::new("/x"));
    }

    #[test]
    fn only_the_agents_own_links_are_followed() {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let at = |path: &str| dir.path().join(path);
        fs::create_dir(at("secret")).expect("writable");
        symlink("secret", at("ours")).expect("writable");
        symlink("loop", at("loop")).expect("writable");
        let make = |path: &str| Directory::open(dir.path())?.make(Path::new(path), None);
        make("ours/new").expect("the agent made the link");
        assert!(at("secret/new").is_dir());
        make("loop/new").expect_err("it leads nowhere");
        if rustix::process::geteuid().is_root() {
            symlink("secret", at("theirs")).expect("writable");
            lchown(at("theirs"), Some(NOBODY.0), Some(NOBODY.1)).expect("we are root");
            make("theirs/other").expect_err("a task made the link");
            Directory::open(&at("theirs")).expect_err("likewise");
            assert!(!at("secret/other").exists());
        }
    }
}
