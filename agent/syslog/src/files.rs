//! Opens a sandbox and its files for reading. Blocks.
//!
//! A task can put anything in their place. What isn't a regular file of its own counts as absent. Errors are those
//! that may pass, such as a lack of descriptors.

use std::fs::{File, Metadata};
use std::io;
use std::os::fd::AsRawFd as _;
use std::os::unix::fs::{FileExt as _, MetadataExt as _};
use std::path::Path;

use meros_agent_base::sandbox::paths::nested_dir;
use meros_proto::ids::ContainerId;
use meros_runtime::task_output::open_sandbox;
use rustix::fs::{Mode, OFlags};
use rustix::io::Errno;

#[derive(Debug)]
pub(crate) struct Sandbox {
    pub(crate) folder: File,
}

/// A regular file, as it was when it was opened.
#[derive(Debug)]
pub(crate) struct TaskFile {
    file: File,
    pub(crate) metadata: Metadata,
}

impl Sandbox {
    /// `outer` is the outermost sandbox, above which only the operator can have put links.
    pub(crate) fn open(outer: &Path, container: &ContainerId) -> io::Result<Option<Self>> {
        let folder = outer.canonicalize().and_then(|it| open_sandbox(&nested_dir(&it, container)));
        Ok(unless_absent(folder)?.map(|folder| Self { folder }))
    }

    pub(crate) fn file(&self, name: &str) -> io::Result<Option<TaskFile>> {
        // By its path only, since opening a device or a pipe has effects.
        let flags = OFlags::PATH | OFlags::NOFOLLOW | OFlags::CLOEXEC;
        let found = rustix::fs::openat(&self.folder, name, flags, Mode::empty());
        let Some(found) = unless_absent(found.map(File::from).map_err(Into::into))? else {
            return Ok(None);
        };
        let metadata = found.metadata()?;
        // A hard link could be another user's file.
        let is_own = metadata.nlink() == 1 || metadata.uid() == self.folder.metadata()?.uid();
        if !metadata.is_file() || !is_own {
            return Ok(None);
        }
        // Otherwise a task's lease on the file would hold up the call.
        let flags = OFlags::RDONLY | OFlags::NONBLOCK | OFlags::CLOEXEC;
        let path = format!("/proc/self/fd/{}", found.as_raw_fd());
        let file = rustix::fs::open(path, flags, Mode::empty()).map(File::from);
        Ok(unless_absent(file.map_err(Into::into))?.map(|file| TaskFile { file, metadata }))
    }
}

impl TaskFile {
    pub(crate) fn length(&self) -> u64 {
        self.metadata.len()
    }

    /// Whether it was last written before this boot. A power failure may have cut off its end, or left zeros there.
    pub(crate) fn is_of_earlier_boot(&self) -> bool {
        let age = self.metadata.modified().ok().and_then(|it| it.elapsed().ok());
        age.is_some_and(|age| age.as_secs() > rustix::system::sysinfo().uptime.unsigned_abs())
    }

    /// Fails if the file has become shorter.
    pub(crate) fn read(&self, offset: u64, bytes_max: usize) -> io::Result<Vec<u8>> {
        let mut bytes =
            vec![0; self.length().saturating_sub(offset).min(bytes_max as u64) as usize];
        self.file.read_exact_at(&mut bytes, offset).map(|()| bytes)
    }
}

/// Whether an outermost sandbox was deleted, or never made.
pub(crate) fn is_missing(outer: &Path) -> bool {
    outer.try_exists().is_ok_and(|exists| !exists)
}

fn unless_absent(opened: io::Result<File>) -> io::Result<Option<File>> {
    match opened {
        Ok(file) => Ok(Some(file)),
        Err(error) => match Errno::from_io_error(&error) {
            Some(Errno::NOENT | Errno::NOTDIR | Errno::LOOP | Errno::ACCESS) => Ok(None),
            _ => Err(error),
        },
    }
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::os::unix::fs::{chown, symlink};

    use super::*;

    #[test]
    fn only_regular_files_of_the_sandbox_are_opened() {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let at = |name: &str| dir.path().join(name);
        let open = |path: &str, container| {
            Sandbox::open(&at(path), &ContainerId::parse(container).expect("an id"))
                .expect("no error")
        };
        fs::create_dir_all(at("outer/containers/real")).expect("writable");
        fs::write(at("secret"), "x").and(fs::write(at("outer/own"), "x")).expect("writable");
        for (link, target) in
            [("above", "outer"), ("outer/link", "secret"), ("outer/containers/link", "")]
        {
            symlink(at(target), at(link)).expect("writable");
        }
        rustix::fs::mkfifoat(rustix::fs::CWD, at("outer/pipe"), Mode::RWXU).expect("writable");
        assert!(open("outer", "c.real").is_some() && open("outer", "c.link").is_none());
        let sandbox = open("above", "c").expect("the operator's link is followed");
        let is_opened = |name| sandbox.file(name).expect("no error").is_some();
        let names = ["own", "link", "pipe", "containers", "missing"];
        assert_eq!(names.map(is_opened), [true, false, false, false, false]);
        if rustix::process::geteuid().is_root() {
            chown(at("outer"), Some(65_534), None).expect("we are root");
            fs::hard_link(at("secret"), at("outer/hard")).expect("writable");
            assert!(!is_opened("hard"));
        }
    }
}
