//! Watches where HTTP/1 requests begin and end, in the bytes that hyper reads.
//!
//! hyper doesn't tell whether a request had both `Content-Length` and `Transfer-Encoding`, which we refuse, nor
//! whether it is between two requests, when we take its buffers away. This only observes: hyper alone decides
//! what a request contains. After anything unusual it counts no more requests, and these are refused.

/// Only the start of a line matters.
const LINE_BYTES: usize = 64;

#[derive(Debug, Default, PartialEq)]
pub(crate) struct Framing {
    state: State,
    /// Complete heads with an unambiguous length.
    pub(crate) heads: u64,
    /// The start of a line that goes on in the next read.
    partial: Vec<u8>,
}

#[derive(Debug, Default, Clone, Copy, PartialEq)]
enum State {
    #[default]
    Between,
    Head(Length),
    Body(u64),
    ChunkSize,
    Chunk(u64),
    ChunkEnd,
    Trailers,
    Lost,
}

#[derive(Debug, Clone, Copy, PartialEq)]
enum Length {
    Unstated,
    Bytes(u64),
    Chunked,
}

impl Framing {
    pub(crate) fn is_between(&self) -> bool {
        self.state == State::Between && self.partial.is_empty()
    }

    pub(crate) fn is_in_body(&self) -> bool {
        !matches!(self.state, State::Between | State::Head(_) | State::Lost)
    }

    pub(crate) fn observe(&mut self, mut bytes: &[u8]) {
        while !bytes.is_empty() {
            let count = bytes.len() as u64;
            let (state, used) = match self.state {
                State::Lost => return,
                State::Body(left) if left > count => (State::Body(left - count), bytes.len()),
                State::Body(left) => (State::Between, left as usize),
                State::Chunk(left) if left > count => (State::Chunk(left - count), bytes.len()),
                State::Chunk(left) => (State::ChunkEnd, left as usize),
                _ => self.read_line(bytes),
            };
            (self.state, bytes) = (state, &bytes[used..]);
        }
    }

    fn read_line(&mut self, bytes: &[u8]) -> (State, usize) {
        let end = memchr::memchr(b'\n', bytes);
        let start = &bytes[..end.unwrap_or(bytes.len()).min(LINE_BYTES - self.partial.len())];
        let Some(end) = end else {
            self.partial.extend(start);
            return (self.state, bytes.len());
        };
        let next = if self.partial.is_empty() {
            self.after(start)
        } else {
            let line = [&std::mem::take(&mut self.partial), start].concat();
            self.after(&line)
        };
        (next.unwrap_or(State::Lost), end + 1)
    }

    fn after(&mut self, line: &[u8]) -> Option<State> {
        Some(match (self.state, line) {
            (State::Between, b"" | b"\r") | (State::Trailers, b"\r") => State::Between,
            (State::Between, _) => State::Head(Length::Unstated),
            (State::Head(length), b"" | b"\r") => {
                self.heads += 1;
                match length {
                    Length::Unstated | Length::Bytes(0) => State::Between,
                    Length::Bytes(count) => State::Body(count),
                    Length::Chunked => State::ChunkSize,
                }
            }
            (State::Head(length), _) => match (length, stated_length(line)?) {
                (length, Length::Unstated) | (Length::Unstated, length) => State::Head(length),
                _ => return None,
            },
            (State::ChunkSize, _) => {
                match number(&line[..memchr::memchr2(b';', b'\r', line)?], 16)? {
                    0 => State::Trailers,
                    count => State::Chunk(count),
                }
            }
            (State::ChunkEnd, b"\r") => State::ChunkSize,
            (State::Trailers, _) if line.ends_with(b"\r") || line.len() == LINE_BYTES => {
                State::Trailers
            }
            _ => return None,
        })
    }
}

fn stated_length(line: &[u8]) -> Option<Length> {
    let value = |name: &[u8]| {
        line.split_at_checked(name.len()).filter(|it| it.0.eq_ignore_ascii_case(name))
    };
    match value(b"content-length:") {
        Some(_) if line.len() == LINE_BYTES => None,
        Some((_, digits)) => number(digits, 10).map(Length::Bytes),
        None if value(b"transfer-encoding:").is_some() => Some(Length::Chunked),
        None => Some(Length::Unstated),
    }
}

fn number(digits: &[u8], radix: u32) -> Option<u64> {
    let digits = str::from_utf8(digits.trim_ascii()).ok().filter(|it| !it.starts_with('+'))?;
    u64::from_str_radix(digits, radix).ok()
}
