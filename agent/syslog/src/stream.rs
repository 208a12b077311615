//! Reads `stdout` or `stderr` from a position, through its rotated files and with its times. Blocks.
//!
//! A rotation moves the beginning of the file to `stdout.1`. Files are numbered here by the rotations before them, so
//! that number and an offset name a byte for good. An offset beyond the end of a rotated file leads into the next.

use std::io;
use std::time::{Duration, SystemTime};

use meros_proto::time::Timestamp;
use meros_runtime::task_output::{Times, rotations_file, times_file};
use serde::{Deserialize, Serialize};

use crate::files::{Sandbox, TaskFile};

/// The most that `--container-log-max-files` keeps.
const ROTATED_FILES_MAX: u64 = u8::MAX as u64;
/// A rotation that began longer ago was interrupted by the end of an agent.
const ROTATION_TIME_MAX: Duration = Duration::from_secs(60);
/// Of one mark in a file of times.
const MARK_BYTES: u64 = 16;

/// The place in a stream up to which it was read.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Position {
    pub(crate) file: u64,
    pub(crate) offset: u64,
    /// The bytes that were read of all files.
    pub(crate) total: u64,
    /// When the last of them arrived, in nanoseconds since 1970. 0: that isn't known.
    pub(crate) time: u64,
}

/// Consecutive bytes of a stream.
#[derive(Debug)]
pub(crate) struct Window {
    start: Position,
    /// Files before it were deleted unread.
    pub(crate) follows_gap: bool,
    pub(crate) bytes: Vec<u8>,
    pub(crate) end: End,
    /// One for each file.
    parts: Vec<Part>,
}

/// What follows a window.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum End {
    Nothing,
    More,
    MissingFile,
}

#[derive(Debug)]
struct Part {
    /// Where it begins in the window.
    index: usize,
    /// Where it begins in its file.
    offset: u64,
    times: Times,
}

struct Stream<'a> {
    sandbox: &'a Sandbox,
    name: &'a str,
    /// The number of the file that is being written.
    newest: u64,
}

/// # Errors
/// Such that may pass. [`io::ErrorKind::WouldBlock`] during a rotation.
pub(crate) fn read(
    sandbox: &Sandbox,
    name: &str,
    from: Position,
    bytes_max: usize,
) -> io::Result<Window> {
    let newest = rotations(sandbox, name)?;
    let window = Stream { sandbox, name, newest }.read(from, bytes_max);
    if rotations(sandbox, name)? == newest { window } else { Err(io::ErrorKind::WouldBlock.into()) }
}

impl Window {
    /// When a byte arrived, if that was recorded.
    pub(crate) fn time_at(&self, index: usize) -> Option<Timestamp> {
        let part = self.parts.iter().rfind(|part| part.index <= index)?;
        // A power failure can leave zeros in place of the last times.
        part.times.at(part.offset + (index - part.index) as u64).filter(|it| it.as_nanos() > 0)
    }

    /// The position after its first `length` bytes.
    pub(crate) fn position(&self, length: usize) -> Position {
        let Some(last) = length.checked_sub(1) else { return self.start };
        Position {
            file: self.start.file,
            offset: self.start.offset + length as u64,
            total: self.start.total + length as u64,
            time: self.time_at(last).map_or(0, Timestamp::as_nanos),
        }
    }
}

impl Stream<'_> {
    fn read(&self, from: Position, bytes_max: usize) -> io::Result<Window> {
        let (start, follows_gap) = self.locate(from)?;
        let mut window =
            Window { start, follows_gap, bytes: Vec::new(), end: End::Nothing, parts: Vec::new() };
        for number in start.file..=self.newest {
            let Some(file) = self.open(number)? else {
                window.end = if number == self.newest { End::Nothing } else { End::MissingFile };
                break;
            };
            let (index, offset) =
                (window.bytes.len(), if number == start.file { start.offset } else { 0 });
            let mut bytes = file.read(offset, bytes_max - index)?;
            if number == self.newest && index + bytes.len() < bytes_max && file.is_of_earlier_boot()
            {
                while bytes.pop_if(|byte| *byte == 0).is_some() {}
            }
            if !bytes.is_empty() {
                let times = self.times(number, offset, bytes.len() as u64)?;
                window.parts.push(Part { index, offset, times });
                window.bytes.extend(bytes);
            }
            if window.bytes.len() == bytes_max {
                window.end = End::More;
                break;
            }
        }
        Ok(window)
    }

    /// Finds the first byte from `from` on that still exists, and whether there is a gap before it. In doubt it is an
    /// earlier byte.
    fn locate(&self, from: Position) -> io::Result<(Position, bool)> {
        let beginning_of = |file| Position { file, offset: 0, ..from };
        let at = self.carry(from)?;
        if at.file >= self.newest {
            // The task may have emptied the file, or removed the count of rotations.
            let was_emptied =
                |file: TaskFile| file.length() < at.offset && !file.is_of_earlier_boot();
            let is_there =
                at.file == self.newest && !self.open(self.newest)?.is_some_and(was_emptied);
            return Ok((if is_there { at } else { beginning_of(self.newest) }, false));
        }
        for number in at.file.max(self.newest.saturating_sub(ROTATED_FILES_MAX))..self.newest {
            match self.open(number)? {
                None => {}
                Some(_) if number == at.file => return Ok((at, false)),
                Some(kept) => {
                    let found = self.pass_deleted(at, number, kept.length())?;
                    return Ok((found.unwrap_or(beginning_of(number)), found.is_none()));
                }
            }
        }
        Ok((beginning_of(self.newest), true))
    }

    /// Moves a position from the end of rotated files into the next ones.
    fn carry(&self, mut at: Position) -> io::Result<Position> {
        while at.file < self.newest
            && self.newest - at.file <= ROTATED_FILES_MAX
            && let Some(file) = self.open(at.file)?
            && let Some(offset) = at.offset.checked_sub(file.length())
        {
            at = Position { file: at.file + 1, offset, ..at };
        }
        Ok(at)
    }

    /// Fast output is rotated into many files at once, and the deleted ones may all have been read. They are taken to
    /// have had the `length` of the first that is `kept`, and the time of the last byte that was read must confirm it.
    fn pass_deleted(&self, at: Position, kept: u64, length: u64) -> io::Result<Option<Position>> {
        let deleted = (kept - at.file).saturating_mul(length);
        let Some(offset) = at.offset.checked_sub(deleted.saturating_add(1)) else {
            return Ok(None);
        };
        let last = self.carry(Position { file: kept, offset, ..at })?;
        let time = self.times(last.file, last.offset, 1)?.at(last.offset);
        let is_there = self.open(last.file)?.is_some_and(|file| last.offset < file.length());
        let is_confirmed = is_there && time == Some(Timestamp::from_nanos(at.time));
        Ok(is_confirmed.then_some(Position { offset: last.offset + 1, ..last }))
    }

    /// The times of `length` bytes. Without rotation their file grows without limit, so it is searched.
    fn times(&self, number: u64, offset: u64, length: u64) -> io::Result<Times> {
        let mut times = Times::default();
        if let Some(marks) = self.sandbox.file(&times_file(&self.name_of(number)))? {
            let first = marks_up_to(&marks, offset)?.saturating_sub(1);
            // Each byte has at most one.
            let count =
                marks_up_to(&marks, offset + length)?.saturating_sub(first).clamp(1, length + 1);
            times.extend(&marks.read(first * MARK_BYTES, (count * MARK_BYTES) as usize)?);
        }
        Ok(times)
    }

    fn open(&self, number: u64) -> io::Result<Option<TaskFile>> {
        self.sandbox.file(&self.name_of(number))
    }

    fn name_of(&self, number: u64) -> String {
        match self.newest - number {
            0 => self.name.to_owned(),
            age => format!("{}.{age}", self.name),
        }
    }
}

/// The number of rotations so far.
fn rotations(sandbox: &Sandbox, name: &str) -> io::Result<u64> {
    let Some(count) = sandbox.file(&rotations_file(name))? else { return Ok(0) };
    let age = SystemTime::now().duration_since(count.metadata.modified()?);
    match count.length() % 2 == 1 && age.unwrap_or_else(|it| it.duration()) < ROTATION_TIME_MAX {
        true => Err(io::ErrorKind::WouldBlock.into()),
        false => Ok(count.length().div_ceil(2)),
    }
}

/// How many marks are at `offset` or before it.
fn marks_up_to(marks: &TaskFile, offset: u64) -> io::Result<u64> {
    let (mut low, mut high) = (0, marks.length() / MARK_BYTES);
    while low < high {
        let (middle, mut mark) = (low.midpoint(high), Times::default());
        mark.extend(&marks.read(middle * MARK_BYTES, MARK_BYTES as usize)?);
        match mark.first().is_some_and(|(start, _)| start <= offset) {
            true => low = middle + 1,
            false => high = middle,
        }
    }
    Ok(low)
}

#[cfg(test)]
mod tests;
