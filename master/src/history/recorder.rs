//! Collects this master's events, and writes them in batches.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use meros_api::history::Event;
use meros_master_term::objects::Objects;
use meros_proto::time::Timestamp;
use meros_runtime::clock::Clock;
use meros_runtime::sync::lock;
use tokio::sync::Notify;
use tokio::time::sleep;
use tracing::debug;

use super::rows::{BYTES_MAX, Series};

/// Before each write, so that it doesn't compete with the change that it records.
const DELAY: Duration = Duration::from_secs(1);
/// Of one series in a batch: for one namespace, and for all. Further ones are counted.
const NAMESPACE_EVENTS_MAX: usize = 50;
const EVENTS_MAX: usize = 200;
/// Of a subject, a principal or a message.
const TEXT_BYTES_MAX: usize = 200;
/// A series is trimmed when this master has added so much, and at its first write of a day.
const TRIM_BYTES: usize = BYTES_MAX / 16;
const TRIM_INTERVAL: Duration = Duration::from_secs(24 * 3_600);

pub(crate) struct Recorder {
    pub(super) objects: Objects,
    waiting: Mutex<BTreeMap<Series, Batch>>,
    added: Notify,
}

#[derive(Default)]
struct Batch {
    events: Vec<Event>,
    /// By namespace, with those that were left out.
    counts: BTreeMap<Option<String>, usize>,
}

impl Recorder {
    pub(crate) fn new(objects: Objects) -> Arc<Self> {
        Arc::new(Self { objects, waiting: Mutex::default(), added: Notify::new() })
    }

    /// Calls `describe` only if the batch has room.
    pub(super) fn add(
        &self,
        series: Series,
        namespace: Option<String>,
        describe: impl FnOnce() -> Event,
    ) {
        lock(&self.waiting).entry(series).or_default().add(namespace, describe);
        self.added.notify_one();
    }

    /// Never returns.
    pub(crate) async fn run(self: Arc<Self>) {
        let mut since_trim = BTreeMap::<Series, (Timestamp, usize)>::new();
        loop {
            self.added.notified().await;
            sleep(DELAY).await;
            self.objects.until_founded().await;
            let batches = std::mem::take(&mut *lock(&self.waiting));
            for (series, batch) in batches {
                let (store, now) = (self.objects.store(), Clock::start().now().wall);
                let (trimmed, bytes) = since_trim.entry(series).or_default();
                match series.append(store, now, &batch.finish(now)).await {
                    Ok(added) => *bytes += added,
                    Err(error) => debug!(%error, "events are missing in the history"),
                }
                let is_due = *bytes > TRIM_BYTES || *trimmed + TRIM_INTERVAL < now;
                if is_due && series.trim(store, now).await.is_ok() {
                    (*trimmed, *bytes) = (now, 0);
                }
            }
        }
    }
}

impl Batch {
    fn add(&mut self, namespace: Option<String>, describe: impl FnOnce() -> Event) {
        // A full batch counts further namespaces together, so that it stays bounded.
        let is_full = self.events.len() >= EVENTS_MAX;
        let key = namespace.clone().filter(|_| !is_full || self.counts.contains_key(&namespace));
        let count = self.counts.entry(key).or_default();
        *count += 1;
        if *count <= NAMESPACE_EVENTS_MAX && !is_full {
            let mut event = Event { namespace, ..describe() };
            for text in
                [&mut event.subject, &mut event.message].into_iter().chain(&mut event.principal)
            {
                text.truncate(text.floor_char_boundary(TEXT_BYTES_MAX));
            }
            self.events.push(event);
        }
    }

    fn finish(mut self, now: Timestamp) -> Vec<Event> {
        for (namespace, count) in self.counts {
            let omitted = count - self.events.iter().filter(|it| it.namespace == namespace).count();
            if omitted > 0 {
                self.events.push(Event {
                    time: now.to_string(),
                    kind: "history".to_owned(),
                    event: "omitted".to_owned(),
                    message: format!("{omitted} further events came at once"),
                    namespace,
                    ..Event::default()
                });
            }
        }
        self.events
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_flood_of_one_namespace_is_counted_and_hides_no_other() {
        let mut batch = Batch::default();
        let long = || Event { message: "ä".repeat(1_000), ..Event::default() };
        (0..1_000).for_each(|_| batch.add(Some("blog".to_owned()), long));
        batch.add(Some("shop".to_owned()), Event::default);
        (0..1_000).for_each(|number| batch.add(Some(number.to_string()), Event::default));
        let events = batch.finish(Timestamp::default());
        assert!(events.iter().all(|it| it.message.len() <= TEXT_BYTES_MAX));
        assert!(events.iter().any(|it| it.namespace.as_deref() == Some("shop")));
        let sums =
            events[EVENTS_MAX..].iter().map(|it| (it.namespace.as_deref(), &it.message[..3]));
        assert_eq!(Vec::from_iter(sums), [(None, "851"), (Some("blog"), "950")]);
    }
}
