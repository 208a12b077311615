//! The operator API's event stream: SUBSCRIBE.
//!
//! A task per stream sends a snapshot, then every change that the viewer may see, and heartbeats.
//! The stream ends when the client disconnects, or when it reads so slowly that changes were lost:
//! the client has to subscribe again, since a stream must have no gaps.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::StatusCode;
use http::header::{CONTENT_TYPE, HeaderValue};
use meros_master_core::{Change, Input, WatcherRef};
use meros_master_term::low_priority::run_at_low_priority;
use meros_master_term::metrics::Counter;
use meros_master_term::request::Request;
use meros_master_term::respond;
use meros_master_term::viewer::Viewer;
use meros_master_term::watchers::{ChangeEvent, Watch};
use meros_proto::caller::Caller;
use meros_proto::recordio;
use meros_proto::v1::master::Event;
use meros_proto::wire::{self, Encoding};
use meros_runtime::server::Connection;
use meros_runtime::spawn::spawn;
use tokio::sync::{broadcast, mpsc};
use tokio::time::{MissedTickBehavior, interval, timeout};
use tokio_stream::StreamExt;
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::sync::CancellationToken;
use tracing::{Instrument, info_span, warn};
use warp::reply::{Reply, Response};

use crate::api::reads::{self, Read};
use crate::api::{Api, operator_events};

/// Heartbeat interval (Mesos: `DEFAULT_HEARTBEAT_INTERVAL`).
const HEARTBEAT: Duration = Duration::from_secs(15);

/// Encoded records that may wait for the connection. Most of the queue is kept unencoded.
const ENCODED_AHEAD: usize = 16;

/// The snapshot is sent in chunks of this size, so that a slow client can be told from a dead one.
const CHUNK_BYTES: usize = 128 << 10;

/// Timeout for a client to accept a chunk.
const WRITE_TIMEOUT: Duration = Duration::from_secs(60);

pub(crate) async fn answer(api: &Arc<Api>, request: Request, encoding: Encoding) -> Response {
    let (watcher, watch, cut_off) = api.connections.add_watcher();
    if let Err(refused) = api.inbox.try_send(Input::Watch { watcher }) {
        api.connections.remove_watcher(watcher);
        return api.unavailable(refused).into_response();
    }
    let Ok(watch) = watch.await else {
        remove_watcher_from_core(api, watcher).await;
        return respond::text(StatusCode::SERVICE_UNAVAILABLE, "The master cannot be watched now");
    };
    let (body, bytes) = mpsc::channel(ENCODED_AHEAD);
    let viewer = Caller { peer: None, ..request.caller };
    let stream = OperatorStream { body, encoding, viewer, connection: request.connection };
    let span = info_span!("watch", watcher = watcher.0, peer = %stream.connection.peer);
    let task_api = Arc::clone(api);
    spawn(
        async move {
            stream.serve(&task_api, watch, cut_off).await;
            remove_watcher_from_core(&task_api, watcher).await;
        }
        .instrument(span),
    );
    let bytes = ReceiverStream::new(bytes).map(Ok::<_, Infallible>);
    let response = warp::reply::stream(bytes).into_response();
    let media_type = HeaderValue::from_static(encoding.media_type());
    respond::with_header(response, CONTENT_TYPE, media_type)
}

async fn remove_watcher_from_core(api: &Api, watcher: WatcherRef) {
    api.connections.remove_watcher(watcher);
    // Fails only while the role stops.
    let _ = api.inbox.send(Input::Unwatch { watcher }).await;
}

struct OperatorStream {
    body: mpsc::Sender<Bytes>,
    encoding: Encoding,
    viewer: Caller,
    connection: Connection,
}

/// The client is gone or too slow.
struct StreamEnded;

impl OperatorStream {
    async fn serve(&self, api: &Arc<Api>, watch: Watch, cut_off: CancellationToken) {
        let Watch { snapshot, mut changes } = watch;
        let events = async {
            let snapshot_event = {
                let (api, viewer, encoding) = (Arc::clone(api), self.viewer.clone(), self.encoding);
                run_at_low_priority(move || {
                    let viewer = Viewer::new(&viewer, &api.guard);
                    let state = reads::answer(Read::State, &snapshot, &viewer, Vec::new);
                    record(encoding, &operator_events::subscribed(state, HEARTBEAT.as_secs_f64()))
                })
            };
            self.write(snapshot_event.await.ok_or(StreamEnded)?).await?;
            self.follow(api, &mut changes).await
        };
        tokio::select! {
            _ = events => {}
            () = cut_off.cancelled() => warn!("closed an operator's stream: there are too many"),
            () = self.body.closed() => {}
        }
    }

    /// Sends changes until the stream ends or some were missed.
    async fn follow(
        &self,
        api: &Api,
        changes: &mut broadcast::Receiver<Arc<ChangeEvent>>,
    ) -> Result<(), StreamEnded> {
        let mut heartbeat = interval(HEARTBEAT);
        heartbeat.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let viewer = Viewer::new(&self.viewer, &api.guard);
        loop {
            let next = tokio::select! {
                // The first tick is immediate.
                _ = heartbeat.tick() => {
                    self.write(record(self.encoding, &operator_events::heartbeat())).await?;
                    continue;
                }
                next = changes.recv() => next,
            };
            match next {
                Ok(events) if may_see(&viewer, &events.change) => {
                    let record = match operator_events::is_unfiltered(&events.change, &viewer) {
                        true => operator_events::record(&events, self.encoding),
                        false => operator_events::record_for(&events, &viewer, self.encoding),
                    };
                    self.write(record).await?;
                }
                Ok(_) => {}
                Err(broadcast::error::RecvError::Closed) => return Ok(()),
                Err(broadcast::error::RecvError::Lagged(missed)) => {
                    api.counters.add(Counter::WatchersOverflown);
                    warn!(missed, "closed an operator's stream: it reads too slowly");
                    return Err(StreamEnded);
                }
            }
        }
    }

    async fn write(&self, mut record: Bytes) -> Result<(), StreamEnded> {
        while !record.is_empty() {
            let piece = record.split_to(record.len().min(CHUNK_BYTES));
            match timeout(WRITE_TIMEOUT, self.body.send(piece)).await {
                Ok(Ok(())) => {}
                Ok(Err(_)) => return Err(StreamEnded),
                Err(_) => {
                    // The client wouldn't read an orderly end either.
                    self.connection.cut.cancel();
                    return Err(StreamEnded);
                }
            }
        }
        Ok(())
    }
}

fn record(encoding: Encoding, event: &Event) -> Bytes {
    recordio::encode_record(&wire::encode(encoding, event))
}

fn may_see(viewer: &Viewer<'_>, change: &Change) -> bool {
    match change {
        Change::TaskAdded { framework, task } | Change::TaskUpdated { framework, task, .. } => {
            viewer.sees_framework(&task.framework, framework) && viewer.sees_task(framework, task)
        }
        Change::AgentAdded(_) | Change::AgentRemoved(_) => true,
        Change::TaskStateLearned(_) | Change::AgentSettled(_) => false,
        Change::FrameworkAdded(framework)
        | Change::FrameworkUpdated(framework)
        | Change::FrameworkRemoved(framework) => {
            viewer.sees_framework(&framework.id, &framework.spec)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::mpsc as blocking;

    use meros_proto::ids::AgentId;
    use meros_runtime::inbox::Bounds;
    use meros_runtime::runner::Runner;

    use crate::api::test_term::{BlockedCore, NoDisk, api};

    fn stream(ahead: usize) -> (OperatorStream, mpsc::Receiver<Bytes>) {
        let (body, bytes) = mpsc::channel(ahead);
        let peer = ([127, 0, 0, 1], 1).into();
        let connection = Connection::new(peer, CancellationToken::new());
        let viewer = Caller::default();
        (OperatorStream { body, encoding: Encoding::Json, viewer, connection }, bytes)
    }

    #[tokio::test]
    async fn a_client_that_falls_behind_is_disconnected_and_counted() {
        let (let_go, busy) = blocking::channel();
        let runner = Runner::spawn("busy", BlockedCore(busy), Bounds::default(), NoDisk, |_| {});
        let runner = runner.expect("threads");
        let api = api(&runner).await;
        let changes = broadcast::Sender::new(2);
        let mut behind = changes.subscribe();
        for number in 0..3 {
            let agent = AgentId::parse(&format!("a-{number}")).expect("a valid id");
            let events = Arc::new(ChangeEvent::new(Change::AgentRemoved(agent)));
            changes.send(events).expect("somebody listens");
        }
        let (stream, _bytes) = stream(ENCODED_AHEAD);
        assert!(stream.follow(&api, &mut behind).await.is_err());
        let counted =
            api.counters.read().find(|(key, _)| *key == "master/dropped_operator_streams");
        assert_eq!(counted.map(|(_, count)| count), Some(1));
        assert!(!stream.connection.cut.is_cancelled(), "it sees the end");
        drop(let_go);
    }

    #[tokio::test(start_paused = true)]
    async fn a_client_that_reads_nothing_is_disconnected() {
        let (stream, bytes) = stream(1);
        assert!(stream.write(Bytes::from(vec![0; 3 * CHUNK_BYTES])).await.is_err());
        assert!(stream.connection.cut.is_cancelled());
        drop(bytes);
    }
}
