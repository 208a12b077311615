//! Copies live output.

use std::path::{Path, PathBuf};

use futures_util::{Stream, StreamExt};
use meros_plugin_api::container_runtime::Output;
use meros_proto::time::Timestamp;
use meros_runtime::clock::Clock;
use meros_runtime::spawn::spawn_blocking;
use tracing::warn;

use super::files::Files;

/// So many pieces, of 32 KB at most, are written at once if they are there.
const PIECES_MAX: usize = 64;

/// Appends output to the files of a sandbox until it ends.
///
/// When they can't be written, the output is dropped: the container would stand still otherwise.
pub(crate) async fn copy<E>(sandbox: &Path, output: impl Stream<Item = Result<Output, E>> + Unpin) {
    let pieces = output
        .take_while(|piece| std::future::ready(piece.is_ok()))
        .filter_map(async |piece| piece.ok());
    let mut batches = Box::pin(pieces).ready_chunks(PIECES_MAX);
    // Not opened yet: many containers write nothing.
    let mut target = Target { sandbox: sandbox.to_owned(), files: None, is_dropping: false };
    while let Some(batch) = batches.next().await {
        let time = Clock::start().now().wall;
        let Ok(after) = spawn_blocking(move || target.append(&batch, time)).await else { return };
        target = after;
    }
}

struct Target {
    sandbox: PathBuf,
    files: Option<Files>,
    is_dropping: bool,
}

impl Target {
    /// Tries again after a failure: a full disk may have room by now.
    fn append(mut self, batch: &[Output], time: Timestamp) -> Self {
        let files = self.files.take().map_or_else(|| Files::open(&self.sandbox), Ok);
        let written = files.and_then(|files| self.files.insert(files).append(batch, time));
        if let (Err(error), false) = (&written, self.is_dropping) {
            warn!(%error, "the container's output can't be written to its sandbox and is dropped");
        }
        Self { is_dropping: written.is_err(), ..self }
    }
}
