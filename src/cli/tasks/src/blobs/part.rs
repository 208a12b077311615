//! Something to upload: a layer, a configuration, or an archive of files.

use std::fs::File;
use std::io::{self, BufWriter, Read, Seek};
use std::os::unix::fs::FileExt;
use std::path::Path;

use meros_archive::{ReproducibleArchive, Selection};
use meros_volumes::SentFiles;
use ring::digest::{Context, SHA256};

/// The most that is packed of a folder, so that a forgotten folder of data doesn't fill the disk.
const PACKED_BYTES_MAX: u64 = 4 << 30;
const READ_BYTES: u64 = 1 << 20;

/// A range of a file, with its digest.
pub struct Part {
    file: File,
    start: u64,
    pub bytes: u64,
    pub digest: String,
}

impl Part {
    /// Packs a file or folder that a container is to mount. A container that may write there needn't be root for it.
    /// Without a selection it is an empty folder.
    pub fn of_files(
        path: &Path,
        selection: Option<Selection>,
        is_writable: bool,
    ) -> io::Result<Self> {
        let top = Path::new(SentFiles::TOP);
        Self::pack(if is_writable { 0o777 } else { 0o755 }, |archive| match selection {
            Some(selection) if path.is_dir() => archive.add(top, path, &selection.list(path)?),
            Some(_) => archive.add(top, path, &[]),
            None => archive.add_folder(top),
        })
    }

    pub fn pack(
        folder_mode: u32,
        fill: impl FnOnce(&mut ReproducibleArchive<BufWriter<File>>) -> io::Result<()>,
    ) -> io::Result<Self> {
        let output = BufWriter::new(tempfile::tempfile()?);
        let mut archive = ReproducibleArchive::new(output, folder_mode, PACKED_BYTES_MAX);
        fill(&mut archive)?;
        let mut file = archive.finish()?.into_inner()?;
        file.rewind()?;
        Self::of_rest(file.take(u64::MAX))
    }

    pub fn of_bytes(bytes: &[u8]) -> io::Result<Self> {
        let file = tempfile::tempfile()?;
        file.write_all_at(bytes, 0)?;
        Self::of_rest(file.take(u64::MAX))
    }

    /// What a reader has left.
    pub fn of_rest(reader: io::Take<File>) -> io::Result<Self> {
        let (limit, mut file) = (reader.limit(), reader.into_inner());
        let start = file.stream_position()?;
        let bytes = limit.min(file.metadata()?.len().saturating_sub(start));
        let (mut part, mut hash) =
            (Self { file, start, bytes, digest: String::new() }, Context::new(&SHA256));
        for offset in (0..bytes).step_by(READ_BYTES as usize) {
            hash.update(&part.read(offset, READ_BYTES)?);
        }
        part.digest = format!("sha256:{}", hex::encode(hash.finish()));
        Ok(part)
    }

    /// At most so many bytes.
    pub fn read(&self, offset: u64, most: u64) -> io::Result<Vec<u8>> {
        let mut bytes = vec![0; most.min(self.bytes.saturating_sub(offset)) as usize];
        self.file.read_exact_at(&mut bytes, self.start + offset).map(|()| bytes)
    }
}

pub fn digest_of(bytes: &[u8]) -> String {
    format!("sha256:{}", hex::encode(ring::digest::digest(&SHA256, bytes)))
}
