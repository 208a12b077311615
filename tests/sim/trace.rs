//! The trace of a run: a running hash, and text on request.

use std::fmt::Display;

use crate::clock::Time;

/// The trace of one run. Two runs of a seed have the same.
#[derive(Debug)]
pub(crate) struct Trace {
    hash: u64,
    lines: u64,
    shown: bool,
}

impl Trace {
    /// With `shown`, every line is printed.
    pub(crate) fn new(shown: bool) -> Self {
        Self { hash: 0xcbf2_9ce4_8422_2325, lines: 0, shown }
    }

    /// The hash of everything so far.
    pub(crate) fn hash(&self) -> u64 {
        self.hash
    }

    /// The number of events.
    pub(crate) fn lines(&self) -> u64 {
        self.lines
    }

    /// Whether the trace is printed.
    pub(crate) fn is_shown(&self) -> bool {
        self.shown
    }

    /// Adds an event. `what` and `bytes` identify it in the hash; `text` is for people.
    pub(crate) fn note<T: Display>(
        &mut self,
        now: Time,
        what: u64,
        bytes: &[u8],
        text: impl FnOnce() -> T,
    ) {
        self.mix(now.0);
        self.mix(what);
        let (chunks, rest) = bytes.as_chunks::<8>();
        for chunk in chunks {
            self.mix(u64::from_le_bytes(*chunk));
        }
        let mut last = [0; 8];
        last[..rest.len()].copy_from_slice(rest);
        self.mix(u64::from_le_bytes(last) ^ (bytes.len() as u64) << 56);
        self.lines += 1;
        if self.shown {
            println!("{now} {}", text());
        }
    }

    fn mix(&mut self, word: u64) {
        self.hash = (self.hash ^ word).wrapping_mul(0x0000_0100_0000_01b3).rotate_left(23);
    }
}
