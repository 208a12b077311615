//! A scheduler's event stream.
//!
//! Events are encoded when the connection has room for them, outside the core's thread. The stream
//! ends when the core closes it, when the scheduler disconnects, or when the scheduler reads so
//! slowly that its queue overflowed: then an ERROR follows the queued events, and if they aren't
//! read within [`DRAIN_TIMEOUT`], the connection is closed.

use std::convert::Infallible;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::Bytes;
use futures_util::Stream;
use meros_access::Guard;
use meros_master_core::{Input, SchedulerEvent, StreamRef};
use meros_master_term::connections::OutgoingQueue;
use meros_master_term::viewer::Viewer;
use meros_proto::caller::Caller;
use meros_proto::phrase::READ_TOO_SLOWLY;
use meros_proto::recordio;
use meros_proto::v1::MasterInfo;
use meros_proto::wire::{self, Encoding};
use meros_runtime::server::Connection;
use meros_runtime::spawn::spawn;
use tokio::sync::Notify;
use tokio_util::sync::{CancellationToken, DropGuard};
use tracing::{Instrument, debug, info_span};

use crate::api::subscriptions::Open;
use crate::api::{Api, extension_json, scheduler_events};

/// Timeout for a slow scheduler to read the remaining events.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(10);

/// Starts the stream and returns the response's body.
pub(crate) fn start(
    api: &Arc<Api>,
    (connection, caller): (Connection, Caller),
    (stream, outgoing): (StreamRef, OutgoingQueue<SchedulerEvent>),
    open: Open,
    encoding: Encoding,
) -> EventBody {
    let span = info_span!("stream", stream = stream.0, peer = %connection.peer);
    let (api_of_task, ended) = (Arc::clone(api), CancellationToken::new());
    let reader = (caller, api.guard.clone());
    let body =
        EventBody::new(outgoing, open, reader, encoding, api.identity.master_info(), ended.clone());
    let (overflown, part_sent) = (body.outgoing.overflown.clone(), Arc::clone(&body.part_sent));
    spawn(
        async move {
            let asking = async {
                loop {
                    part_sent.notified().await;
                    let _ = api_of_task.inbox.send(Input::PartSent { stream }).await;
                }
            };
            tokio::select! {
                () = wait_for_end(&connection, &overflown, &ended) => {}
                () = asking => {}
            }
            api_of_task.connections.remove_stream(stream);
            // Fails only while the role stops.
            let _ = api_of_task.inbox.send(Input::StreamClosed { stream }).await;
        }
        .instrument(span),
    );
    body
}

/// Returns when the stream has ended. Closes the connection if the client doesn't read the
/// remaining events of an overflown queue in time.
async fn wait_for_end(
    connection: &Connection,
    overflown: &CancellationToken,
    ended: &CancellationToken,
) {
    tokio::select! {
        () = ended.cancelled() => return debug!("the stream ended"),
        () = overflown.cancelled() => {}
    }
    if tokio::time::timeout(DRAIN_TIMEOUT, ended.cancelled()).await.is_err() {
        connection.cut.cancel();
    }
}

/// The stream's events, one per HTTP chunk: some clients only find the first event of a chunk
/// (mesos-framework for JavaScript).
pub(crate) struct EventBody {
    outgoing: OutgoingQueue<SchedulerEvent>,
    open: Open,
    reader: (Caller, Guard),
    encoding: Encoding,
    has_json_extension: bool,
    master: MasterInfo,
    is_over: bool,
    part_sent: Arc<Notify>,
    /// Signals the end, also when the connection breaks.
    _ended: DropGuard,
}

impl EventBody {
    fn new(
        outgoing: OutgoingQueue<SchedulerEvent>,
        open: Open,
        reader: (Caller, Guard),
        encoding: Encoding,
        master: MasterInfo,
        ended: CancellationToken,
    ) -> Self {
        Self {
            outgoing,
            open,
            reader,
            encoding,
            has_json_extension: false,
            master,
            is_over: false,
            part_sent: Arc::default(),
            _ended: ended.drop_guard(),
        }
    }

    pub(crate) fn with_json_extension(self, has_json_extension: bool) -> Self {
        Self { has_json_extension, ..self }
    }

    fn append(&self, mut event: SchedulerEvent, piece: &mut Vec<u8>) {
        match &event {
            SchedulerEvent::Subscribed { framework, .. } => self.open.subscribed(framework.clone()),
            SchedulerEvent::EndOfPart => self.part_sent.notify_one(),
            _ => {}
        }
        scheduler_events::hide_roles(&mut event, &Viewer::new(&self.reader.0, &self.reader.1));
        let event = match event {
            SchedulerEvent::Extension(it) if self.has_json_extension => extension_json::encode(&it),
            event => scheduler_events::encode(self.encoding, event, &self.master),
        };
        recordio::append_record(piece, &event);
    }

    /// The ERROR event after an overflow.
    fn append_overflow_error(&self, piece: &mut Vec<u8>) {
        if self.outgoing.overflown.is_cancelled() {
            let message =
                format!("The event stream was closed because it was read {READ_TOO_SLOWLY}");
            let error = wire::encode(self.encoding, &scheduler_events::error(message));
            recordio::append_record(piece, &error);
        }
    }
}

impl Stream for EventBody {
    type Item = Result<Bytes, Infallible>;

    fn poll_next(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let body = self.get_mut();
        let mut piece = Vec::new();
        if !body.is_over {
            match ready!(body.outgoing.queue.poll_recv(context)) {
                Some(event) => body.append(event, &mut piece),
                None => {
                    body.is_over = true;
                    body.append_overflow_error(&mut piece);
                }
            }
        }
        Poll::Ready((!piece.is_empty()).then(|| Ok(Bytes::from(piece))))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures_util::StreamExt;
    use meros_proto::v1::scheduler::Event;
    use meros_proto::v1::scheduler::event::Type;
    use tokio::sync::mpsc;

    use crate::api::subscriptions::Subscriptions;

    /// A stream whose queue overflowed with `queued` events, and the token for its end.
    fn overflown(queued: usize) -> (EventBody, CancellationToken) {
        let (sender, queue) = mpsc::channel(queued);
        for _ in 0..queued {
            sender.try_send(SchedulerEvent::Heartbeat).expect("it fits");
        }
        let (overflown, ended) = (CancellationToken::new(), CancellationToken::new());
        overflown.cancel();
        let open =
            Subscriptions::default().open("a".to_owned(), StreamRef(1), &Caller::default(), true);
        let outgoing = OutgoingQueue { queue, overflown };
        let master = MasterInfo::default();
        let reader = (Caller::default(), Guard::default());
        (EventBody::new(outgoing, open, reader, Encoding::Protobuf, master, ended.clone()), ended)
    }

    fn connection() -> Connection {
        Connection::new(([127, 0, 0, 1], 1).into(), CancellationToken::new())
    }

    #[tokio::test]
    async fn a_slow_client_gets_the_queued_events_and_then_an_error() {
        let (body, ended) = overflown(100);
        let (connection, overflown) = (connection(), body.outgoing.overflown.clone());
        let reading = async move {
            let mut body = body;
            let mut records = recordio::Decoder::new(1 << 20);
            let mut kinds = Vec::new();
            while let Some(Ok(piece)) = body.next().await {
                records.push(&piece);
                while let Some(record) = records.next().expect("it is RecordIO") {
                    let event: Event =
                        wire::decode(Encoding::Protobuf, &record).expect("it is an event");
                    kinds.push(event.r#type());
                }
            }
            kinds
        };
        let (kinds, ()) = tokio::join!(reading, wait_for_end(&connection, &overflown, &ended));
        assert_eq!(kinds.len(), 101);
        assert_eq!(kinds.last(), Some(&Type::Error));
        assert!(!connection.cut.is_cancelled());
    }

    #[tokio::test(start_paused = true)]
    async fn a_client_that_reads_nothing_is_disconnected() {
        let (body, ended) = overflown(100);
        let connection = connection();
        wait_for_end(&connection, &body.outgoing.overflown, &ended).await;
        assert!(connection.cut.is_cancelled());
    }

    #[tokio::test]
    async fn a_stream_ends_when_its_scheduler_disconnects() {
        let (body, ended) = overflown(1);
        drop(body);
        wait_for_end(&connection(), &CancellationToken::new(), &ended).await;
    }
}
