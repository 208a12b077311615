//! The lines of a task's two streams, in the order of their recorded times.
//!
//! Without times, as for a task that release 0.2.0 has started, standard output comes first.
//!
//! Times have a resolution of 10 ms. The streams are two pipes, so lines that a task writes to both
//! within about 2 ms may change places. The fetcher's lines about successful downloads are left
//! out.

use std::collections::VecDeque;
use std::rc::Rc;

use meros_cli_shared::client::api::Api;
use meros_cli_shared::failure::Failure;
use meros_proto::time::Timestamp;

use super::sandbox_file::SandboxFile;
use super::stream::{Fragment, Next, Start, Stream};

/// How the lines begin that the agent's fetcher writes before the task starts. Its failures are shown.
const FETCHED: &[u8] = b"Fetched '";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    Stdout,
    Stderr,
}

/// Which lines are wanted.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Selection {
    /// `None`: both streams.
    pub(super) only: Option<Kind>,
    pub(super) tail: Option<u64>,
    pub(super) since: Option<Timestamp>,
    pub(super) until: Option<Timestamp>,
}

/// A line, or a part of one.
pub(super) struct Line {
    pub(super) kind: Kind,
    pub(super) time: Option<Timestamp>,
    pub(super) is_start: bool,
    pub(super) bytes: Vec<u8>,
}

pub(super) struct TaskLog {
    task: String,
    selection: Selection,
    sides: Vec<Side>,
    /// Each stream begins at its own tail, so together they have so many lines too many.
    surplus: u64,
    /// Whether the agent had one of the files.
    pub(super) exists: bool,
}

struct Side {
    kind: Kind,
    stream: Stream,
    unread: VecDeque<Fragment>,
    /// It had nothing more after the other stream was last read, so that one's lines are next.
    is_drained: bool,
    /// Within a line: whether that is shown.
    current: Option<bool>,
    has_own_lines: bool,
}

impl TaskLog {
    /// It ends where the output ends now, until [`TaskLog::follow_on`].
    pub(super) async fn open(
        task: &str,
        agent: &Rc<Api>,
        sandbox: &str,
        selection: Selection,
    ) -> Result<Self, Failure> {
        let start = selection.tail.map(Start::Tail).or(selection.since.map(Start::Since));
        let (mut sides, mut lines, mut exists) = (Vec::new(), 0_u64, false);
        for (kind, name) in [(Kind::Stdout, "stdout"), (Kind::Stderr, "stderr")] {
            if selection.only.is_some_and(|only| only != kind) {
                continue;
            }
            let file = SandboxFile { agent: Rc::clone(agent), path: format!("{sandbox}/{name}") };
            let (stream, found) = Stream::open(file, start.unwrap_or(Start::Oldest)).await?;
            (lines, exists) = (lines + found.lines, exists || found.exists);
            let unread = VecDeque::new();
            let (is_drained, current, has_own_lines) = (false, None, false);
            sides.push(Side { kind, stream, unread, is_drained, current, has_own_lines });
        }
        let surplus = lines.saturating_sub(selection.tail.unwrap_or(0));
        Ok(Self { task: task.to_owned(), selection, sides, surplus, exists })
    }

    pub(super) fn follow_on(&mut self, agent: &Rc<Api>) {
        for side in &mut self.sides {
            side.stream.follow_on(agent);
            side.is_drained = false;
        }
    }

    /// `None`: there is nothing more for now.
    pub(super) async fn next(&mut self) -> Result<Option<Line>, Failure> {
        loop {
            self.read().await?;
            let sides = self.sides.iter_mut().filter(|side| !side.unread.is_empty());
            let Some(side) = sides.min_by_key(|side| side.next_time()) else { return Ok(None) };
            let (is_note, is_start) = (side.is_at_note(), side.current.is_none());
            let Some(Fragment { bytes, time, .. }) = side.unread.pop_front() else { continue };
            let is_shown = side.current.unwrap_or_else(|| {
                side.has_own_lines |= !is_note;
                // Without times it is unknown which lines are the last, so each stream keeps its own.
                let is_surplus = self.surplus > 0 && (time.is_some() || is_note);
                self.surplus -= u64::from(is_surplus);
                !is_surplus && !is_note && time.is_none_or(|time| self.selection.covers(time))
            });
            side.current = (!bytes.ends_with(b"\n")).then_some(is_shown);
            if is_shown {
                return Ok(Some(Line { kind: side.kind, time, is_start, bytes }));
            }
        }
    }

    /// Reads until the next line of each stream is known.
    async fn read(&mut self) -> Result<(), Failure> {
        let is_unknown = |side: &&mut Side| side.unread.is_empty() && !side.is_drained;
        while let Some(side) = self.sides.iter_mut().find(is_unknown) {
            match side.stream.next().await? {
                Next::Data(fragments) => {
                    side.unread = fragments;
                    self.sides.iter_mut().for_each(|side| side.is_drained = false);
                }
                Next::Gap => {
                    errln!(
                        "warning: rotation has deleted output of {} before it was read",
                        self.task
                    );
                }
                Next::Nothing => side.is_drained = true,
            }
        }
        Ok(())
    }
}

impl Side {
    /// What was there before the task's output is the oldest.
    fn next_time(&self) -> Option<Timestamp> {
        self.unread.front().filter(|it| !it.is_unmarked)?.time
    }

    fn is_at_note(&self) -> bool {
        let is_note = |it: &Fragment| it.is_unmarked && it.bytes.starts_with(FETCHED);
        self.kind == Kind::Stderr && !self.has_own_lines && self.unread.front().is_some_and(is_note)
    }
}

impl Selection {
    fn covers(&self, time: Timestamp) -> bool {
        self.since.is_none_or(|since| since <= time) && self.until.is_none_or(|until| time <= until)
    }
}
