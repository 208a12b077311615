//! One source's turn: makes messages of its next output, up to a fixed amount. Blocks.

use std::io;
use std::path::Path;
use std::sync::Arc;

use meros_proto::ids::ContainerId;
use meros_proto::time::Timestamp;
use meros_runtime::task_output::STREAMS;
use tracing::debug;

use crate::files::{self, Sandbox};
use crate::message::{Envelope, Format, Kind, Line};
use crate::origin::Origin;
use crate::stream::{self, End, Position, Window};

/// A stream's turn ends with the message that reaches this size.
const TURN_BYTES: usize = 32 << 10;

#[derive(Debug)]
pub(crate) struct Turn {
    pub(crate) container: ContainerId,
    pub(crate) origin: Arc<Origin>,
    /// Of standard output and standard error. Taking the turn advances them.
    pub(crate) positions: [Position; 2],
    /// Its files are complete.
    pub(crate) has_ended: bool,
}

/// What a turn has to send.
#[derive(Debug, Default)]
pub(crate) struct Batch {
    pub(crate) bytes: Vec<u8>,
    pub(crate) messages: u64,
    /// Those of the messages that say that output is missing.
    pub(crate) gaps: u64,
    /// The source needs another turn.
    pub(crate) has_more: bool,
    /// A file couldn't be read, and no write may follow that reports when it can.
    pub(crate) is_postponed: bool,
}

impl Turn {
    pub(crate) fn take(&mut self, work_dir: &Path, envelope: &Envelope, now: Timestamp) -> Batch {
        let (outer, mut batch) = (work_dir.join(&self.origin.sandbox), Batch::default());
        match Sandbox::open(&outer, &self.container) {
            Ok(Some(sandbox)) => {
                let bytes_max = TURN_BYTES.max(2 * envelope.message_bytes);
                for (index, name) in STREAMS.into_iter().enumerate() {
                    match stream::read(&sandbox, name, self.positions[index], bytes_max) {
                        Ok(window) => self.add_lines(&mut batch, envelope, index, &window, now),
                        Err(error) => self.postpone(&mut batch, &error),
                    }
                }
            }
            Ok(None) if self.has_ended && files::is_missing(&outer) => {
                let text =
                    "the sandbox was deleted, and its last output may not have been forwarded";
                self.add_gap(&mut batch, envelope, 0, text.to_owned(), now);
            }
            Ok(None) => {}
            Err(error) => self.postpone(&mut batch, &error),
        }
        batch
    }

    fn add_lines(
        &mut self,
        batch: &mut Batch,
        envelope: &Envelope,
        index: usize,
        window: &Window,
        now: Timestamp,
    ) {
        let total = self.positions[index].total;
        if window.follows_gap {
            let text =
                format!("rotation deleted a part of {} before it was forwarded", STREAMS[index]);
            self.add_gap(batch, envelope, total, text, now);
        }
        let format = Format::new(envelope, &self.origin, [Kind::Stdout, Kind::Stderr][index]);
        let is_all =
            window.end == End::MissingFile || (window.end == End::Nothing && self.has_ended);
        let (full, mut used) = (batch.bytes.len() + TURN_BYTES, 0);
        while batch.bytes.len() < full
            && let Some(line) = format.first_line(&window.bytes[used..], is_all)
        {
            // A task can write its times too, and receivers don't parse a message from a distant future.
            let time = window.time_at(used).map_or(now, |time| time.min(now));
            format.append(&mut batch.bytes, time, total + used as u64, &line);
            batch.messages += 1;
            used += line.length;
        }
        batch.has_more |= batch.bytes.len() >= full || window.end != End::Nothing;
        self.positions[index] = window.position(used);
    }

    fn add_gap(
        &self,
        batch: &mut Batch,
        envelope: &Envelope,
        offset: u64,
        text: String,
        now: Timestamp,
    ) {
        let line = Line { text, length: 0, is_partial: false };
        Format::new(envelope, &self.origin, Kind::Notice).append(
            &mut batch.bytes,
            now,
            offset,
            &line,
        );
        batch.messages += 1;
        batch.gaps += 1;
    }

    fn postpone(&self, batch: &mut Batch, error: &io::Error) {
        debug!(%error, container = %self.container, "output can't be read at this moment");
        batch.is_postponed = true;
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    fn take(work_dir: &Path, positions: &mut [Position; 2], has_ended: bool) -> (String, Batch) {
        let (namespace, app, task) = ("n".into(), "a".into(), "t".into());
        let origin = Arc::new(Origin { namespace, app, task, sandbox: "box".into() });
        let container = ContainerId::parse("c").expect("an id");
        let mut turn = Turn { container, origin, positions: *positions, has_ended };
        let envelope = Envelope { hostname: "h".into(), facility: 1, message_bytes: 8_000 };
        let batch = turn.take(work_dir, &envelope, Timestamp::default());
        *positions = turn.positions;
        (String::from_utf8_lossy(&batch.bytes).into_owned(), batch)
    }

    #[test]
    fn a_flood_of_empty_lines_gets_no_longer_turn_and_leaves_room_for_the_other_stream() {
        let dir = tempfile::tempdir().expect("a temporary directory");
        fs::create_dir(dir.path().join("box")).expect("writable");
        fs::write(dir.path().join("box/stdout"), [b'\n'; 100_000]).expect("writable");
        fs::write(dir.path().join("box/stderr"), "wrong\n").expect("writable");
        let (sent, batch) = take(dir.path(), &mut Default::default(), false);
        assert!(batch.has_more && sent.len() < TURN_BYTES + 500 && sent.ends_with("] wrong"));
    }

    #[test]
    fn an_open_line_waits_for_the_end_and_a_deleted_sandbox_is_a_gap() {
        let (dir, mut positions) = (tempfile::tempdir().expect("a directory"), Default::default());
        assert_eq!(take(dir.path(), &mut positions, false).0, "");
        fs::create_dir(dir.path().join("box")).expect("writable");
        fs::write(dir.path().join("box/stdout"), "one\ntw").expect("writable");
        for (has_ended, end) in [(false, "offset=\"0\"] one"), (true, "offset=\"4\"] tw")] {
            let (sent, batch) = take(dir.path(), &mut positions, has_ended);
            assert!(sent.ends_with(end) && batch.messages == 1 && !batch.has_more, "{sent}");
        }
        fs::remove_dir_all(dir.path().join("box")).expect("it exists");
        let (sent, batch) = take(dir.path(), &mut positions, true);
        assert!(sent.contains(" t meros [") && batch.gaps == 1, "{sent}");
    }
}
