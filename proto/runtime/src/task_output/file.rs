//! Writes a stream's file and its times.
//!
//! The task can replace both, so links aren't followed and only regular files are written.

use std::fs::File;
use std::io::{self, Read as _, Seek as _, SeekFrom, Write as _};
use std::os::unix::fs::{MetadataExt as _, fchown};
use std::path::Path;
use std::time::Duration;

use meros_proto::time::Timestamp;
use rustix::fs::{CWD, Mode, OFlags, ResolveFlags};
use rustix::io::Errno;

use super::times::{self, MARK_BYTES, Times, times_file};

/// Output that follows a mark within this time gets no mark of its own.
const RESOLUTION: Duration = Duration::from_millis(10);
/// A rotation keeps the times of less than a block, so it reads only the newest marks.
const SHIFTED_BYTES_MAX: u64 = 1 << 20;

/// Appends to one stream of a task. Its files are open only meanwhile: an agent may have thousands.
#[derive(Debug)]
pub struct OutputFile {
    stream: &'static str,
    /// The last mark.
    marked: Option<(u64, Timestamp)>,
    /// The bytes that a full disk has refused since the last write.
    dropped: u64,
}

impl OutputFile {
    /// `stream` is one of [`STREAMS`](super::STREAMS).
    pub fn new(stream: &'static str) -> Self {
        Self { stream, marked: None, dropped: 0 }
    }

    /// Opens the stream's file to read and append. A new one belongs to the sandbox's owner.
    ///
    /// # Errors
    /// Those of the operating system, or that the task has put something else in its place.
    pub fn open(&self, sandbox: &File) -> io::Result<File> {
        open(sandbox, self.stream).map(|(file, _)| file)
    }

    /// Appends `bytes`, which arrived at `time`. A line says how much a full disk has refused before them.
    ///
    /// # Errors
    /// As [`OutputFile::open`]. A part may have been written.
    pub fn append(&mut self, sandbox: &File, bytes: &[u8], time: Timestamp) -> io::Result<()> {
        let mut rest = bytes;
        let written = if bytes.is_empty() { Ok(()) } else { self.write(sandbox, &mut rest, time) };
        let is_full = |it| [io::ErrorKind::StorageFull, io::ErrorKind::QuotaExceeded].contains(&it);
        if written.as_ref().is_err_and(|error| is_full(error.kind())) {
            self.dropped += rest.len() as u64;
        }
        written
    }

    /// Notes that the task's other stream was written. The next bytes get a time of their own, by which readers put
    /// both streams in order.
    pub fn interrupt(&mut self) {
        self.marked = None;
    }

    /// Leaves in `rest` what wasn't written.
    fn write(&mut self, sandbox: &File, rest: &mut &[u8], time: Timestamp) -> io::Result<()> {
        let (mut file, length) = open(sandbox, self.stream)?;
        let is_marked = self.marked.is_some_and(|(offset, marked)| {
            offset < length && marked <= time && time - RESOLUTION < marked
        });
        // First, so that a reader has the time of all that it reads. Output without a time is
        // better than none.
        if !is_marked && self.mark(sandbox, length, time).is_ok() {
            self.marked = Some((length, time));
        }
        if self.dropped > 0 {
            let note = format!(
                "\n[meros: the disk was full, and {} bytes are missing here]\n",
                self.dropped
            );
            file.write_all(note.as_bytes()).inspect_err(|_| drop(file.set_len(length)))?;
            self.dropped = 0;
        }
        while !rest.is_empty() {
            match file.write(rest) {
                Ok(0) => return Err(io::ErrorKind::WriteZero.into()),
                Ok(count) => *rest = &rest[count..],
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    fn mark(&self, sandbox: &File, offset: u64, time: Timestamp) -> io::Result<()> {
        let (mut file, length) = open(sandbox, &times_file(self.stream))?;
        if length % MARK_BYTES != 0 {
            file.set_len(length / MARK_BYTES * MARK_BYTES)?;
        }
        file.write_all(&times::encode(offset, time))
    }
}

/// Opens a sandbox by a path without links: that of a nested container leads through its parent's files.
///
/// # Errors
/// Those of the operating system.
pub fn open_sandbox(path: &Path) -> io::Result<File> {
    let flags = OFlags::PATH | OFlags::DIRECTORY | OFlags::CLOEXEC;
    Ok(rustix::fs::openat2(CWD, path, flags, Mode::empty(), ResolveFlags::NO_SYMLINKS)?.into())
}

/// Adjusts the times of a stream whose file has lost its first `removed` bytes to `STREAM.1`, which gets a copy.
///
/// # Errors
/// As [`OutputFile::open`].
pub fn shift_times(sandbox: &File, stream: &str, removed: u64) -> io::Result<()> {
    let (mut file, length) = open(sandbox, &times_file(stream))?;
    let (mut copy, _) = open(sandbox, &times_file(&format!("{stream}.1")))?;
    copy.set_len(0)?;
    io::copy(&mut (&file).take(length), &mut copy)?;
    let start = length.saturating_sub(SHIFTED_BYTES_MAX) / MARK_BYTES * MARK_BYTES;
    let (mut bytes, mut times) = (Vec::new(), Times::default());
    file.seek(SeekFrom::Start(start))?;
    (&file).take(2 * SHIFTED_BYTES_MAX).read_to_end(&mut bytes)?;
    times.extend(&bytes);
    file.set_len(0)?;
    file.write_all(&times.encode_without(removed))
}

/// Returns the file and its length.
pub(super) fn open(sandbox: &File, name: &str) -> io::Result<(File, u64)> {
    let flags = OFlags::RDWR
        | OFlags::APPEND
        | OFlags::NOFOLLOW
        | OFlags::NONBLOCK
        | OFlags::NOCTTY
        | OFlags::CLOEXEC;
    let open = |flags| rustix::fs::openat(sandbox, name, flags, Mode::from(0o644)).map(File::from);
    let file = match open(flags) {
        Err(Errno::NOENT) => match open(flags | OFlags::CREATE | OFlags::EXCL) {
            Ok(file) => {
                // Without root, everything belongs to the agent's user.
                let owner = sandbox.metadata()?;
                let _ = fchown(&file, Some(owner.uid()), Some(owner.gid()));
                return Ok((file, 0));
            }
            Err(Errno::EXIST) => open(flags)?,
            Err(error) => return Err(error.into()),
        },
        opened => opened?,
    };
    let found = file.metadata()?;
    // A hard link could be another user's file.
    match found.is_file() && (found.nlink() == 1 || found.uid() == sandbox.metadata()?.uid()) {
        true => Ok((file, found.len())),
        false => Err(io::Error::other(format!("{name} is not a file of the task"))),
    }
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::os::unix::fs::symlink;

    use super::*;

    #[test]
    fn output_is_appended_with_its_times() {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let sandbox = File::open(dir.path()).expect("it exists");
        fs::write(dir.path().join("stderr"), "fetched\n").expect("writable");
        let mut file = OutputFile::new("stderr");
        for (text, millis) in [("a\n", 1_000), ("b\n", 1_005), ("", 2_000), ("c\n", 3_000)] {
            file.append(&sandbox, text.as_bytes(), Timestamp::from_millis(millis)).expect("room");
        }
        let read = |name: &str| fs::read(dir.path().join(name)).expect("it exists");
        let first_since = |millis| {
            let mut times = Times::default();
            assert_eq!(times.extend(&read(&times_file("stderr"))), 32);
            times.first_since(Timestamp::from_millis(millis))
        };
        assert_eq!(read("stderr"), b"fetched\na\nb\nc\n");
        assert_eq!(first_since(1_001), Some(12));
        shift_times(&sandbox, "stderr", 10).expect("writable");
        assert_eq!(first_since(1_001), Some(2));
    }

    #[test]
    fn no_link_is_followed() {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let at = |name: &str| dir.path().canonicalize().expect("it exists").join(name);
        fs::write(at("secret"), "x").expect("writable");
        for (link, target) in [("stdout", "secret"), (".stderr.times-v1", "secret"), ("up", ".")] {
            symlink(target, at(link)).expect("writable");
        }
        open_sandbox(&at("up")).expect_err("it is a link");
        let sandbox = open_sandbox(&at("")).expect("it exists");
        let append = |stream| OutputFile::new(stream).append(&sandbox, b"a", Timestamp::default());
        append("stdout").expect_err("it is a link");
        append("stderr").expect("it does without its time");
        assert_eq!(["secret", "stderr"].map(|it| fs::read(at(it)).expect(it)), [b"x", b"a"]);
    }
}
