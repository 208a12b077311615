//! A log file with rotation: a full file is renamed, and the oldest one is deleted.
//!
//! The current file always has the same path, at which it can be read over HTTP.

use std::fs::{self, File};
use std::io::{self, Write};
use std::path::{Path, PathBuf};

use meros_runtime::private;

/// How many rotated files are kept, as `NAME.1` to `NAME.4`.
const OLDER: u32 = 4;

/// The current file. Rotated ones are beside it.
#[derive(Debug)]
pub(crate) struct LogFile {
    path: PathBuf,
    file: File,
    bytes: u64,
    bytes_max: u64,
}

impl LogFile {
    /// Opens or creates the file at `path`, and its directory. New lines are appended.
    ///
    /// # Errors
    /// The directory or the file can't be written.
    pub(crate) fn open(path: PathBuf, bytes_max: u64) -> io::Result<Self> {
        if let Some(directory) = path.parent() {
            fs::create_dir_all(directory)?;
        }
        let file = append(&path)?;
        let bytes = file.metadata()?.len();
        let log = Self { path, file, bytes, bytes_max };
        (0..=OLDER).for_each(|number| private::restrict(&log.older(number)));
        Ok(log)
    }

    /// The file that was rotated `number` times.
    fn older(&self, number: u32) -> PathBuf {
        let mut name = self.path.clone().into_os_string();
        if number > 0 {
            name.push(format!(".{number}"));
        }
        name.into()
    }

    /// Renames the current file and its predecessors, and creates a new one.
    fn rotate(&mut self) -> io::Result<()> {
        for number in (0..OLDER).rev() {
            match fs::rename(self.older(number), self.older(number + 1)) {
                Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
                _ => {}
            }
        }
        self.file = append(&self.path)?;
        self.bytes = 0;
        Ok(())
    }
}

fn append(path: &Path) -> io::Result<File> {
    private::options().create(true).append(true).open(path)
}

impl Write for LogFile {
    /// Writes the whole of `line` to one file.
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        let length = line.len() as u64;
        // A file that can't be rotated grows: that is better than no log.
        if self.bytes > 0 && self.bytes + length > self.bytes_max && self.rotate().is_err() {
            self.bytes = 0;
        }
        self.file.write_all(line)?;
        self.bytes += length;
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.file.flush()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_full_file_is_rotated_and_the_oldest_is_deleted() {
        let home = tempfile::tempdir().expect("a temporary directory");
        let path = home.path().join("logs/meros.log");
        for line in 0..14 {
            // Opened anew each time, as by a process that restarts.
            let mut log = LogFile::open(path.clone(), 8).expect("it is ours");
            log.write_all(format!("{line:02}\n").as_bytes()).expect("it is ours");
        }
        let held = |name: &str| fs::read_to_string(path.with_file_name(name)).ok();
        let lines = |all: &str| Some(all.replace(' ', "\n"));
        assert_eq!(held("meros.log"), lines("12 13 "));
        assert_eq!(held("meros.log.1"), lines("10 11 "));
        assert_eq!(held("meros.log.4"), lines("04 05 "));
        assert_eq!(held("meros.log.5"), None);
    }
}
