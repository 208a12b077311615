//! Numbers events, and keeps the latest for clients that come back with `Last-Event-ID`.

use std::collections::VecDeque;

use bytes::Bytes;
use serde_json::Value;

const BYTES_MAX: usize = 8 << 20;

/// The events of one term.
pub(crate) struct History {
    /// Starts each id, so that those of another term are recognised.
    term: String,
    /// The number of the newest event.
    last: usize,
    /// Types and frames, without gaps up to the newest.
    kept: VecDeque<(&'static str, Bytes)>,
    bytes: usize,
}

impl History {
    pub(crate) fn new(started_millis: u64) -> Self {
        Self { term: format!("{started_millis}-"), last: 0, kept: VecDeque::new(), bytes: 0 }
    }

    /// Whether any client can have an id of this term.
    pub(crate) fn has_begun(&self) -> bool {
        self.last > 0
    }

    /// Returns the event's frame. The id is its last line, after the two that Marathon sends.
    pub(crate) fn add(&mut self, event_type: &'static str, body: &Value) -> Bytes {
        self.last += 1;
        let frame = Bytes::from(format!(
            "event: {event_type}\r\ndata: {body}\r\nid: {}{}\r\n\r\n",
            self.term, self.last
        ));
        self.bytes += frame.len();
        self.kept.push_back((event_type, frame.clone()));
        while self.bytes > BYTES_MAX
            && let Some((_, oldest)) = self.kept.pop_front()
        {
            self.bytes -= oldest.len();
        }
        frame
    }

    /// Notes that an event was lost: no earlier id can be continued.
    pub(crate) fn skip(&mut self) {
        (self.last, self.kept, self.bytes) = (self.last + 1, VecDeque::new(), 0);
    }

    /// The events after `id`, if all of them are kept.
    pub(crate) fn after(&self, id: &str) -> Option<impl Iterator<Item = &(&'static str, Bytes)>> {
        let missed = self.last.checked_sub(id.trim().strip_prefix(&self.term)?.parse().ok()?)?;
        Some(self.kept.range(self.kept.len().checked_sub(missed)?..))
    }
}

/// The body that `frame` was made of.
pub(crate) fn body(frame: &[u8]) -> Option<Value> {
    serde_json::from_slice(frame.split(|byte| *byte == b'\n').nth(1)?.strip_prefix(b"data: ")?).ok()
}
