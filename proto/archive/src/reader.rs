//! What the `tar` crate doesn't check: it keeps headers of any length in memory, and takes the end of its input for
//! that of the archive.

use std::cell::Cell;
use std::io::{self, Read};

/// For the headers of one entry, with its long names.
const HEADER_BYTES_MAX: u64 = 1 << 20;

/// How much may still be read.
pub(crate) struct Allowance(Cell<u64>);

pub(crate) struct Strict<'a, R> {
    input: R,
    allowance: &'a Allowance,
}

impl Allowance {
    pub(crate) fn new() -> Self {
        Self(Cell::new(HEADER_BYTES_MAX))
    }

    pub(crate) fn reader<R>(&self, input: R) -> Strict<'_, R> {
        Strict { input, allowance: self }
    }

    /// Lifts the limit while an entry's contents are read.
    pub(crate) fn lifted<T>(&self, read: impl FnOnce() -> T) -> T {
        self.0.set(u64::MAX);
        let result = read();
        self.0.set(HEADER_BYTES_MAX);
        result
    }
}

impl<R: Read> Read for Strict<'_, R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let length = self.input.read(buffer)?;
        if length == 0 && !buffer.is_empty() {
            return Err(io::Error::other("the archive is incomplete"));
        }
        let rest = self.allowance.0.get().checked_sub(length as u64);
        self.allowance
            .0
            .set(rest.ok_or_else(|| io::Error::other("an entry's header is too long"))?);
        Ok(length)
    }
}
