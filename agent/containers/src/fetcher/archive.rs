//! Unpacks archives as they are read. The name's ending says whether a file is one, so that a `.jar`
//! stays whole; its content says which kind. Paths that lead out of the sandbox are refused.
//!
//! What comes before the next file of an archive, or the list of a zip's files, is kept in memory by who reads
//! it, and may unpack to a thousand times its length: there is a limit to it.

use std::cell::Cell;
use std::fs::{self, File};
use std::io::{self, BufReader, Read, Seek, SeekFrom};
use std::os::unix::fs::FileExt;
use std::path::Path;

use bzip2::read::MultiBzDecoder;
use flate2::bufread::MultiGzDecoder;
use lzma_rust2::XzReader;
use tokio_util::sync::CancellationToken;

/// What xz may take for its dictionary: files of its highest level need 64 MiB.
const XZ_MEMORY_KIB: u32 = 256 << 10;
/// How long the headers before one file of a tar may be.
const HEADERS_MAX: u64 = 1 << 20;
/// How long the list of a zip's files may be.
const LIST_MAX: u64 = 64 << 20;
/// Directories of a tar that are to be closed to their owner once all is in them.
const CLOSED_MAX: usize = 10_000;

/// What kind of archive a name stands for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Archive {
    Tar(Packing),
    Zip,
    /// One file, which loses the ending.
    Gzip,
}

/// How a tar is packed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Packing {
    Plain,
    Gzip,
    Bzip2,
    Xz,
}

const ENDINGS: [(&str, Archive); 9] = [
    (".tar", Archive::Tar(Packing::Plain)),
    (".tar.gz", Archive::Tar(Packing::Gzip)),
    (".tgz", Archive::Tar(Packing::Gzip)),
    (".tar.bz2", Archive::Tar(Packing::Bzip2)),
    (".tbz2", Archive::Tar(Packing::Bzip2)),
    (".tar.xz", Archive::Tar(Packing::Xz)),
    (".txz", Archive::Tar(Packing::Xz)),
    (".zip", Archive::Zip),
    // After those that end in it too.
    (".gz", Archive::Gzip),
];

impl Archive {
    /// What a file of this name is; `None`: no archive that can be unpacked.
    pub(super) fn named(name: &Path) -> Option<Self> {
        let name = name.to_str()?.to_ascii_lowercase();
        ENDINGS.iter().find(|(ending, _)| name.ends_with(ending)).map(|(_, archive)| *archive)
    }

    /// Corrects the kind by the first bytes of `file`: servers and build tools compress and
    /// decompress files without renaming them.
    ///
    /// # Errors
    /// The file can't be read.
    pub(super) fn by_content(self, file: &File) -> io::Result<Self> {
        let mut start = [0; 262];
        let length = file.read_at(&mut start, 0)?;
        Ok(match &start[..length] {
            _ if self == Self::Gzip => self,
            [0x1f, 0x8b, ..] => Self::Tar(Packing::Gzip),
            [b'P', b'K', 3, 4, ..] => Self::Zip,
            [.., b'u', b's', b't', b'a', b'r'] => Self::Tar(Packing::Plain),
            [b'B', b'Z', b'h', ..] => Self::Tar(Packing::Bzip2),
            [0xfd, b'7', b'z', b'X', b'Z', ..] => Self::Tar(Packing::Xz),
            _ => self,
        })
    }

    /// Whether much memory is needed to unpack it.
    pub(super) fn is_heavy(self) -> bool {
        self == Self::Tar(Packing::Xz)
    }

    /// Unpacks `file`, called `name`, into `folder`, over what is there. Ends with an error when `stop` is
    /// cancelled.
    ///
    /// # Errors
    /// What the system says, or what is wrong with the archive. A part of it may be there then.
    pub(super) fn unpack(
        self,
        file: File,
        name: &Path,
        folder: &Path,
        stop: &CancellationToken,
    ) -> io::Result<()> {
        let file = BufReader::with_capacity(64 << 10, Stoppable { of: file, stop });
        match self {
            Self::Tar(Packing::Plain) => untar(file, folder),
            Self::Tar(Packing::Gzip) => untar(MultiGzDecoder::new(file), folder),
            Self::Tar(Packing::Bzip2) => untar(MultiBzDecoder::new(file), folder),
            Self::Tar(Packing::Xz) => {
                untar(XzReader::new_mem_limit(file, true, XZ_MEMORY_KIB), folder)
            }
            Self::Zip => {
                let left = Cell::new(LIST_MAX);
                let mut zip = zip::ZipArchive::new(Frugal { of: file, left: &left })?;
                left.set(u64::MAX);
                zip.extract(folder).map_err(Into::into)
            }
            Self::Gzip => {
                let plain = name.file_stem().unwrap_or(name.as_os_str());
                let mut plain = File::create(folder.join(plain))?;
                io::copy(&mut MultiGzDecoder::new(file), &mut plain).map(drop)
            }
        }
    }
}

fn untar(packed: impl Read, folder: &Path) -> io::Result<()> {
    let left = Cell::new(HEADERS_MAX);
    let mut archive = tar::Archive::new(Frugal { of: packed, left: &left });
    let mut closed = Vec::new();
    for entry in archive.entries()? {
        let entry = entry?;
        left.set(u64::MAX);
        let header = entry.header();
        // What is to be in them couldn't be written any more, so they come last, the innermost first.
        match header.entry_type().is_dir() && header.mode()? & 0o300 != 0o300 {
            true if closed.len() == CLOSED_MAX => {
                return Err(io::Error::other("too many of its directories can't be written to"));
            }
            true => closed.push(entry),
            false => place(entry, folder)?,
        }
        left.set(HEADERS_MAX);
    }
    closed.sort_by(|a, b| b.path_bytes().cmp(&a.path_bytes()));
    closed.into_iter().try_for_each(|entry| place(entry, folder))
}

fn place(mut entry: tar::Entry<'_, impl Read>, folder: &Path) -> io::Result<()> {
    if entry.unpack_in(folder)? {
        return Ok(());
    }
    let path = String::from_utf8_lossy(&entry.path_bytes()).into_owned();
    Err(io::Error::other(format!("'{path}' leads out of the sandbox")))
}

/// Copies `from` to a new file, or over the one that is there. Ends with an error when `stop` is cancelled.
///
/// # Errors
/// What the system says.
pub(super) fn copy(from: File, to: &mut File, stop: &CancellationToken) -> io::Result<u64> {
    let mut from = BufReader::with_capacity(256 << 10, Stoppable { of: from, stop });
    io::copy(&mut from, to)
}

/// Makes the file `path` with the directories above it.
///
/// # Errors
/// What the system says.
pub(super) fn make(path: &Path) -> io::Result<File> {
    if let Some(above) = path.parent() {
        fs::create_dir_all(above)?;
    }
    File::create(path)
}

/// A file that can't be read any more once the fetch was stopped.
struct Stoppable<'a> {
    of: File,
    stop: &'a CancellationToken,
}

impl Read for Stoppable<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.stop.is_cancelled() {
            return Err(io::Error::other("it was stopped"));
        }
        self.of.read(buffer)
    }
}

impl Seek for Stoppable<'_> {
    fn seek(&mut self, to: SeekFrom) -> io::Result<u64> {
        self.of.seek(to)
    }
}

/// Of which only so many bytes may be read.
struct Frugal<'a, R> {
    of: R,
    left: &'a Cell<u64>,
}

impl<R: Read> Read for Frugal<'_, R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let read = self.of.read(buffer)?;
        let left = self.left.get().checked_sub(read as u64);
        self.left.set(left.ok_or_else(|| io::Error::other("it says too much of its files"))?);
        Ok(read)
    }
}

impl<R: Seek> Seek for Frugal<'_, R> {
    fn seek(&mut self, to: SeekFrom) -> io::Result<u64> {
        self.of.seek(to)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::Write;
    use std::os::unix::fs::PermissionsExt;

    /// A tar of a program in a folder that can't be written to.
    fn tarred() -> Vec<u8> {
        let mut tar = tar::Builder::new(Vec::new());
        let mut folder = tar::Header::new_gnu();
        folder.set_entry_type(tar::EntryType::Directory);
        folder.set_mode(0o555);
        folder.set_size(0);
        tar.append_data(&mut folder, "bin/", io::empty()).expect("in memory");
        let mut program = tar::Header::new_gnu();
        program.set_mode(0o755);
        program.set_size(3);
        tar.append_data(&mut program, "bin/run", &b"run"[..]).expect("in memory");
        tar.into_inner().expect("in memory")
    }

    fn zipped(name: &str) -> Vec<u8> {
        let mut zip = zip::ZipWriter::new(io::Cursor::new(Vec::new()));
        let options = zip::write::SimpleFileOptions::default().unix_permissions(0o755);
        zip.start_file(name, options).expect("in memory");
        zip.write_all(b"run").expect("in memory");
        zip.finish().expect("in memory").into_inner()
    }

    fn gzipped(bytes: &[u8]) -> Vec<u8> {
        let mut packed = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
        packed.write_all(bytes).expect("in memory");
        packed.finish().expect("in memory")
    }

    fn unpacked(name: &str, bytes: &[u8]) -> (tempfile::TempDir, io::Result<()>) {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let (file, sandbox) = (dir.path().join("file"), dir.path().join("sandbox"));
        fs::create_dir(&sandbox).and_then(|()| fs::write(&file, bytes)).expect("writable");
        let archive = Archive::named(Path::new(name)).expect("an archive");
        let file = File::open(file).expect("it was written");
        let stop = CancellationToken::new();
        let archive = archive.by_content(&file).expect("it is readable");
        let outcome = archive.unpack(file, Path::new(name), &sandbox, &stop);
        (dir, outcome)
    }

    #[test]
    fn each_kind_of_archive_is_unpacked_with_its_rights() {
        let tar = tarred();
        let mut bzip2 = bzip2::write::BzEncoder::new(Vec::new(), bzip2::Compression::fast());
        bzip2.write_all(&tar).expect("in memory");
        let bzip2 = bzip2.finish().expect("in memory");
        for (name, bytes) in [
            ("a.tar", &tar),
            ("a.tar.gz", &gzipped(&tar)),
            ("a.tgz", &gzipped(&tar)),
            ("a.tbz2", &bzip2),
            ("plain.tgz", &tar),
            ("packed.tar", &gzipped(&tar)),
            ("OTHER.ZIP", &bzip2),
            ("zip.tar.gz", &zipped("bin/run")),
            ("a.txz", &include_bytes!("tests/run.tar.xz").to_vec()),
            ("a.zip", &zipped("bin/run")),
        ] {
            let (dir, outcome) = unpacked(name, bytes);
            outcome.unwrap_or_else(|error| panic!("{name}: {error}"));
            let program = dir.path().join("sandbox/bin/run");
            assert_eq!(fs::read(&program).expect(name), b"run", "{name}");
            let mode = fs::metadata(&program).expect(name).permissions().mode();
            assert_eq!(mode & 0o777, 0o755, "{name}");
            fs::set_permissions(dir.path().join("sandbox/bin"), PermissionsExt::from_mode(0o755))
                .expect("it is ours");
        }
    }

    #[test]
    fn a_packed_file_loses_its_ending() {
        let (dir, outcome) = unpacked("a.txt.gz", &gzipped(b"text"));
        outcome.expect("it is valid");
        assert_eq!(fs::read(dir.path().join("sandbox/a.txt")).expect("unpacked"), b"text");
    }

    #[test]
    fn no_archive_writes_outside_of_the_sandbox() {
        let out = || {
            let mut header = tar::Header::new_gnu();
            header.as_gnu_mut().expect("it is one").name[..6].copy_from_slice(b"../out");
            header.set_size(3);
            header.set_cksum();
            let mut tar = tar::Builder::new(Vec::new());
            tar.append(&header, &b"out"[..]).expect("in memory");
            tar.into_inner().expect("in memory")
        };
        let by_link = || {
            let mut tar = tar::Builder::new(Vec::new());
            let mut link = tar::Header::new_gnu();
            link.set_entry_type(tar::EntryType::Symlink);
            link.set_size(0);
            tar.append_link(&mut link, "up", "..").expect("in memory");
            let mut file = tar::Header::new_gnu();
            file.set_size(3);
            tar.append_data(&mut file, "up/out", &b"out"[..]).expect("in memory");
            tar.into_inner().expect("in memory")
        };
        let by_zipped_link = || {
            let mut zip = zip::ZipWriter::new(io::Cursor::new(Vec::new()));
            let options = zip::write::SimpleFileOptions::default();
            zip.add_symlink("up", "..", options).expect("in memory");
            zip.start_file("up/out", options).expect("in memory");
            zip.write_all(b"out").expect("in memory");
            zip.finish().expect("in memory").into_inner()
        };
        for (name, bytes) in [
            ("a.tar", out()),
            ("b.tar", by_link()),
            ("c.zip", zipped("../out")),
            ("d.zip", by_zipped_link()),
        ] {
            let (dir, outcome) = unpacked(name, &bytes);
            outcome.expect_err(name);
            assert!(!dir.path().join("out").exists(), "{name}");
        }
    }

    #[test]
    fn headers_that_would_fill_the_memory_are_refused() {
        let named = |length: usize| {
            let mut tar = tar::Builder::new(Vec::new());
            let mut header = tar::Header::new_gnu();
            header.set_entry_type(tar::EntryType::GNULongName);
            header.set_size(length as u64);
            header.set_cksum();
            tar.append(&header, &*vec![b'x'; length]).expect("in memory");
            let mut file = tar::Header::new_gnu();
            file.set_size(3);
            tar.append_data(&mut file, "run", &b"run"[..]).expect("in memory");
            gzipped(&tar.into_inner().expect("in memory"))
        };
        unpacked("a.tgz", &named(100)).1.expect("such names are usual");
        let refused = unpacked("a.tgz", &named(2 << 20)).1.expect_err("it is no name");
        assert_eq!(refused.to_string(), "it says too much of its files");
    }

    #[test]
    fn what_is_no_archive_is_known_by_its_name() {
        for name in ["a", "a.jar", "a.tar.zst", "tar", "a.war"] {
            assert_eq!(Archive::named(Path::new(name)), None, "{name}");
        }
        assert_eq!(Archive::named(Path::new("a.gz")), Some(Archive::Gzip));
    }
}
