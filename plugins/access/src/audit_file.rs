//! The file of the audit log. A thread of its own writes it, so that a disk that hangs holds up no port.

use std::fs::{self, File, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::sync::mpsc::{self, Receiver, Sender};
use std::thread;
use std::time::Duration;

/// How long a request waits for its line. Later ones don't wait until that line is written.
const WRITE_WAIT_MAX: Duration = Duration::from_secs(2);

pub(crate) struct AuditFile {
    lines: Sender<String>,
    results: Receiver<io::Result<()>>,
    /// The result of the last line is still to come.
    is_late: bool,
}

impl AuditFile {
    pub(crate) fn open(path: PathBuf, bytes_max: Option<u64>) -> io::Result<Self> {
        end_last_line(&path, open(&path)?);
        let ((lines, to_write), (written, results)) = (mpsc::channel::<String>(), mpsc::channel());
        let write_all = move || {
            // The sending fails only when nobody has further lines.
            let _ =
                to_write.iter().try_for_each(|line| written.send(write(&path, &line, bytes_max)));
        };
        thread::Builder::new().name("audit log".to_owned()).spawn(write_all)?;
        Ok(Self { lines, results, is_late: false })
    }

    /// Returns once the line is in the file, so that an answer never precedes its line.
    pub(crate) fn append(&mut self, line: &str) -> io::Result<()> {
        let hangs = || io::Error::new(io::ErrorKind::TimedOut, "its disk takes no writes");
        if self.is_late && self.results.try_recv().is_err() {
            return Err(hangs());
        }
        self.lines.send(line.to_owned()).map_err(io::Error::other)?;
        let result = self.results.recv_timeout(WRITE_WAIT_MAX);
        self.is_late = result.is_err();
        result.unwrap_or_else(|_| Err(hangs()))
    }
}

fn write(path: &Path, line: &str, bytes_max: Option<u64>) -> io::Result<()> {
    // Opened each time, so that the file can be rotated without a signal.
    let mut file = open(path)?;
    file.write_all(line.as_bytes())?;
    match bytes_max {
        Some(most) if file.metadata()?.len() >= most => {
            fs::rename(path, path.with_added_extension("1"))
        }
        _ => Ok(()),
    }
}

fn open(path: &Path) -> io::Result<File> {
    OpenOptions::new().create(true).append(true).mode(0o600).open(path)
}

/// A power cut can leave half a line, or zero bytes, to which the next line would be joined.
fn end_last_line(path: &Path, mut file: File) {
    let last_byte = || {
        let (mut byte, at) = ([0], file.metadata().ok()?.len().checked_sub(1)?);
        File::open(path).ok()?.read_exact_at(&mut byte, at).ok().map(|()| byte[0])
    };
    if last_byte().is_some_and(|it| it != b'\n') {
        // A full disk is reported with the first line.
        let _ = file.write_all(b"\n");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_full_log_replaces_the_one_before_it() {
        let folder = tempfile::tempdir().expect("a folder");
        let mut log =
            AuditFile::open(folder.path().join("audit.log"), Some(4)).expect("it is writable");
        (1..=5).for_each(|number| log.append(&format!("{number}\n")).expect("it is written"));
        let read = |name| fs::read_to_string(folder.path().join(name)).expect("it is there");
        assert_eq!(["audit.log.1", "audit.log"].map(read), ["3\n4\n", "5\n"]);
    }

    #[test]
    fn the_first_line_after_a_power_cut_is_one_of_its_own() {
        let file = tempfile::NamedTempFile::new().expect("a file");
        fs::write(&file, "1\n\0\0").expect("it is writable");
        for number in [2, 3] {
            let mut log = AuditFile::open(file.path().to_owned(), None).expect("it is writable");
            log.append(&format!("{number}\n")).expect("it is written");
        }
        assert_eq!(fs::read_to_string(&file).expect("it is there"), "1\n\0\0\n2\n3\n");
    }

    #[test]
    fn a_write_that_hangs_fails_the_lines_after_it_until_it_has_ended() {
        let folder = tempfile::tempdir().expect("a folder");
        let path = folder.path().join("audit.log");
        let mut log = AuditFile::open(path.clone(), None).expect("it is writable");
        // Opening a pipe waits for its reader.
        fs::remove_file(&path).expect("it is there");
        assert!(
            std::process::Command::new("mkfifo").arg(&path).status().expect("it runs").success()
        );
        for line in ["late\n", "refused\n"] {
            assert_eq!(log.append(line).expect_err("it hangs").kind(), io::ErrorKind::TimedOut);
        }
        assert_eq!(fs::read_to_string(&path).expect("it is a pipe"), "late\n");
        fs::remove_file(&path).expect("it is there");
        while log.append("next\n").is_err() {
            thread::yield_now();
        }
        assert_eq!(fs::read_to_string(&path).expect("it is there"), "next\n");
    }
}
