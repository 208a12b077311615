//! Lists and reads the files of a directory, such as a sandbox, or a single file.
//!
//! The kernel confines every path to the directory (`openat2` with `RESOLVE_BENEATH`). So neither
//! `..` nor a symbolic link in a sandbox can lead out of it, even if a task replaces files
//! concurrently. All calls block on the disk.

use std::{
    fs::File,
    io,
    os::unix::fs::{FileExt, MetadataExt},
    path::PathBuf,
};

use rustix::fs::{Mode, OFlags};

use super::beneath::open_beneath;
use super::owner;

/// The most bytes that one read returns: 16 pages.
const READ_MAX: u64 = 16 * 4096;

/// A directory or file that can be read, under a virtual path.
#[derive(Debug)]
pub struct Files {
    name: String,
    root: Root,
}

#[derive(Debug)]
enum Root {
    Directory(PathBuf),
    /// Chosen by an operator, so it may be a symbolic link.
    File(PathBuf),
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Entry {
    pub path: String,
    /// `st_mode` of `stat(2)`: type and permissions.
    pub mode: u32,
    pub nlink: u64,
    /// The owner's name, or number if it has none.
    pub uid: String,
    /// The group's name, or number if it has none.
    pub gid: String,
    /// In bytes.
    pub size: u64,
    /// Modification time in seconds since the Unix epoch.
    pub mtime: i64,
}

/// A part of a file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Chunk {
    /// May not be valid UTF-8, or end within a character.
    pub data: Vec<u8>,
    /// The position of `data` in the file. The file's size if no offset was requested.
    pub offset: u64,
}

/// A whole file.
#[derive(Debug)]
pub struct Download {
    /// At its start.
    pub file: File,
    /// Without directories.
    pub name: String,
    /// When it was opened.
    pub size: u64,
}

#[derive(Debug, thiserror::Error)]
pub enum FilesError {
    /// It doesn't exist or is outside of the directory: 404.
    #[error("no such file: {0}")]
    NotFound(String),
    /// 400.
    #[error("cannot read from a directory")]
    ReadDirectory,
    /// 400.
    #[error("cannot download a directory")]
    DownloadDirectory,
    /// Neither a file nor a directory: 400.
    #[error("not a regular file: {0}")]
    Special(String),
    /// 400.
    #[error("negative offset provided: {0}")]
    NegativeOffset(i64),
    /// 400.
    #[error("negative length provided: {0}")]
    NegativeLength(i64),
    /// 500.
    #[error("{operation} {path}")]
    Io {
        /// The failed action.
        operation: &'static str,
        /// The virtual path.
        path: String,
        source: io::Error,
    },
}

impl Files {
    /// Serves `directory` under the virtual path `name`.
    pub fn of(name: &str, directory: PathBuf) -> Self {
        Self { name: normal(name), root: Root::Directory(directory) }
    }

    /// Serves the file `path` under the virtual path `name`.
    pub fn of_file(name: &str, path: PathBuf) -> Self {
        Self { name: normal(name), root: Root::File(path) }
    }

    /// Lists a directory sorted by path. For a file, returns the file itself.
    ///
    /// # Errors
    /// See [`FilesError`].
    pub fn browse(&self, path: &str) -> Result<Vec<Entry>, FilesError> {
        let path = normal(path);
        let file = self.open(&path, OFlags::PATH)?;
        let metadata = file.metadata().map_err(|e| failed("stat", &path, e))?;
        if !metadata.is_dir() {
            return Ok(vec![entry(path, &metadata)]);
        }
        // Uses the resolved descriptor, so that the directory can't be replaced in between.
        let directory = self.open(&path, OFlags::RDONLY | OFlags::DIRECTORY)?;
        let mut entries = Vec::new();
        for found in rustix::fs::Dir::new(directory).map_err(|e| failed("list", &path, e.into()))? {
            let found = found.map_err(|e| failed("list", &path, e.into()))?;
            let name = found.file_name().to_string_lossy();
            if name == "." || name == ".." || crate::task_output::is_hidden_file(&name) {
                continue;
            }
            let child = format!("{path}/{name}");
            // Skips deleted files and links that lead outside, as Mesos does.
            if let Ok(file) = self.open(&child, OFlags::PATH)
                && let Ok(metadata) = file.metadata()
            {
                entries.push(entry(child, &metadata));
            }
        }
        entries.sort_by(|a, b| a.path.cmp(&b.path));
        Ok(entries)
    }

    /// Reads from `offset` on, at most `length` and at most [`READ_MAX`] bytes.
    ///
    /// Without an offset, or with -1, returns the file's size. Without a length, or with -1, reads
    /// as much as allowed.
    ///
    /// # Errors
    /// See [`FilesError`].
    pub fn read(
        &self,
        path: &str,
        offset: Option<i64>,
        length: Option<i64>,
    ) -> Result<Chunk, FilesError> {
        let offset = match offset {
            None | Some(-1) => None,
            Some(offset) => {
                Some(u64::try_from(offset).map_err(|_| FilesError::NegativeOffset(offset))?)
            }
        };
        let length = match length {
            None | Some(-1) => READ_MAX,
            Some(length) => {
                u64::try_from(length).map_err(|_| FilesError::NegativeLength(length))?.min(READ_MAX)
            }
        };
        let path = normal(path);
        let (file, size) = self.open_file(&path, || FilesError::ReadDirectory)?;
        let Some(offset) = offset else {
            return Ok(Chunk { data: Vec::new(), offset: size });
        };
        let wanted = length.min(size.saturating_sub(offset));
        let mut data = vec![0; usize::try_from(wanted).expect("at most READ_MAX")];
        let mut filled = 0;
        while filled < data.len() {
            match file.read_at(&mut data[filled..], offset + filled as u64) {
                // Truncated in the meantime.
                Ok(0) => break,
                Ok(read) => filled += read,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(failed("read", &path, error)),
            }
        }
        data.truncate(filled);
        Ok(Chunk { data, offset })
    }

    /// Opens a whole file.
    ///
    /// # Errors
    /// See [`FilesError`].
    pub fn download(&self, path: &str) -> Result<Download, FilesError> {
        let path = normal(path);
        let (file, size) = self.open_file(&path, || FilesError::DownloadDirectory)?;
        let name = path.rsplit('/').next().unwrap_or_default().to_owned();
        Ok(Download { file, name, size })
    }

    /// Opens a directory, only to refer to it.
    ///
    /// # Errors
    /// See [`FilesError`].
    pub fn directory(&self, path: &str) -> Result<File, FilesError> {
        self.open(&normal(path), OFlags::PATH | OFlags::DIRECTORY)
    }

    fn open_file(
        &self,
        path: &str,
        directory: impl FnOnce() -> FilesError,
    ) -> Result<(File, u64), FilesError> {
        // Check the type first, because opening a FIFO or device may block or have side effects.
        let found = self.open(path, OFlags::PATH)?;
        let metadata = found.metadata().map_err(|e| failed("stat", path, e))?;
        if metadata.is_dir() {
            return Err(directory());
        }
        if !metadata.is_file() {
            return Err(FilesError::Special(path.to_owned()));
        }
        let file = self.open(path, OFlags::RDONLY | OFlags::NONBLOCK)?;
        let metadata = file.metadata().map_err(|e| failed("stat", path, e))?;
        Ok((file, metadata.len()))
    }

    /// Opens a normalised path beneath the directory.
    fn open(&self, path: &str, flags: OFlags) -> Result<File, FilesError> {
        let below = path.strip_prefix(&self.name).ok_or_else(|| not_found(path))?;
        let below = match below.strip_prefix('/') {
            Some(below) => below,
            None if below.is_empty() => ".",
            None => return Err(not_found(path)),
        };
        let directory = match &self.root {
            Root::Directory(directory) => directory,
            Root::File(file) if below == "." => {
                let opened = rustix::fs::open(file, flags | OFlags::CLOEXEC, Mode::empty());
                return opened.map(File::from).map_err(|e| missing_or("open", path, e.into()));
            }
            Root::File(_) => return Err(not_found(path)),
        };
        open_beneath(directory, below, flags).map_err(|e| missing_or("open", path, e.into()))
    }
}

/// Formats a mode as `ls -l` does: `-rw-r--r--`, `drwxrwxrwt`.
pub(super) fn mode_text(mode: u32) -> String {
    let kind = match mode & 0o170_000 {
        0o040_000 => 'd',
        0o120_000 => 'l',
        0o020_000 => 'c',
        0o060_000 => 'b',
        0o010_000 => 'p',
        0o140_000 => 's',
        _ => '-',
    };
    let mut text = String::with_capacity(10);
    text.push(kind);
    for (shift, special, letter) in [(6, 0o4000, 's'), (3, 0o2000, 's'), (0, 0o1000, 't')] {
        let bits = mode >> shift;
        text.push(if bits & 4 != 0 { 'r' } else { '-' });
        text.push(if bits & 2 != 0 { 'w' } else { '-' });
        text.push(match (bits & 1 != 0, mode & special != 0) {
            (true, false) => 'x',
            (false, false) => '-',
            (true, true) => letter,
            (false, true) => letter.to_ascii_uppercase(),
        });
    }
    text
}

/// Normalises a path: removes duplicate and trailing slashes and `.`, and resolves `..` textually.
/// A relative path stays relative.
pub fn normal(path: &str) -> String {
    let mut parts: Vec<&str> = Vec::new();
    for part in path.split('/') {
        match part {
            "" | "." => {}
            ".." => drop(parts.pop()),
            part => parts.push(part),
        }
    }
    let root = if path.starts_with('/') { "/" } else { "" };
    format!("{root}{}", parts.join("/"))
}

fn entry(path: String, metadata: &std::fs::Metadata) -> Entry {
    Entry {
        path,
        mode: metadata.mode(),
        nlink: metadata.nlink(),
        uid: owner::user(metadata.uid()),
        gid: owner::group(metadata.gid()),
        size: metadata.size(),
        mtime: metadata.mtime(),
    }
}

fn not_found(path: &str) -> FilesError {
    FilesError::NotFound(path.to_owned())
}

fn failed(operation: &'static str, path: &str, source: io::Error) -> FilesError {
    FilesError::Io { operation, path: path.to_owned(), source }
}

/// Callers can't tell paths outside of the directory from missing files.
fn missing_or(operation: &'static str, path: &str, source: io::Error) -> FilesError {
    const OUTSIDE: i32 = rustix::io::Errno::XDEV.raw_os_error();
    const LOOP: i32 = rustix::io::Errno::LOOP.raw_os_error();
    const TOO_LONG: i32 = rustix::io::Errno::NAMETOOLONG.raw_os_error();
    // The path contains a NUL.
    const INVALID: i32 = rustix::io::Errno::INVAL.raw_os_error();
    match source.raw_os_error() {
        Some(OUTSIDE | LOOP | TOO_LONG | INVALID) => not_found(path),
        _ if matches!(source.kind(), io::ErrorKind::NotFound | io::ErrorKind::NotADirectory) => {
            not_found(path)
        }
        _ => failed(operation, path, source),
    }
}

#[cfg(test)]
mod tests {
    use std::{fs, os::unix::fs::symlink};

    use super::*;

    struct Fixture {
        _work: tempfile::TempDir,
        files: Files,
    }

    /// A sandbox at `/framework/f/executor/e/latest`, and a secret next to it.
    fn fixture() -> Fixture {
        let work = tempfile::tempdir().expect("a temporary directory");
        let sandbox = work.path().join("sandbox");
        fs::create_dir_all(sandbox.join("sub")).expect("writable");
        fs::write(sandbox.join("stdout"), "hello\n").expect("writable");
        fs::write(sandbox.join("sub/deep"), vec![7; 100_000]).expect("writable");
        fs::write(work.path().join("secret"), "s").expect("writable");
        symlink("../secret", sandbox.join("out")).expect("a link");
        symlink("/etc/passwd", sandbox.join("passwd")).expect("a link");
        symlink("sub/deep", sandbox.join("in")).expect("a link");
        Fixture { _work: work, files: Files::of(ROOT, sandbox) }
    }

    const ROOT: &str = "/framework/f/executor/e/latest";

    #[test]
    fn a_listing_contains_only_files_inside_the_directory() {
        let fixture = fixture();
        for path in [ROOT, &format!("{ROOT}/"), "//framework/f/./executor/e/latest"] {
            let entries = fixture.files.browse(path).expect("a directory");
            let names: Vec<_> = entries
                .iter()
                .map(|e| e.path.strip_prefix(ROOT).expect("below the root"))
                .collect();
            assert_eq!(names, ["/in", "/stdout", "/sub"], "{path}");
            assert_eq!(entries[1].size, 6);
            assert!(mode_text(entries[1].mode).starts_with("-rw"));
            assert!(mode_text(entries[2].mode).starts_with("drwx"));
        }
    }

    #[test]
    fn no_path_leads_out_of_its_root() {
        let fixture = fixture();
        for path in [
            "",
            "/",
            "/framework",
            "/etc/passwd",
            "..",
            "/framework/f/executor/e/latestx",
            &format!("{ROOT}/out"),
            &format!("{ROOT}/passwd"),
            &format!("{ROOT}/../secret"),
            &format!("{ROOT}/sub/../../secret"),
            &format!("{ROOT}/stdout/x"),
            &format!("{ROOT}/nope"),
            &format!("{ROOT}/a\0b"),
        ] {
            for result in [
                fixture.files.browse(path).err(),
                fixture.files.read(path, Some(0), None).err(),
                fixture.files.download(path).err(),
            ] {
                assert!(matches!(result, Some(FilesError::NotFound(_))), "{path:?}: {result:?}");
            }
        }
    }

    #[test]
    fn a_read_is_limited_by_the_file_the_length_and_16_pages() {
        let fixture = fixture();
        let read = |name: &str, offset, length| {
            let chunk =
                fixture.files.read(&format!("{ROOT}/{name}"), offset, length).expect("a file");
            (chunk.offset, chunk.data.len())
        };
        for (offset, length, expected) in [
            (None, None, (100_000, 0)),
            (Some(-1), Some(10), (100_000, 0)),
            (Some(0), None, (0, 65_536)),
            (Some(0), Some(-1), (0, 65_536)),
            (Some(0), Some(1_000_000), (0, 65_536)),
            (Some(65_536), None, (65_536, 34_464)),
            (Some(99_999), Some(10), (99_999, 1)),
            (Some(100_000), Some(10), (100_000, 0)),
            (Some(i64::MAX), None, (i64::MAX as u64, 0)),
            (Some(5), Some(0), (5, 0)),
        ] {
            assert_eq!(read("sub/deep", offset, length), expected, "{offset:?} {length:?}");
            assert_eq!(read("in", offset, length), expected, "through a link");
        }
        let hello = fixture.files.read(&format!("{ROOT}/stdout"), Some(1), Some(3));
        assert_eq!(hello.expect("a file").data, b"ell");
    }

    #[test]
    fn negative_offsets_and_directories_are_rejected() {
        let fixture = fixture();
        let stdout = format!("{ROOT}/stdout");
        assert!(matches!(
            fixture.files.read(&stdout, Some(-2), None),
            Err(FilesError::NegativeOffset(-2))
        ));
        assert!(matches!(
            fixture.files.read(&stdout, Some(0), Some(-5)),
            Err(FilesError::NegativeLength(-5))
        ));
        assert!(matches!(fixture.files.read(ROOT, Some(0), None), Err(FilesError::ReadDirectory)));
        assert!(matches!(fixture.files.download(ROOT), Err(FilesError::DownloadDirectory)));
    }

    #[test]
    fn a_single_file_exposes_nothing_else() {
        let work = tempfile::tempdir().expect("a temporary directory");
        let path = work.path().join("meros.log");
        let files = Files::of_file("/master/log", path.clone());
        assert!(matches!(files.browse("/master/log"), Err(FilesError::NotFound(_))), "not yet");
        fs::write(&path, "one\ntwo\n").expect("writable");
        let listed = files.browse("/master//log/").expect("it is there");
        assert_eq!((listed.len(), listed[0].path.as_str(), listed[0].size), (1, "/master/log", 8));
        assert_eq!(files.read("/master/log", Some(4), None).expect("a file").data, b"two\n");
        for path in ["/master", "/master/log/x", "/master/log/../meros.log", "/"] {
            assert!(matches!(files.browse(path), Err(FilesError::NotFound(_))), "{path}");
        }
    }

    #[test]
    fn a_download_is_the_open_file_and_its_name() {
        let fixture = fixture();
        let download = fixture.files.download(&format!("{ROOT}/sub/deep")).expect("a file");
        assert_eq!((download.name.as_str(), download.size), ("deep", 100_000));
    }

    #[test]
    fn modes_read_as_ls_prints_them() {
        for (mode, text) in [
            (0o100_644, "-rw-r--r--"),
            (0o040_755, "drwxr-xr-x"),
            (0o041_777, "drwxrwxrwt"),
            (0o104_755, "-rwsr-xr-x"),
            (0o102_644, "-rw-r-Sr--"),
            (0o120_777, "lrwxrwxrwx"),
        ] {
            assert_eq!(mode_text(mode), text);
        }
    }
}
