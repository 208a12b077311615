//! When a task's lines arrived, for `--since` and `--timestamps`.

use meros_draft::units;
use meros_proto::time::Timestamp;
use meros_runtime::clock::Clock;
use meros_runtime::task_output::{Times, times_file};

use super::sandbox_file::SandboxFile;
use crate::failure::Failure;

/// A smaller number is a span without its unit rather than a time before 2001.
const SECONDS_MIN: f64 = 1e9;

/// The times of one file, as far as they were read.
#[derive(Default)]
pub(super) struct LineTimes {
    offset: u64,
    pub(super) times: Times,
    is_in_line: bool,
}

impl LineTimes {
    pub(super) async fn read(output: &SandboxFile) -> Result<Self, Failure> {
        let mut times = Self::default();
        times.update(output).await.map(|()| times)
    }

    /// Reads the times of all that `output` has now.
    pub(super) async fn update(&mut self, output: &SandboxFile) -> Result<(), Failure> {
        let file = output.beside(&times_file(output.name()));
        loop {
            let piece = file.read(self.offset, None).await?;
            match self.times.extend(&piece.data) {
                0 if piece.size < self.offset => self.forget(),
                0 => return Ok(()),
                length => self.offset += length as u64,
            }
        }
    }

    /// The file was rotated, or another one follows.
    pub(super) fn forget(&mut self) {
        (self.offset, self.times) = (0, Times::default());
    }

    /// Puts its time before each line that begins in `data`, which is at `offset` of the stream.
    pub(super) fn stamp(&mut self, mut offset: u64, data: &[u8]) -> Vec<u8> {
        let mut stamped = Vec::with_capacity(data.len());
        for line in data.split_inclusive(|byte| *byte == b'\n') {
            if let (false, Some(time)) = (self.is_in_line, self.times.at(offset)) {
                stamped.extend(format!("{time} ").bytes());
            }
            stamped.extend(line);
            self.is_in_line = !line.ends_with(b"\n");
            offset += line.len() as u64;
        }
        stamped
    }
}

/// Parses `--since`: a span before now, a time, or seconds since 1970.
pub(super) fn since(text: &str) -> Result<Timestamp, String> {
    let seconds =
        text.parse().ok().filter(|seconds| (SECONDS_MIN..SECONDS_MIN * 10.0).contains(seconds));
    let ago = || units::span(text).ok().map(|span| Clock::start().now().wall - span);
    seconds.map(Timestamp::from_secs_f64).or_else(|| Timestamp::parse(text)).or_else(ago).ok_or_else(|| {
        "write a span such as 10m, a time with its zone such as 2030-01-31T09:00:00Z, or seconds since 1970"
            .to_owned()
    })
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn since_is_a_span_a_time_or_seconds() {
        let time = Ok(Timestamp::from_millis(1_700_000_000_000));
        for text in ["1700000000", "2023-11-14T22:13:20Z", "2023-11-14 23:13:20+01:00"] {
            assert_eq!(since(text), time, "{text}");
        }
        let ago = || Clock::start().now().wall - Duration::from_mins(90);
        let (before, found, after) = (ago(), since("1h30m").expect("a span"), ago());
        assert!((before..=after).contains(&found));
        for text in ["", "10", "yesterday", "2023-11-14T22:13:20", "inf"] {
            assert!(since(text).is_err(), "{text}");
        }
    }
}
