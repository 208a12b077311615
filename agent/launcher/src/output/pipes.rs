//! The folder with the named pipes of all tasks.
//!
//! A task has `NAME.1` and `NAME.2`, and the link `NAME.to` to its sandbox. The folder is private.
//! The pipes are not, since a process that has become another user opens them as `/dev/stdout`.

use std::fs;
use std::io;
use std::os::fd::OwnedFd;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};

use meros_runtime::private;
use rustix::fs::{CWD, Mode, OFlags};

const FOLDER: &str = "output-v1";
const STREAMS: [&str; 2] = [".1", ".2"];
const SANDBOX: &str = ".to";
/// The id of a nested container may be too long for a file's name.
const NAME_MAX: usize = 200;

#[derive(Debug, Clone)]
pub struct Pipes(PathBuf);

/// The ends of standard output and standard error.
pub(super) type Ends = [OwnedFd; 2];

impl Pipes {
    pub fn in_dir(work_dir: &Path) -> Self {
        Self(work_dir.join(FOLDER))
    }

    /// Whether a container's output isn't copied to its end yet.
    pub fn has(&self, container: &str) -> bool {
        self.path(&name_of(container), SANDBOX).is_symlink()
    }

    /// Opens all pipes. What is in a pipe is lost when the last process closes it.
    pub fn hold(&self) -> Vec<OwnedFd> {
        self.names().iter().flat_map(|name| self.open(name)).flat_map(|(_, ends)| ends).collect()
    }

    /// Returns the launcher's ends and the task's.
    pub(super) fn create(&self, name: &str, sandbox: &Path) -> io::Result<(Ends, Ends)> {
        let create = || {
            symlink(sandbox, self.path(name, SANDBOX))?;
            for stream in STREAMS {
                rustix::fs::mkfifoat(CWD, self.path(name, stream), Mode::from(0o600))?;
            }
            let (ours, theirs) = (self.readers(name)?, self.ends(name, OFlags::RDWR)?);
            theirs.iter().try_for_each(|end| rustix::fs::fchmod(end, Mode::from(0o666)))?;
            Ok((ours, theirs))
        };
        // The folder is missing, or an earlier container had the name.
        let again = |_: io::Error| {
            self.remove(name);
            private::make_folder(&self.0).and_then(|()| create())
        };
        create().or_else(again).inspect_err(|_| self.remove(name))
    }

    /// The names of all tasks that have pipes.
    pub(super) fn names(&self) -> Vec<String> {
        let entries = fs::read_dir(&self.0).into_iter().flatten().flatten();
        let name = |entry: fs::DirEntry| {
            Some(entry.file_name().to_str()?.strip_suffix(SANDBOX)?.to_owned())
        };
        entries.filter_map(name).collect()
    }

    /// Returns a task's sandbox and the launcher's ends.
    pub(super) fn open(&self, name: &str) -> io::Result<(PathBuf, Ends)> {
        Ok((fs::read_link(self.path(name, SANDBOX))?, self.readers(name)?))
    }

    /// The link goes last, so that the next launcher finds what a crash leaves.
    pub(super) fn remove(&self, name: &str) {
        for suffix in STREAMS.into_iter().chain([SANDBOX]) {
            let _ = fs::remove_file(self.path(name, suffix));
        }
    }

    fn readers(&self, name: &str) -> io::Result<Ends> {
        self.ends(name, OFlags::RDONLY | OFlags::NONBLOCK)
    }

    fn ends(&self, name: &str, flags: OFlags) -> io::Result<Ends> {
        let open = |stream| {
            rustix::fs::open(self.path(name, stream), flags | OFlags::CLOEXEC, Mode::empty())
        };
        let [stdout, stderr] = STREAMS.map(open);
        Ok([stdout?, stderr?])
    }

    fn path(&self, name: &str, suffix: &str) -> PathBuf {
        self.0.join(format!("{name}{suffix}"))
    }
}

/// The name of a container's pipes.
pub(super) fn name_of(container: &str) -> String {
    if container.len() <= NAME_MAX {
        return container.to_owned();
    }
    let end = &container[container.ceil_char_boundary(container.len() - NAME_MAX)..];
    format!("{:08x}{end}", crc32c::crc32c(container.as_bytes()))
}
