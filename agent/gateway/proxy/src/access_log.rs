//! Writes the access log on its own thread, so that a slow disk delays no request.

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::time::Duration;

use tokio_util::task::task_tracker::TaskTrackerToken;
use tracing::warn;

const QUEUED_LINES_MAX: usize = 16_384;
const BATCH_BYTES: u64 = 256 << 10;
/// Lets lines gather, instead of waking the thread for each.
const PAUSE: Duration = Duration::from_millis(20);
const STANDARD_OUTPUT: &str = "-";

#[derive(Clone)]
pub(crate) struct AccessLog(SyncSender<String>);

impl AccessLog {
    pub(crate) fn open(
        path: PathBuf,
        bytes_max: u64,
        running: TaskTrackerToken,
    ) -> io::Result<Self> {
        append(&path, "", bytes_max).map_err(|error| {
            io::Error::other(format!("--access-log {}: {error}", path.display()))
        })?;
        let (sender, lines) = sync_channel(QUEUED_LINES_MAX);
        std::thread::Builder::new().name("access-log".to_owned()).spawn(move || {
            write_all(&path, bytes_max, &lines);
            drop(running);
        })?;
        Ok(Self(sender))
    }

    /// Returns whether there was room for it.
    pub(crate) fn add(&self, line: String) -> bool {
        self.0.try_send(line).is_ok()
    }
}

fn write_all(path: &Path, bytes_max: u64, lines: &Receiver<String>) {
    let is_full = |batch: &str| batch.len() as u64 >= BATCH_BYTES.min(bytes_max / 4);
    let mut has_failed = false;
    for mut batch in lines {
        while !is_full(&batch)
            && let Ok(line) = lines.try_recv()
        {
            batch.push_str(&line);
        }
        let written = append(path, &batch, bytes_max);
        if let (Err(error), false) = (&written, has_failed) {
            warn!(%error, path = %path.display(), "can't write the access log");
        }
        has_failed = written.is_err();
        if !is_full(&batch) {
            std::thread::sleep(PAUSE);
        }
    }
}

/// Opens the file each time, because logrotate or a second gateway may have renamed it.
fn append(path: &Path, text: &str, bytes_max: u64) -> io::Result<()> {
    if path == Path::new(STANDARD_OUTPUT) {
        return io::stdout().write_all(text.as_bytes());
    }
    if fs::symlink_metadata(path)
        .is_ok_and(|it| it.is_file() && it.len() + text.len() as u64 > bytes_max)
    {
        fs::rename(path, path.with_added_extension("1"))?;
    }
    File::options().append(true).create(true).mode(0o640).open(path)?.write_all(text.as_bytes())
}
