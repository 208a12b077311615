//! Sends events to the clients of the event stream.
//!
//! One task owns the listeners. Publishing only queues, and so does handing a frame to a listener:
//! one that doesn't keep up is cut off, never waited for. A listener that is cut off knows it,
//! which one that silently missed events would not.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use meros_proto::time::Timestamp;
use serde_json::{Value, json};
use tokio::sync::mpsc;
use tokio::time::MissedTickBehavior;
use tokio_util::sync::CancellationToken;
use tracing::{info, warn};

use crate::event_history::{self, History};
use crate::http::Request;
use crate::metrics::Metrics;

/// Events that may wait for the hub: more than one change of the largest app makes.
const BACKLOG: usize = 131_072;
/// The interval of keep-alive messages.
const KEEP_ALIVE: Duration = Duration::from_secs(10);

/// Starts a stream that can't continue at its `Last-Event-ID`. A comment, because clients fail on
/// types of events that they don't know.
const MISSED: &[u8] = b": events were missed\r\n\r\n";

/// A message to the hub.
enum HubMessage {
    /// Renders an event: its type and its body.
    /// The number is that of the events that were dropped before it.
    Event(u64, Box<dyn FnOnce() -> (&'static str, Value) + Send>),
    /// A client subscribes.
    Attach(Listener),
}

/// Says of an event's body whether a client may see it.
pub type Filter = Box<dyn Fn(&Value) -> bool + Send + Sync>;

/// What a client asks for.
pub struct Subscription {
    address: String,
    /// Empty: all types.
    types: BTreeSet<String>,
    last_event: Option<String>,
    /// Without one it may see all events.
    pub filter: Option<Filter>,
}

impl Subscription {
    /// That of `request` to events of `types`; to all, when there is none.
    pub fn of<'a>(request: &Request, types: impl IntoIterator<Item = &'a str>) -> Self {
        let last_event = request.headers.get("last-event-id").filter(|id| !id.is_empty());
        Self {
            address: request.client_ip(),
            types: types.into_iter().map(str::to_owned).collect(),
            last_event: last_event.map(|id| String::from_utf8_lossy(id.as_bytes()).into_owned()),
            filter: None,
        }
    }

    fn wants(&self, event_type: &str, passes: impl FnOnce(&Filter) -> bool) -> bool {
        (self.types.is_empty() || self.types.contains(event_type))
            && self.filter.as_ref().is_none_or(passes)
    }

    /// What it missed since its last event.
    fn replay(&self, history: &History) -> Option<Bytes> {
        let Some(missed) = history.after(self.last_event.as_ref()?) else {
            return Some(MISSED.into());
        };
        let wanted = missed.filter(|(kind, frame)| {
            self.wants(kind, |filter| event_history::body(frame).is_some_and(|body| filter(&body)))
        });
        let frames: Vec<&[u8]> = wanted.map(|(_, frame)| &frame[..]).collect();
        (!frames.is_empty()).then(|| frames.concat().into())
    }
}

struct Listener {
    asked: Subscription,
    frames: mpsc::Sender<Bytes>,
    /// How many events had been dropped when it subscribed. After one more its stream is closed.
    dropped_before: u64,
}

/// Publishes events and adds clients. Cheap to clone.
#[derive(Clone)]
pub struct EventHub {
    notices: mpsc::Sender<HubMessage>,
    /// Counts the events that didn't fit into the backlog.
    dropped: Arc<AtomicU64>,
    /// Frames that may wait for one listener.
    outstanding_max: usize,
}

impl EventHub {
    /// Starts a hub, and returns the task that owns the listeners.
    pub(crate) fn start(
        outstanding_max: usize,
        metrics: Arc<Metrics>,
        now: impl Fn() -> Timestamp + Send + 'static,
        shutdown: CancellationToken,
    ) -> (Self, impl Future<Output = ()> + Send) {
        let (notices, inbox) = mpsc::channel(BACKLOG);
        let dropped = Arc::new(AtomicU64::new(0));
        let listeners = Listeners {
            history: History::new(now().as_millis()),
            skipped: 0,
            now: Box::new(now),
            metrics,
            dropped: Arc::clone(&dropped),
            all: Vec::new(),
        };
        (Self { notices, dropped, outstanding_max }, listeners.run(inbox, shutdown))
    }

    /// Publishes an event. `render` makes its type and body, on the hub's task and only once there was a listener.
    pub fn publish_with(&self, render: impl FnOnce() -> (&'static str, Value) + Send + 'static) {
        self.send(HubMessage::Event(self.dropped.load(Ordering::Relaxed), Box::new(render)));
    }

    /// Publishes `body` with its type and time.
    pub fn publish(&self, event_type: &'static str, at: Timestamp, body: Value) {
        self.publish_with(move || (event_type, with_type(event_type, at, body)));
    }

    /// Adds a listener, and returns its frames.
    pub async fn attach(&self, asked: Subscription) -> mpsc::Receiver<Bytes> {
        let (frames, receiver) = mpsc::channel(self.outstanding_max.max(1));
        let dropped_before = self.dropped.load(Ordering::Relaxed);
        let listener = Listener { asked, frames, dropped_before };
        // When the hub has ended, the stream that is returned ends at once.
        let _ = self.notices.send(HubMessage::Attach(listener)).await;
        receiver
    }

    fn send(&self, notice: HubMessage) {
        if let Err(mpsc::error::TrySendError::Full(_)) = self.notices.try_send(notice) {
            self.dropped.fetch_add(1, Ordering::Relaxed);
        }
    }
}

/// Puts the two fields in that every event has.
pub fn with_type(event_type: &str, at: impl std::fmt::Display, body: Value) -> Value {
    let mut body = body;
    if let Value::Object(fields) = &mut body {
        fields.insert("eventType".to_owned(), Value::from(event_type));
        fields.insert("timestamp".to_owned(), Value::from(at.to_string()));
    }
    body
}

struct Listeners {
    now: Box<dyn Fn() -> Timestamp + Send>,
    metrics: Arc<Metrics>,
    dropped: Arc<AtomicU64>,
    all: Vec<Listener>,
    history: History,
    /// How many of the dropped events the history knows of.
    skipped: u64,
}

impl Listeners {
    /// Serves until `shutdown`; then every stream ends.
    async fn run(mut self, mut inbox: mpsc::Receiver<HubMessage>, shutdown: CancellationToken) {
        let mut keep_alive = tokio::time::interval(KEEP_ALIVE);
        keep_alive.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            tokio::select! {
                notice = inbox.recv() => match notice {
                    Some(notice) => self.take(notice),
                    None => return,
                },
                _ = keep_alive.tick() => self.keep_alive(),
                () = shutdown.cancelled() => return,
            }
            self.metrics.event_streams.set(self.all.len() as u64);
        }
    }

    fn take(&mut self, notice: HubMessage) {
        let (HubMessage::Event(dropped, _)
        | HubMessage::Attach(Listener { dropped_before: dropped, .. })) = notice;
        if dropped > self.skipped {
            self.skipped = dropped;
            self.history.skip();
        }
        match notice {
            HubMessage::Event(_, render) if self.history.has_begun() => {
                let (event_type, body) = render();
                self.broadcast(event_type, &body);
            }
            HubMessage::Event(..) => {}
            HubMessage::Attach(listener) => {
                info!(address = listener.asked.address, "event stream attached");
                let body = json!({"remoteAddress": listener.asked.address});
                if let Some(frames) = listener.asked.replay(&self.history) {
                    // If the client has gone, the next event notices it.
                    let _ = listener.frames.try_send(frames);
                }
                self.all.push(listener);
                self.announce("event_stream_attached", body);
            }
        }
    }

    /// Publishes an event of the hub itself.
    fn announce(&mut self, event_type: &'static str, body: Value) {
        let at = (self.now)();
        self.broadcast(event_type, &with_type(event_type, at, body));
    }

    fn broadcast(&mut self, event_type: &'static str, body: &Value) {
        let frame = self.history.add(event_type, body);
        self.send(&frame, |listener| listener.asked.wants(event_type, |filter| filter(body)));
    }

    fn keep_alive(&mut self) {
        self.send(&Bytes::from_static(b"\r\n"), |_| true);
    }

    fn send(&mut self, frame: &Bytes, wants: impl Fn(&Listener) -> bool) {
        let mut gone = Vec::new();
        let dropped = self.dropped.load(Ordering::Relaxed);
        self.all.retain(|listener| {
            if listener.dropped_before != dropped {
                warn!(
                    address = listener.asked.address,
                    "event stream closed: too many events at once"
                );
                gone.push(listener.asked.address.clone());
                return false;
            }
            if !wants(listener) {
                return true;
            }
            let Err(error) = listener.frames.try_send(frame.clone()) else { return true };
            if matches!(error, mpsc::error::TrySendError::Full(_)) {
                warn!(address = listener.asked.address, "event stream closed: it doesn't keep up");
            }
            gone.push(listener.asked.address.clone());
            false
        });
        for address in gone {
            info!(address, "event stream detached");
            self.announce("event_stream_detached", json!({"remoteAddress": address}));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn event_hub(outstanding_max: usize) -> EventHub {
        let metrics = Arc::new(Metrics::default());
        let now = || Timestamp::from_millis(0);
        let (event_hub, task) =
            EventHub::start(outstanding_max, metrics, now, CancellationToken::new());
        tokio::spawn(task);
        event_hub
    }

    async fn next(frames: &mut mpsc::Receiver<Bytes>) -> Option<String> {
        loop {
            let frame = frames.recv().await?;
            if &frame[..] != b"\r\n" {
                return Some(String::from_utf8(frame.to_vec()).expect("events are UTF-8"));
            }
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_listener_hears_of_itself_and_then_of_the_types_it_wants() {
        let event_hub = event_hub(16);
        let mut all = event_hub.attach(wants("1.2.3.4", &[])).await;
        assert_eq!(
            next(&mut all).await.expect("attached"),
            "event: event_stream_attached\r\ndata: {\"eventType\":\"event_stream_attached\",\
             \"remoteAddress\":\"1.2.3.4\",\"timestamp\":\"1970-01-01T00:00:00.000Z\"}\r\nid: 0-1\r\n\r\n"
        );
        let mut some = event_hub.attach(wants("5.6.7.8", &["b"])).await;
        for event_type in ["a", "b"] {
            event_hub.publish(event_type, Timestamp::default(), json!({}));
        }
        assert!(next(&mut some).await.expect("wanted").starts_with("event: b\r\n"));
        assert!(next(&mut all).await.expect("all").contains("5.6.7.8"));
        assert!(next(&mut all).await.expect("all").starts_with("event: a\r\n"));
    }

    #[tokio::test(start_paused = true)]
    async fn a_listener_that_does_not_keep_up_is_cut_off_and_the_others_see_it() {
        let event_hub = event_hub(2);
        let mut slow = event_hub.attach(wants("slow", &["a"])).await;
        let mut other = event_hub.attach(wants("other", &["event_stream_detached"])).await;
        for _ in 0..3 {
            event_hub.publish("a", Timestamp::default(), json!({}));
        }
        assert!(next(&mut other).await.expect("an event").contains("\"remoteAddress\":\"slow\""));
        while next(&mut slow).await.is_some() {}
    }

    #[tokio::test(start_paused = true)]
    async fn a_silent_stream_carries_keep_alives() {
        let event_hub = event_hub(16);
        let mut frames = event_hub.attach(wants("a", &["none"])).await;
        assert_eq!(frames.recv().await.as_deref(), Some(&b"\r\n"[..]));
        assert_eq!(frames.recv().await.as_deref(), Some(&b"\r\n"[..]));
    }

    #[tokio::test(start_paused = true)]
    async fn streams_are_closed_when_the_hub_has_dropped_an_event() {
        let event_hub = event_hub(16);
        let mut frames = event_hub.attach(wants("1.2.3.4", &["rare"])).await;
        // The hub's task can't run before the next await.
        for _ in 0..BACKLOG {
            event_hub.publish("frequent", Timestamp::default(), json!({}));
        }
        event_hub.publish("rare", Timestamp::default(), json!({}));
        let end = tokio::time::timeout(KEEP_ALIVE / 2, next(&mut frames)).await;
        assert_eq!(end, Ok(None));
        let mut again = event_hub.attach(wants("1.2.3.4", &[])).await;
        assert!(next(&mut again).await.is_some());
    }

    fn wants(address: &str, types: &[&str]) -> Subscription {
        Subscription {
            address: address.into(),
            types: types.iter().map(|it| (*it).into()).collect(),
            last_event: None,
            filter: None,
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_listener_that_comes_back_gets_what_it_missed_or_is_told_so() {
        let event_hub = event_hub(2);
        let publish = |body| event_hub.publish("a", Timestamp::default(), body);
        let after = async |id: &str| {
            let filter: Filter = Box::new(|event| event["n"] != 3);
            let asked = Subscription {
                last_event: Some(id.into()),
                filter: Some(filter),
                ..wants("x", &["a"])
            };
            next(&mut event_hub.attach(asked).await).await.expect("a frame")
        };
        let mut first = event_hub.attach(wants("x", &["a"])).await;
        publish(json!({"n": 1}));
        assert!(next(&mut first).await.expect("an event").contains("id: 0-2\r"));
        drop(first);
        (2..=5).for_each(|n| publish(json!({"n": n})));
        let replayed = after("0-2").await;
        assert_eq!(replayed.split("\"n\":").skip(1).map(|it| &it[..1]).collect::<String>(), "245");
        publish(json!({"large": "x".repeat(9 << 20)}));
        for id in ["0-2", "7-2", "0-999", "nonsense"] {
            assert_eq!(after(id).await.as_bytes(), MISSED, "{id}");
        }
    }
}
