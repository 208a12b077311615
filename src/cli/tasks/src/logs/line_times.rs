//! When the bytes of one file arrived. A task that has run for long has many times, so they are read from the end.

use meros_cli_shared::failure::Failure;
use meros_proto::time::Timestamp;
use meros_runtime::task_output::{Times, times_file};

use super::sandbox_file::SandboxFile;

/// The first step back. A multiple of a mark's length.
const STEP_BYTES: u64 = 16 << 10;

/// The newest times of one file, as far as they were read.
#[derive(Default)]
pub(super) struct LineTimes {
    /// In the file of times.
    offset: u64,
    pub(super) times: Times,
}

impl LineTimes {
    /// Reads back to a mark, an offset with its time, that `is_early`; or else all of them.
    pub(super) async fn back_to(
        output: &SandboxFile,
        is_early: impl Fn(u64, Timestamp) -> bool,
    ) -> Result<Self, Failure> {
        let size = file_of(output).read(0, Some(0)).await?.size;
        let mut span = STEP_BYTES;
        loop {
            let start = size.saturating_sub(span) / STEP_BYTES * STEP_BYTES;
            let mut read = Self { offset: start, times: Times::default() };
            read.update(output).await?;
            if start == 0 || read.times.first().is_some_and(|(at, time)| is_early(at, time)) {
                return Ok(read);
            }
            span = span.saturating_mul(8);
        }
    }

    /// Reads the times of all that `output` has now.
    pub(super) async fn update(&mut self, output: &SandboxFile) -> Result<(), Failure> {
        let file = file_of(output);
        loop {
            let piece = file.read(self.offset, None).await?;
            if piece.size < self.offset {
                *self = Self::default();
                continue;
            }
            let length = self.times.extend(&piece.data);
            self.offset += length as u64;
            if length == 0 || self.offset == piece.size {
                return Ok(());
            }
        }
    }
}

fn file_of(output: &SandboxFile) -> SandboxFile {
    output.beside(&times_file(output.name()))
}
