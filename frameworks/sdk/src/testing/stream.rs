//! The event stream of a subscription.

use bytes::Bytes;
use meros_proto::recordio;
use meros_proto::v1::scheduler;
use meros_proto::wire::{self, Encoding};
use tokio::sync::mpsc;

#[derive(Debug)]
pub(super) struct Stream {
    pub(super) id: String,
    encoding: Encoding,
    chunks: mpsc::UnboundedSender<Bytes>,
}

impl Stream {
    /// Also returns the receiver for the response's body.
    pub(super) fn open(id: String, encoding: Encoding) -> (Self, mpsc::UnboundedReceiver<Bytes>) {
        // Only the test bounds the queue, so that it can send events without waiting.
        let (chunks, body) = mpsc::unbounded_channel();
        (Self { id, encoding, chunks }, body)
    }

    /// Sends an event in two chunks, to detect clients that expect a record per chunk.
    pub(super) fn send(&self, event: &scheduler::Event) {
        let record = recordio::encode_record(&wire::encode(self.encoding, event));
        let (start, end) = record.split_at(record.len() / 2);
        // Fails only if the client has disconnected.
        let _ = self.chunks.send(Bytes::copy_from_slice(start));
        let _ = self.chunks.send(Bytes::copy_from_slice(end));
    }

    /// Sends raw bytes.
    pub(super) fn send_raw(&self, bytes: Bytes) {
        let _ = self.chunks.send(bytes);
    }

    /// Whether the client has disconnected.
    pub(super) fn is_closed(&self) -> bool {
        self.chunks.is_closed()
    }
}
