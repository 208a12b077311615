//! Reads one stream of a task in order, through the files that rotation has made of it.
//!
//! A *part* is what one rotation moved away. Parts keep their numbers, counted from 0, while their files are renamed:
//! the last part is `stdout`, the one before it `stdout.1`. What was read counts only if no rotation began meanwhile.

use std::collections::VecDeque;
use std::rc::Rc;
use std::time::Duration;

use meros_cli_shared::client::api::Api;
use meros_cli_shared::failure::Failure;
use meros_proto::time::Timestamp;
use meros_runtime::task_output::{Times, rotations_file};

use super::line_times::LineTimes;
use super::sandbox_file::{Piece, SandboxFile};

/// A rotation that takes longer than this many pauses was cut short by the agent's death.
const PAUSES_MAX: u32 = 200;
const PAUSE: Duration = Duration::from_millis(50);

pub(super) struct Stream {
    newest: SandboxFile,
    /// The length of the file that counts the rotations. `None`: no position is chosen yet.
    count: Option<u64>,
    part: u64,
    offset: u64,
    /// The bytes up to where the stream ended when it was opened, unless it is followed.
    rest: Option<u64>,
    /// Those of the current part, and the size up to which they are complete.
    times: Option<(LineTimes, u64)>,
}

/// Where to begin.
#[derive(Debug, Clone, Copy)]
pub(super) enum Start {
    /// With the oldest output that the agent has.
    Oldest,
    Since(Timestamp),
    /// So many lines before the end.
    Tail(u64),
}

/// What a stream has from its start on.
#[derive(Debug, Default)]
pub(super) struct Found {
    pub(super) exists: bool,
    /// Counted only for [`Start::Tail`].
    pub(super) lines: u64,
    bytes: u64,
    part: u64,
    offset: u64,
}

/// What follows in a stream.
pub(super) enum Next {
    Data(VecDeque<Fragment>),
    /// Rotation has deleted output that wasn't read yet.
    Gap,
    Nothing,
}

/// A line, or as much of it as was read at once.
pub(super) struct Fragment {
    pub(super) bytes: Vec<u8>,
    pub(super) time: Option<Timestamp>,
    /// It was in the file before the first output with a time.
    pub(super) is_unmarked: bool,
}

impl Stream {
    pub(super) async fn open(newest: SandboxFile, start: Start) -> Result<(Self, Found), Failure> {
        let mut stream = Self { newest, count: None, part: 0, offset: 0, rest: None, times: None };
        stream.is_current().await?;
        loop {
            let found = stream.find(start).await?;
            if stream.is_current().await? {
                let Found { part, offset, bytes, .. } = found;
                return Ok((Self { part, offset, rest: Some(bytes), ..stream }, found));
            }
        }
    }

    /// Also reads what was added since it was opened, from an agent that may have a new address.
    pub(super) fn follow_on(&mut self, agent: &Rc<Api>) {
        (self.rest, self.newest.agent) = (None, Rc::clone(agent));
    }

    pub(super) async fn next(&mut self) -> Result<Next, Failure> {
        while self.rest != Some(0) {
            let (file, is_last) = (self.file(self.part), self.part == self.last_part());
            let length = self.rest.map(|rest| rest.min(i64::MAX.unsigned_abs()));
            let piece = file.read(self.offset, length).await?;
            if !piece.data.is_empty() {
                self.read_times(&file, &piece).await?;
            }
            if !self.is_current().await? {
                self.times = None;
                continue;
            }
            if !piece.data.is_empty() {
                return Ok(Next::Data(self.take(&piece.data)));
            }
            if is_last && piece.size == self.offset {
                break;
            }
            self.times = None;
            if is_last {
                // The task has emptied it.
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
        Ok(Next::Nothing)
    }

    /// A time is written before its output, so the times that are read now cover the file's size.
    async fn read_times(&mut self, file: &SandboxFile, piece: &Piece) -> Result<(), Failure> {
        let offset = self.offset;
        match &mut self.times {
            Some((_, covered)) if offset + piece.data.len() as u64 <= *covered => {}
            Some((read, covered)) => {
                read.times.forget_before(offset);
                read.update(file).await?;
                *covered = piece.size;
            }
            None => {
                let read = LineTimes::back_to(file, |start, _| start <= offset).await?;
                self.times = Some((read, piece.size));
            }
        }
        Ok(())
    }

    /// Moves on by `data`.
    fn take(&mut self, data: &[u8]) -> VecDeque<Fragment> {
        let times = self.times.as_ref().map(|(read, _)| &read.times);
        self.rest = self.rest.map(|rest| rest.saturating_sub(data.len() as u64));
        let fragments = data.split_inclusive(|byte| *byte == b'\n').map(|bytes| {
            let offset = self.offset;
            self.offset += bytes.len() as u64;
            Fragment {
                bytes: bytes.to_vec(),
                time: times.and_then(|it| it.at(offset)),
                is_unmarked: times.and_then(Times::first).is_none_or(|(first, _)| offset < first),
            }
        });
        fragments.collect()
    }

    /// Searches from the newest part to the oldest.
    async fn find(&self, start: Start) -> Result<Found, Failure> {
        let mut found = Found { part: self.last_part(), ..Found::default() };
        let wanted = if let Start::Tail(lines) = start { lines } else { 0 };
        let mut missing = wanted;
        for part in (0..=self.last_part()).rev() {
            let file = self.file(part);
            let Piece { size, is_missing: false, .. } = file.read(0, Some(0)).await? else { break };
            let offset = match start {
                Start::Oldest => None,
                Start::Since(since) => start_since(&file, size, since).await?,
                Start::Tail(0) => Some(size),
                Start::Tail(_) => {
                    // The last byte belongs to the last line, whatever it is.
                    let end = if found.bytes == 0 { size.saturating_sub(1) } else { size };
                    file.after_line_ends(end, &mut missing).await?
                }
            };
            (found.exists, found.part, found.offset) = (true, part, offset.unwrap_or(0));
            found.bytes = found.bytes.saturating_add(size.saturating_sub(found.offset));
            if offset.is_some() {
                break;
            }
        }
        // The first line has no line end before it.
        found.lines = wanted - missing + u64::from(missing > 0 && found.bytes > 0);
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
    let times = LineTimes::back_to(file, |_, time| time < since).await?.times;
    match times.first_since(since) {
        _ if times.is_empty() => Ok(None),
        Some(0) => Ok(None),
        Some(first) => file.after_line_ends(first.min(size), &mut 1).await,
        None => Ok(Some(size)),
    }
}
