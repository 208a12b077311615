//! Writes archives that depend only on names, contents and modes, so that a new checkout has the same digest.

use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::{Path, PathBuf};

use tar::{Builder, EntryType, Header};

use crate::root::about;

/// Entries have no times or owners, and only their owner may write to files.
pub struct ReproducibleArchive<W: Write> {
    builder: Builder<W>,
    folder_mode: u32,
    keeps_times: bool,
    /// The size of the files so far, and its limit.
    bytes: u64,
    bytes_max: u64,
}

impl<W: Write> ReproducibleArchive<W> {
    /// All folders get `folder_mode`. The files from the disk may have `bytes_max` together, a number of GiB.
    pub fn new(output: W, folder_mode: u32, bytes_max: u64) -> Self {
        Self { builder: Builder::new(output), folder_mode, keeps_times: false, bytes: 0, bytes_max }
    }

    /// Gives the paths below each `top` their modification times, for programs such as `make` that compare those.
    pub fn keep_times(&mut self) {
        self.keeps_times = true;
    }

    /// Adds the file or folder `top` under `name`, with the paths below it that a [`Selection`](crate::Selection) has
    /// listed. Only `top` itself is followed if it is a link. Sockets and devices are left out.
    ///
    /// # Errors
    /// They name the file. Files that are too large together are refused before any is read.
    pub fn add(&mut self, name: &Path, top: &Path, below: &[PathBuf]) -> io::Result<()> {
        let failed = |path: &Path, error| about(path.display().to_string(), error);
        let real = fs::canonicalize(top).map_err(|error| failed(top, error))?;
        let paths = below.iter().map(|relative| top.join(relative)).chain([real.clone()]);
        let files = paths.flat_map(fs::symlink_metadata).filter(fs::Metadata::is_file);
        self.bytes = files.map(|file| file.len()).fold(self.bytes, u64::saturating_add);
        if self.bytes > self.bytes_max {
            let why = format!("the files have more than {} GiB", self.bytes_max >> 30);
            return Err(failed(top, io::Error::other(why)));
        }
        self.add_entry(name, &real, false).map_err(|error| failed(top, error))?;
        below.iter().try_for_each(|relative| {
            let path = top.join(relative);
            self.add_entry(&name.join(relative), &path, self.keeps_times)
                .map_err(|error| failed(&path, error))
        })
    }

    /// Adds a file that is in memory.
    ///
    /// # Errors
    /// Those of the output.
    pub fn add_bytes(&mut self, name: &Path, bytes: &[u8]) -> io::Result<()> {
        let mut header = header(EntryType::Regular, 0o644, bytes.len() as u64);
        self.builder.append_data(&mut header, name, bytes)
    }

    /// Adds an empty folder.
    ///
    /// # Errors
    /// Those of the output.
    pub fn add_folder(&mut self, name: &Path) -> io::Result<()> {
        let mut header = header(EntryType::Directory, self.folder_mode, 0);
        self.builder.append_data(&mut header, name, io::empty())
    }

    /// Ends the archive, and returns the output.
    ///
    /// # Errors
    /// Those of the output.
    pub fn finish(self) -> io::Result<W> {
        self.builder.into_inner()
    }

    fn add_entry(&mut self, name: &Path, path: &Path, has_time: bool) -> io::Result<()> {
        let found = fs::symlink_metadata(path)?;
        let modified = if has_time { found.mtime().max(0).unsigned_abs() } else { 0 };
        let header = |kind, mode, bytes| {
            let mut header = header(kind, mode, bytes);
            header.set_mtime(modified);
            header
        };
        if found.is_dir() {
            let mut header = header(EntryType::Directory, self.folder_mode, 0);
            self.builder.append_data(&mut header, name, io::empty())
        } else if found.is_symlink() {
            let mut header = header(EntryType::Symlink, 0o777, 0);
            self.builder.append_link(&mut header, name, fs::read_link(path)?)
        } else if found.is_file() {
            let mode = found.permissions().mode() & 0o755;
            let mut content = File::open(path)?.take(found.len());
            self.builder.append_data(
                &mut header(EntryType::Regular, mode, found.len()),
                name,
                &mut content,
            )?;
            match content.limit() {
                0 => Ok(()),
                _ => Err(io::Error::other("it has changed while it was read")),
            }
        } else {
            Ok(())
        }
    }
}

fn header(kind: EntryType, mode: u32, bytes: u64) -> Header {
    let mut header = Header::new_gnu();
    header.set_entry_type(kind);
    header.set_mode(mode);
    header.set_size(bytes);
    header.set_uid(0);
    header.set_gid(0);
    header.set_mtime(0);
    header
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn files_beyond_the_limit_are_refused_before_anything_is_written() {
        let folder = tempfile::tempdir().unwrap();
        let names = ["a", "b"].map(PathBuf::from);
        for name in &names {
            File::create(folder.path().join(name)).unwrap().set_len((1 << 29) + 1).unwrap();
        }
        let mut archive = ReproducibleArchive::new(Vec::new(), 0o755, 1 << 30);
        let refusal = archive.add(Path::new("top"), folder.path(), &names).unwrap_err();
        assert!(refusal.to_string().ends_with("the files have more than 1 GiB"), "{refusal}");
        assert!(archive.finish().unwrap().iter().all(|byte| *byte == 0));
    }
}
