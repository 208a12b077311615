//! When each part of a stream's file arrived. Pure.
//!
//! Format 1 is a sequence of marks. Each has two little-endian `u64`: an offset in the stream's
//! file, and the nanoseconds since 1970 at which the bytes from there on arrived. A mark replaces
//! the earlier ones at or beyond its offset, because the stream's file was shortened in between.

use meros_proto::time::Timestamp;

pub(super) const MARK_BYTES: u64 = 16;
pub(super) const SUFFIX: &str = ".times-v1";

/// The name of the file with the times of a stream such as `stdout`.
pub fn times_file(stream: &str) -> String {
    format!(".{stream}{SUFFIX}")
}

/// Offsets and their times, by rising offset.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Times(Vec<(u64, Timestamp)>);

impl Times {
    /// Adds the whole marks at the beginning of `bytes`, and returns how many bytes they have.
    pub fn extend(&mut self, bytes: &[u8]) -> usize {
        let marks = bytes.as_chunks::<8>().0.as_chunks::<2>().0;
        for [offset, nanos] in marks {
            self.push(
                u64::from_le_bytes(*offset),
                Timestamp::from_nanos(u64::from_le_bytes(*nanos)),
            );
        }
        size_of_val(marks)
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The first mark.
    pub fn first(&self) -> Option<(u64, Timestamp)> {
        self.0.first().copied()
    }

    /// Drops the marks that only concern the bytes before `offset`.
    pub fn forget_before(&mut self, offset: u64) {
        self.0.drain(..self.0.partition_point(|(start, _)| *start <= offset).saturating_sub(1));
    }

    /// When the byte at `offset` arrived. Bytes before the first mark have that mark's time.
    pub fn at(&self, offset: u64) -> Option<Timestamp> {
        let after = self.0.partition_point(|(start, _)| *start <= offset);
        self.0.get(after.saturating_sub(1)).map(|(_, time)| *time)
    }

    /// The offset of the first byte that arrived at `since` or later.
    pub fn first_since(&self, since: Timestamp) -> Option<u64> {
        // The clock may have been set back, so the times aren't sorted.
        let index = self.0.iter().position(|(_, time)| *time >= since)?;
        Some(if index == 0 { 0 } else { self.0[index].0 })
    }

    /// The marks of the stream's file without its first `removed` bytes.
    pub(super) fn encode_without(&self, removed: u64) -> Vec<u8> {
        let first = self.0.partition_point(|(start, _)| *start <= removed).saturating_sub(1);
        let kept = self.0[first..].iter();
        kept.flat_map(|(offset, time)| encode(offset.saturating_sub(removed), *time)).collect()
    }

    fn push(&mut self, offset: u64, time: Timestamp) {
        self.0.truncate(self.0.partition_point(|(start, _)| *start < offset));
        self.0.push((offset, time));
    }
}

pub(super) fn encode(offset: u64, time: Timestamp) -> Vec<u8> {
    [offset.to_le_bytes(), time.as_nanos().to_le_bytes()].concat()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn times(marks: &[(u64, u64)]) -> Times {
        Times(marks.iter().map(|(offset, at)| (*offset, Timestamp::from_nanos(*at))).collect())
    }

    fn decode(bytes: &[u8]) -> Times {
        let mut times = Times::default();
        times.extend(bytes);
        times
    }

    #[test]
    fn the_bytes_of_format_1_are_these() {
        let bytes = b"\x05\0\0\0\0\0\0\0\x01\x02\0\0\0\0\0\0half";
        assert_eq!(encode(5, Timestamp::from_nanos(0x201)), bytes[..16]);
        assert_eq!(Times::default().extend(bytes), 16);
        assert_eq!(decode(bytes), times(&[(5, 0x201)]));
        assert!(
            crate::task_output::is_hidden_file(&times_file("stderr"))
                && !crate::task_output::is_hidden_file(".other.times-v1")
        );
    }

    #[test]
    fn offsets_and_times_are_found_by_each_other() {
        let times = times(&[(4, 10), (8, 20), (20, 30)]);
        for (offset, at) in [(0, 10), (7, 10), (8, 20), (19, 20), (99, 30)] {
            assert_eq!(times.at(offset), Some(Timestamp::from_nanos(at)), "{offset}");
        }
        for (since, offset) in [(10, Some(0)), (11, Some(8)), (30, Some(20)), (31, None)] {
            assert_eq!(times.first_since(Timestamp::from_nanos(since)), offset, "{since}");
        }
    }

    #[test]
    fn the_mark_of_an_offset_is_not_forgotten() {
        for (offset, first) in [(0, 4), (7, 4), (8, 8), (19, 8), (99, 20)] {
            let mut times = times(&[(4, 10), (8, 20), (20, 30)]);
            times.forget_before(offset);
            assert_eq!(times.first().map(|(start, _)| start), Some(first), "{offset}");
        }
    }

    #[test]
    fn marks_follow_a_file_that_was_shortened() {
        let before = times(&[(0, 10), (8, 20), (20, 30)]);
        assert_eq!(decode(&before.encode_without(9)), times(&[(0, 20), (11, 30)]));
        let truncated = [before.encode_without(0), encode(8, Timestamp::from_nanos(40))].concat();
        assert_eq!(decode(&truncated), times(&[(0, 10), (8, 40)]));
    }
}
