//! Finds where to go on when output comes from two sources that overlap.
//!
//! After an agent's restart, the daemon has kept output that is partly in the sandbox already. Its pieces have times
//! and the sandbox's file has none but its last, so that the place is where the contents agree.

use std::time::Duration;

use meros_proto::time::Timestamp;

/// The times of files go in steps, and may be so much earlier than those of the daemon.
const CLOCK_STEP: Duration = Duration::from_millis(20);
/// A daemon that ends may have sent so many last lines to the file without logging them.
const UNLOGGED_LINES_MAX: usize = 8;

/// Output of one stream that the daemon has kept: all bytes, and where and when each piece began.
#[derive(Debug, Default)]
pub(super) struct Kept {
    pub(super) bytes: Vec<u8>,
    pieces: Vec<(usize, Timestamp)>,
}

impl Kept {
    pub(super) fn push(&mut self, at: Timestamp, bytes: &[u8]) {
        self.pieces.push((self.bytes.len(), at));
        self.bytes.extend_from_slice(bytes);
    }

    /// The bytes from `first` on, in runs that each came within one millisecond.
    pub(super) fn runs_from(&self, first: usize) -> impl Iterator<Item = (Timestamp, &[u8])> {
        let runs =
            || self.pieces.chunk_by(|a, b| a.1.as_millis() == b.1.as_millis()).map(|run| run[0]);
        let ends = runs().skip(1).map(|(start, _)| start).chain([self.bytes.len()]);
        let new = runs().zip(ends).filter(move |(_, end)| *end > first);
        new.map(move |((start, at), end)| (at, &self.bytes[start.max(first)..end]))
    }

    /// How many bytes came at `since` or later.
    pub(super) fn bytes_since(&self, since: Timestamp) -> usize {
        let first = self.pieces.partition_point(|(_, at)| *at < since);
        self.pieces.get(first).map_or(0, |(start, _)| self.bytes.len() - start)
    }

    /// The first byte that isn't in a file that ends with `tail` and was last written at `written`.
    pub(super) fn first_new(&self, tail: &[u8], written: Timestamp) -> usize {
        if tail.is_empty() {
            return 0;
        }
        // What came later than the last write can't be in the file, but for the beginning of a line that wasn't
        // complete then: such a line has the time of its end.
        let piece_after = |time: Timestamp| self.pieces.partition_point(|(_, at)| *at <= time);
        let start_of =
            |piece: usize| self.pieces.get(piece).map_or(self.bytes.len(), |(start, _)| *start);
        let later = piece_after(written);
        let newest = start_of(later);
        let last_line =
            tail.iter().rposition(|byte| *byte == b'\n').map_or(tail, |at| &tail[at + 1..]);
        let next = &self.bytes[newest..start_of(later + 1)];
        if !last_line.is_empty() && next.len() > last_line.len() && next.starts_with(last_line) {
            return newest + last_line.len();
        }
        if newest > 0 && agree(tail, &self.bytes, newest) {
            return newest;
        }
        let newest = start_of(piece_after(written + CLOCK_STEP));
        let line_ends = (1..tail.len()).rev().filter(|end| tail[end - 1] == b'\n');
        let ends = [tail.len()].into_iter().chain(line_ends.take(UNLOGGED_LINES_MAX));
        let mut positions = ends.map(|end| overlap(&tail[..end], &self.bytes, newest));
        positions.find(|position| *position > 0).unwrap_or_default()
    }
}

/// The greatest position up to `newest` at which `stream` stands where `written` ends.
pub(super) fn overlap(written: &[u8], stream: &[u8], newest: usize) -> usize {
    let mut positions = (0..=newest.min(stream.len())).rev();
    // All of `written` is compared where possible: a position near the start has less to compare and may be chance.
    positions.find(|position| agree(written, stream, *position)).unwrap_or_default()
}

/// Whether `written` ends with what stands before a position of `stream`, as far as both go.
fn agree(written: &[u8], stream: &[u8], position: usize) -> bool {
    let common = position.min(written.len());
    stream[position - common..position] == written[written.len() - common..]
}

#[cfg(test)]
mod tests {
    use super::*;

    fn kept(pieces: &[(u64, &str)]) -> Kept {
        let mut kept = Kept::default();
        pieces
            .iter()
            .for_each(|(at, text)| kept.push(Timestamp::from_millis(*at), text.as_bytes()));
        kept
    }

    #[test]
    fn a_file_goes_on_after_its_last_byte() {
        let lines = [(1, "a\n"), (2, "b\n"), (3, "c\n"), (4, "d\n")];
        for (kept_lines, file, written, rest) in [
            (&lines[..], "", 0, "a\nb\nc\nd\n"),
            (&lines[..], "fetched\n", 0, "a\nb\nc\nd\n"),
            (&lines[..], "fetched\na\nb\n", 2, "c\nd\n"),
            (&lines[..], "a\nb\nc\nd\n", 9, ""),
            // Written late: more was kept at the time than is in the file.
            (&lines[..], "a\nb\n", 9, "c\nd\n"),
            // The daemon has dropped the beginning.
            (&lines[2..], "a\nb\nc\n", 3, "d\n"),
            (&lines[2..], "a\n", 1, "c\nd\n"),
            // The daemon has ended before it logged the last line.
            (&[(1, "a\n"), (2, "b\n"), (90, "d\n")], "a\nb\nc\n", 3, "d\n"),
            // The file's time is a little too early.
            (&lines[..], "a\nb\nc\nd\n", 3, ""),
            (&lines[..1], "a\n", 0, ""),
            // Lines that are all alike: the times decide.
            (&[(1, "x\n"), (2, "x\n"), (3, "x\n")], "x\nx\n", 2, "x\n"),
            // The agent ended in the middle of a write.
            (&lines[..], "a\nb", 2, "\nc\nd\n"),
            // A line that was completed later.
            (&[(1, "a\n"), (7, "password: ok\n")], "a\npassword: ", 5, "ok\n"),
            (&[(70, "a blank\n")], "a\n", 5, "a blank\n"),
        ] {
            let kept = kept(kept_lines);
            let from = kept.first_new(file.as_bytes(), Timestamp::from_millis(written));
            assert_eq!(
                String::from_utf8_lossy(&kept.bytes[from..]),
                rest,
                "{file:?} {kept_lines:?}"
            );
        }
    }

    #[test]
    fn what_is_new_keeps_its_times() {
        let kept = kept(&[(1, "a\n"), (2, "b\n"), (2, "c\n"), (9, "d\n")]);
        let runs = Vec::from_iter(kept.runs_from(3).map(|(at, bytes)| (at.as_millis(), bytes)));
        assert_eq!(runs, [(2, &b"\nc\n"[..]), (9, b"d\n")]);
    }

    #[test]
    fn live_output_goes_on_after_what_was_kept() {
        for (written, live, newest, from) in [
            ("a\nb\nc\n", "b\nc\nd\n", 6, 4),
            ("a\n", "b\n", 2, 0),
            ("a\n", "", 0, 0),
            ("a\nb\n", "b\nc\n", 0, 0),
        ] {
            assert_eq!(
                overlap(written.as_bytes(), live.as_bytes(), newest),
                from,
                "{written:?} {live:?}"
            );
        }
    }
}
