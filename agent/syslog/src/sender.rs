//! Gives the sources their turns, and writes the messages to one connection after the other.
//!
//! A connection is opened for the first message, and ended after a while to have its messages confirmed. The first one
//! after a failure is short and each further one twice as long. So even a very slow receiver gets to the end of some,
//! and one that keeps failing gets few repeats.

use std::collections::BTreeSet;
use std::io;
use std::path::PathBuf;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use meros_proto::ids::ContainerId;
use meros_runtime::backoff::Backoff;
use meros_runtime::clock::Clock;
use meros_runtime::spawn::spawn_blocking;
use meros_runtime::sync::lock;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep, sleep_until};
use tokio_util::sync::CancellationToken;
use tracing::{debug, info, warn};

use crate::connection::Connection;
use crate::flags::Settings;
use crate::message::Envelope;
use crate::metrics::Metrics;
use crate::sources::Sources;
use crate::tls::Tls;
use crate::turn::Batch;

const CONNECTION_SECS_MAX: u64 = 30;
const CONNECTION_BYTES_MAX: u64 = 8 << 20;
const SHORTEST: Allowance = Allowance { seconds: 1, bytes: 64 << 10 };
const RETRY_SECS_MAX: u64 = 10;
/// Before a file that couldn't be read is tried again.
const POSTPONEMENT: Duration = Duration::from_millis(250);

/// What the sender shares with the forwarder, which has to store new sources also while a receiver hangs.
#[derive(Debug)]
pub(crate) struct Shared {
    pub(crate) work_dir: PathBuf,
    pub(crate) envelope: Envelope,
    pub(crate) sources: Mutex<Sources>,
    pub(crate) metrics: Metrics,
    /// A source waits for its turn.
    pub(crate) queued: Notify,
    /// The sources have to be stored.
    pub(crate) changed: Notify,
    /// The sender is to end when nothing waits, or at the next failure.
    pub(crate) stopping: CancellationToken,
    /// The sender is to take no further turn.
    pub(crate) closing: CancellationToken,
}

pub(crate) struct Sender {
    shared: Arc<Shared>,
    settings: Settings,
    postponed: BTreeSet<ContainerId>,
    /// When those are queued again.
    postponed_until: Instant,
}

/// How much a connection carries.
#[derive(Clone, Copy)]
struct Allowance {
    seconds: u64,
    bytes: u64,
}

/// What a connection has carried.
#[derive(Default)]
struct Sent {
    messages: u64,
    bytes: u64,
    gaps: u64,
}

impl Shared {
    /// Changes the sources in a way that may queue some.
    pub(crate) fn update(&self, change: impl FnOnce(&mut Sources)) {
        change(&mut lock(&self.sources));
        self.queued.notify_one();
    }

    pub(crate) fn report_gaps(&self, count: u64) {
        if count > 0 {
            self.metrics.gaps.fetch_add(count, Relaxed);
            warn!(count, "tasks' output was deleted before it was forwarded");
        }
    }
}

impl Sender {
    pub(crate) fn new(shared: Arc<Shared>, settings: Settings) -> Self {
        Self { shared, settings, postponed: BTreeSet::new(), postponed_until: Instant::now() }
    }

    pub(crate) async fn run(mut self) {
        let mut backoff = Backoff::new(POSTPONEMENT, Duration::from_secs(RETRY_SECS_MAX));
        let mut allowance = SHORTEST;
        while let Some(first) = self.first_batch().await {
            match self.deliver(first, allowance).await {
                Ok(sent) => {
                    self.note_success(&sent);
                    backoff.reset();
                    allowance.seconds = CONNECTION_SECS_MAX.min(2 * allowance.seconds);
                    allowance.bytes = CONNECTION_BYTES_MAX.min(2 * allowance.bytes);
                }
                Err(error) => {
                    self.note_failure(&error);
                    if self.shared.stopping.is_cancelled() {
                        return;
                    }
                    allowance = SHORTEST;
                    self.shared.stopping.run_until_cancelled(sleep(backoff.next_pause())).await;
                    self.reload_certificates().await;
                }
            }
        }
    }

    /// Waits for messages. `None`: the agent stops.
    async fn first_batch(&mut self) -> Option<Batch> {
        loop {
            let is_stopping = self.shared.stopping.is_cancelled();
            match self.take_turn().await {
                Some(batch) if batch.messages > 0 => return Some(batch),
                Some(_) => {}
                None if is_stopping => return None,
                None => self.wait_for_turn().await,
            }
        }
    }

    /// Sends `first` and what follows on one connection. Succeeds once the receiver has read all of it.
    async fn deliver(&mut self, first: Batch, allowance: Allowance) -> io::Result<Sent> {
        let Settings { address, tls, .. } = &self.settings;
        let mut connection = Connection::open(address, tls.as_ref()).await?;
        let (end, mut sent) =
            (Instant::now() + Duration::from_secs(allowance.seconds), Sent::default());
        sent.write(&mut connection, &first).await?;
        while sent.bytes < allowance.bytes && Instant::now() < end {
            let is_stopping = self.shared.stopping.is_cancelled();
            match self.take_turn().await {
                Some(batch) => sent.write(&mut connection, &batch).await?,
                None if is_stopping => break,
                None => tokio::select! {
                    () = self.wait_for_turn() => {}
                    () = sleep_until(end) => {}
                    error = connection.lost() => return Err(error),
                },
            }
        }
        connection.confirm().await.map(|()| sent)
    }

    /// `None`: no source waits.
    async fn take_turn(&mut self) -> Option<Batch> {
        if self.shared.closing.is_cancelled() {
            return None;
        }
        let mut turn = {
            let mut sources = lock(&self.shared.sources);
            if self.postponed_until <= Instant::now() {
                std::mem::take(&mut self.postponed).iter().for_each(|it| sources.enqueue(it));
            }
            sources.next_turn()?
        };
        let shared = Arc::clone(&self.shared);
        let reading = spawn_blocking(move || {
            let batch = turn.take(&shared.work_dir, &shared.envelope, Clock::start().now().wall);
            (turn, batch)
        });
        // After a panic, which is logged, the source waits for its next write and the others go on.
        let Ok((turn, batch)) = reading.await else { return Some(Batch::default()) };
        if batch.is_postponed {
            if self.postponed.is_empty() {
                self.postponed_until = Instant::now() + POSTPONEMENT;
            }
            self.postponed.insert(turn.container.clone());
        }
        let mut sources = lock(&self.shared.sources);
        sources.finish_turn(&turn, &batch);
        if turn.has_ended && sources.has_changed() {
            self.shared.changed.notify_one();
        }
        Some(batch)
    }

    /// Cancel-safe.
    async fn wait_for_turn(&self) {
        tokio::select! {
            () = self.shared.queued.notified() => {}
            () = self.shared.stopping.cancelled() => {}
            () = sleep_until(self.postponed_until), if !self.postponed.is_empty() => {}
        }
    }

    fn note_success(&self, sent: &Sent) {
        let Shared { sources, metrics, changed, .. } = &*self.shared;
        lock(sources).confirm();
        changed.notify_one();
        metrics.messages.fetch_add(sent.messages, Relaxed);
        metrics.bytes.fetch_add(sent.bytes, Relaxed);
        if metrics.is_failing.swap(false, Relaxed) {
            info!(receiver = %self.settings.address, "tasks' output is forwarded again");
        }
        self.shared.report_gaps(sent.gaps);
    }

    fn note_failure(&self, error: &io::Error) {
        let (Shared { sources, metrics, .. }, receiver) = (&*self.shared, &self.settings.address);
        lock(sources).rewind();
        metrics.failures.fetch_add(1, Relaxed);
        match metrics.is_failing.swap(true, Relaxed) {
            false => {
                warn!(%receiver, %error, "can't forward tasks' output; it waits in their sandboxes");
            }
            true => debug!(%receiver, %error, "still can't forward tasks' output"),
        }
    }

    /// They may have been renewed. Files that are being replaced leave the old ones in use.
    async fn reload_certificates(&mut self) {
        let Some(tls) = &mut self.settings.tls else { return };
        let files = tls.files.clone();
        if let Ok(Ok(loaded)) = spawn_blocking(|| Tls::load(files)).await {
            *tls = loaded;
        }
    }
}

impl Sent {
    async fn write(&mut self, connection: &mut Connection, batch: &Batch) -> io::Result<()> {
        self.messages += batch.messages;
        self.bytes += batch.bytes.len() as u64;
        self.gaps += batch.gaps;
        connection.write(&batch.bytes).await
    }
}
