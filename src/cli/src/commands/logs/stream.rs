//! Reads one stream of a task in order, through the files that rotation has made of it.
//!
//! A *part* is what one rotation moved away. Parts keep their numbers, counted from 0, while their files are renamed:
//! the last part is `stdout`, the one before it `stdout.1`. What was read counts only if no rotation began meanwhile.

use std::time::Duration;

use meros_proto::time::Timestamp;
use meros_runtime::task_output::rotations_file;

use super::line_times::LineTimes;
use super::sandbox_file::SandboxFile;
use crate::failure::Failure;

/// A rotation that takes longer than this many pauses was cut short by the agent's death.
const PAUSES_MAX: u32 = 200;
const PAUSE: Duration = Duration::from_millis(50);

pub(super) struct Stream {
    newest: SandboxFile,
    /// The length of the file that counts the rotations. `None`: no position is chosen yet.
    count: Option<u64>,
    part: u64,
    offset: u64,
    /// Those of the current part, if they are put before the lines.
    times: Option<LineTimes>,
}

/// Where to begin. By default with the oldest output that the agent has.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Selection {
    pub(super) since: Option<Timestamp>,
    pub(super) tail: Option<u64>,
}

/// What follows in a stream.
pub(super) enum Next {
    Data(Vec<u8>),
    /// Rotation has deleted output that wasn't read yet.
    Gap,
    Nothing,
}

impl Stream {
    pub(super) fn new(newest: SandboxFile) -> Self {
        Self { newest, count: None, part: 0, offset: 0, times: None }
    }

    pub(super) fn add_timestamps(&mut self) {
        self.times = Some(LineTimes::default());
    }

    pub(super) fn is_at_start(&self) -> bool {
        (self.part, self.offset) == (0, 0)
    }

    /// Whether there is output without recorded times.
    pub(super) async fn lacks_times(&self) -> Result<bool, Failure> {
        let size = self.newest.read(0, Some(0)).await?.size;
        Ok(size > 0 && LineTimes::read(&self.newest).await?.times.is_empty())
    }

    pub(super) async fn select(&mut self, selection: Selection) -> Result<(), Failure> {
        self.is_current().await?;
        loop {
            (self.part, self.offset) = self.find(selection).await?;
            if self.is_current().await? {
                return Ok(());
            }
        }
    }

    pub(super) async fn next(&mut self) -> Result<Next, Failure> {
        if self.count.is_none() {
            self.select(Selection::default()).await?;
        }
        loop {
            let (file, is_last) = (self.file(self.part), self.part == self.last_part());
            let piece = file.read(self.offset, None).await?;
            if is_last && piece.size == self.offset {
                return Ok(Next::Nothing);
            }
            if let Some(times) = &mut self.times {
                times.update(&file).await?;
            }
            if !self.is_current().await? {
                self.times.iter_mut().for_each(LineTimes::forget);
                continue;
            }
            if !piece.data.is_empty() {
                let offset = self.offset;
                self.offset += piece.data.len() as u64;
                return Ok(Next::Data(match &mut self.times {
                    Some(times) => times.stamp(offset, &piece.data),
                    None => piece.data,
                }));
            }
            self.times.iter_mut().for_each(LineTimes::forget);
            if is_last {
                // The task has emptied it, or an agent of 0.2.0 has rotated it.
                self.offset = 0;
            } else {
                // The end of what was read may have stayed in the newest file.
                (self.part, self.offset) =
                    (self.part + 1, self.offset - piece.size.min(self.offset));
                if piece.is_missing {
                    return Ok(Next::Gap);
                }
            }
        }
    }

    /// Searches from the newest part to the oldest.
    async fn find(&self, Selection { since, mut tail }: Selection) -> Result<(u64, u64), Failure> {
        let mut found = (self.last_part(), 0);
        for part in (0..=self.last_part()).rev() {
            let (file, is_last) = (self.file(part), part == self.last_part());
            let piece = file.read(0, Some(0)).await?;
            if piece.is_missing {
                break;
            }
            // The last byte belongs to the last line, whatever it is.
            let end = if is_last { piece.size.saturating_sub(1) } else { piece.size };
            let of_tail = match &mut tail {
                Some(0) => Some(piece.size),
                Some(lines) => file.after_line_ends(end, lines).await?,
                None => None,
            };
            let of_since = match since {
                Some(since) => start_since(&file, piece.size, since).await?,
                None => None,
            };
            found = (part, of_tail.max(of_since).unwrap_or(0));
            if of_tail.or(of_since).is_some() {
                break;
            }
        }
        Ok(found)
    }

    /// Whether no rotation has begun since the last call. Waits for the end of one that is under way.
    async fn is_current(&mut self) -> Result<bool, Failure> {
        let file = self.newest.beside(&rotations_file(self.newest.name()));
        let mut count = file.read(0, Some(0)).await?.size;
        for _ in 0..PAUSES_MAX {
            if count % 2 == 0 || Some(count) == self.count {
                break;
            }
            tokio::time::sleep(PAUSE).await;
            count = file.read(0, Some(0)).await?.size;
        }
        // The task may have changed the file.
        self.part = self.part.min(count.div_ceil(2));
        Ok(self.count.replace(count) == Some(count))
    }

    fn last_part(&self) -> u64 {
        self.count.unwrap_or(0).div_ceil(2)
    }

    fn file(&self, part: u64) -> SandboxFile {
        match self.last_part() - part {
            0 => self.newest.clone(),
            age => self.newest.beside(&format!("{}.{age}", self.newest.name())),
        }
    }
}

/// The first line that arrived at `since` or later. `None`: all of the file did, or it has no times.
async fn start_since(
    file: &SandboxFile,
    size: u64,
    since: Timestamp,
) -> Result<Option<u64>, Failure> {
    let times = LineTimes::read(file).await?.times;
    match times.first_since(since) {
        _ if times.is_empty() => Ok(None),
        Some(0) => Ok(None),
        Some(first) => file.after_line_ends(first.min(size), &mut 1).await,
        None => Ok(Some(size)),
    }
}
