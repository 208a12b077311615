//! Runs a core with two threads: one makes decisions, the other commits records and then performs
//! effects.
//!
//! ```text
//! Inbox ──batch──▶ core thread: handle*, round ──outputs──▶ commit thread: commit, then perform
//! ```
//!
//! While one batch is being committed, the core handles the next. All batches that have accumulated
//! by then are committed with one sync. If nothing else waits, the core's thread commits by itself,
//! because waking another thread would take longer than the work.

use std::io;
use std::panic::{self, AssertUnwindSafe};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::sync::{Arc, Mutex};
use std::thread;
use std::time::{Duration, Instant};

use meros_proto::machine::{Core, Outputs};
use meros_proto::time::Mono;
use tokio::sync::oneshot;

use crate::clock::Clock;
use crate::durable::Durable;
use crate::inbox::{Bounds, Inbox};
use crate::metrics::Timer;
use crate::sync::lock;

/// The maximum number of inputs between two rounds.
const BATCH_MAX: usize = 4_096;
/// Batches that may wait to be committed before the core blocks.
const BATCHES_AHEAD: usize = 64;

/// Group commit: after a batch of at least this many records, wait for as many again, at most for
/// this time. Clients that were just answered are about to send their next requests, and committing
/// the first few of them alone would delay all others.
const GROUP_COMMIT_MIN: usize = 16;
const GROUP_COMMIT_DELAY: Duration = Duration::from_micros(150);

/// Latencies of a core.
#[derive(Debug, Default)]
pub struct RunnerMetrics {
    /// Handling a batch of inputs.
    pub batches: Timer,
    /// The round after each batch.
    pub rounds: Timer,
    /// Committing records.
    pub commits: Timer,
}

/// A running core.
#[derive(Debug)]
pub struct Runner<I> {
    metrics: Arc<RunnerMetrics>,
    inbox: Inbox<I>,
    ended: oneshot::Receiver<io::Result<()>>,
}

impl<I: Send + 'static> Runner<I> {
    /// Starts `core` on threads named after `name`.
    ///
    /// `perform` performs an effect. It blocks the core or the commits, so it must only add to
    /// queues.
    ///
    /// # Errors
    /// The operating system refused a thread.
    pub fn spawn<C, D>(
        name: &str,
        core: C,
        bounds: Bounds,
        durable: D,
        mut perform: impl FnMut(C::Effect) + Send + 'static,
    ) -> io::Result<Self>
    where
        C: Core<Input = I, Record = D::Record> + Send + 'static,
        C::Effect: Send + 'static,
        D: Durable,
    {
        let inbox = Inbox::new(bounds);
        let (batches, batches_from_core) = sync_channel(BATCHES_AHEAD);
        let (report, ended) = oneshot::channel();
        let mut durable = durable;
        let metrics = Arc::new(RunnerMetrics::default());
        let (core_metrics, commit_metrics) = (Arc::clone(&metrics), Arc::clone(&metrics));
        let commit = move |outputs: Outputs<D::Record, C::Effect>| {
            let has_records = !outputs.records.is_empty();
            if has_records {
                let began = Instant::now();
                durable.commit(outputs.records)?;
                commit_metrics.commits.record(began.elapsed());
            }
            if !outputs.effects.is_empty() {
                durable.confirm_leadership()?;
            }
            outputs.effects.into_iter().for_each(&mut perform);
            if has_records {
                durable.tidy();
            }
            Ok(())
        };
        let commit = Arc::new(Mutex::new(Some(commit)));
        let committer = Committer { waiting: Arc::default(), group_size: Arc::default(), commit };
        let (commit_inbox, committer_of_thread) = (inbox.clone(), committer.clone());
        thread::Builder::new().name(format!("{name}-commit")).spawn(move || {
            let result = committer_of_thread.run(&batches_from_core);
            committer_of_thread.close();
            commit_inbox.close();
            // The runner may have been dropped.
            let _ = report.send(result);
        })?;
        let core_inbox = inbox.clone();
        thread::Builder::new().name(format!("{name}-core")).spawn(move || {
            let running = || run_core(core, &core_inbox, &committer, &batches, &core_metrics);
            if panic::catch_unwind(AssertUnwindSafe(running)).is_err() {
                // If the commit thread has ended, it reports the reason itself.
                let _ = batches.send(Err(died()));
            }
        })?;
        Ok(Self { metrics, inbox, ended })
    }

    pub fn inbox(&self) -> Inbox<I> {
        self.inbox.clone()
    }

    pub fn metrics(&self) -> Arc<RunnerMetrics> {
        Arc::clone(&self.metrics)
    }

    /// Rejects further inputs, and waits until all waiting ones are handled and their effects
    /// performed.
    ///
    /// # Errors
    /// As [`Runner::ended`].
    pub async fn stop(mut self) -> io::Result<()> {
        self.inbox.close();
        self.ended().await
    }

    /// Waits until the core has ended, because of [`Runner::stop`] or a failure. Must be called
    /// only once.
    ///
    /// # Errors
    /// Records could not be committed, or the core panicked.
    pub async fn ended(&mut self) -> io::Result<()> {
        (&mut self.ended).await.unwrap_or_else(|_| Err(died()))
    }
}

impl<I> Drop for Runner<I> {
    fn drop(&mut self) {
        self.inbox.close();
    }
}

/// Outputs to commit, or the error of a commit on the core's thread.
type Batch<R, E> = io::Result<Outputs<R, E>>;

fn run_core<C: Core, F>(
    mut core: C,
    inbox: &Inbox<C::Input>,
    committer: &Committer<F>,
    batches: &SyncSender<Batch<C::Record, C::Effect>>,
    metrics: &RunnerMetrics,
) where
    F: FnMut(Outputs<C::Record, C::Effect>) -> io::Result<()>,
{
    // Closing the inbox ends both threads.
    let _close = CloseOnDrop(inbox);
    let clock = Clock::start();
    let mut batch = Vec::new();
    loop {
        let until = core.deadline().map(|deadline| instant_of(&clock, deadline));
        if !inbox.drain(&mut batch, BATCH_MAX, until) {
            return;
        }
        let now = clock.now();
        let began = Instant::now();
        let mut out = Outputs::default();
        for input in batch.drain(..) {
            core.handle(now, input, &mut out);
        }
        let handled = Instant::now();
        core.round(now, &mut out);
        metrics.batches.record(handled - began);
        metrics.rounds.record(handled.elapsed());
        if out.is_empty() {
            continue;
        }
        let next = match inbox.is_empty() {
            true => committer.commit_now(out),
            false => Some(Ok(out)),
        };
        let Some(next) = next else { continue };
        let failed = next.is_err();
        committer.waiting.fetch_add(1, Ordering::Relaxed);
        if batches.send(next).is_err() || failed {
            return;
        }
    }
}

fn instant_of(clock: &Clock, deadline: Mono) -> Instant {
    let wait = deadline.since(clock.now().mono).min(Duration::from_hours(1));
    Instant::now() + wait
}

fn died() -> io::Error {
    io::Error::other("the core's thread died")
}

/// Commits batches and performs their effects, in order.
struct Committer<F> {
    /// Batches that were passed to the commit thread and aren't finished.
    waiting: Arc<AtomicUsize>,
    /// The number of records to wait for, after a large batch. 0: don't wait.
    group_size: Arc<AtomicUsize>,
    /// Used by the core's thread only if nothing waits, so that the threads don't block each other.
    /// `None` after the end.
    commit: Arc<Mutex<Option<F>>>,
}

impl<F> Clone for Committer<F> {
    fn clone(&self) -> Self {
        let (waiting, group_size) = (Arc::clone(&self.waiting), Arc::clone(&self.group_size));
        Self { waiting, group_size, commit: Arc::clone(&self.commit) }
    }
}

impl<F> Committer<F> {
    /// Commits a batch on the core's thread. Returns what the commit thread has to handle: a batch
    /// that must wait, or a failure.
    fn commit_now<R, E>(&self, outputs: Outputs<R, E>) -> Option<Batch<R, E>>
    where
        F: FnMut(Outputs<R, E>) -> io::Result<()>,
    {
        if self.waits_for_more(&outputs) || self.waiting.load(Ordering::Acquire) > 0 {
            return Some(Ok(outputs));
        }
        match self.commit.lock().as_deref_mut() {
            Ok(Some(commit)) => commit(outputs).err().map(Err),
            // The commit thread has ended and rejects it.
            _ => Some(Ok(outputs)),
        }
    }

    /// The next batch to commit together with `outputs`, if there is one.
    fn next<R, E>(
        &self,
        batches_from_core: &Receiver<Batch<R, E>>,
        outputs: &Outputs<R, E>,
        until: Instant,
    ) -> Option<Batch<R, E>> {
        match batches_from_core.try_recv() {
            Err(_) if self.waits_for_more(outputs) => {
                batches_from_core.recv_timeout(until.saturating_duration_since(Instant::now())).ok()
            }
            next => next.ok(),
        }
    }

    /// Whether to wait for more records.
    fn waits_for_more<R, E>(&self, outputs: &Outputs<R, E>) -> bool {
        (1..self.group_size.load(Ordering::Relaxed)).contains(&outputs.records.len())
    }

    /// Drops the record store before the end is reported, since it may be reopened immediately.
    fn close(&self) {
        *lock(&self.commit) = None;
    }

    /// Commits batches, all waiting ones together, until the core ends or a commit fails.
    fn run<R, E>(&self, batches_from_core: &Receiver<Batch<R, E>>) -> io::Result<()>
    where
        F: FnMut(Outputs<R, E>) -> io::Result<()>,
    {
        while let Ok(first) = batches_from_core.recv() {
            let (mut outputs, mut count) = (first?, 1);
            let until = Instant::now() + GROUP_COMMIT_DELAY;
            while let Some(more) = self.next(batches_from_core, &outputs, until) {
                let more = more?;
                outputs.records.extend(more.records);
                outputs.effects.extend(more.effects);
                count += 1;
            }
            if !outputs.records.is_empty() {
                let group_size =
                    Some(outputs.records.len()).filter(|count| *count >= GROUP_COMMIT_MIN);
                self.group_size.store(group_size.unwrap_or(0), Ordering::Relaxed);
            }
            match self.commit.lock().as_deref_mut() {
                Ok(Some(commit)) => commit(outputs)?,
                _ => return Err(died()),
            }
            self.waiting.fetch_sub(count, Ordering::Release);
        }
        Ok(())
    }
}

struct CloseOnDrop<'a, I>(&'a Inbox<I>);

impl<I> Drop for CloseOnDrop<'_, I> {
    fn drop(&mut self) {
        self.0.close();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::durable::NoRecords;
    use meros_proto::time::Now;
    use std::convert::Infallible;

    /// Records and echoes each input. Has one deadline, half a second after the first input.
    #[derive(Default)]
    struct Echo {
        wake: Option<Mono>,
    }

    impl Core for Echo {
        type Input = u32;
        type Record = u32;
        type Effect = String;

        fn handle(&mut self, now: Now, input: u32, out: &mut Outputs<u32, String>) {
            self.wake.get_or_insert(now.mono + Duration::from_millis(50));
            out.persist(input);
            out.effect(format!("did {input}"));
        }

        fn round(&mut self, now: Now, out: &mut Outputs<u32, String>) {
            if self.wake.is_some_and(|wake| wake <= now.mono) {
                self.wake = None;
                out.effect("woke".to_owned());
            }
        }

        fn deadline(&self) -> Option<Mono> {
            self.wake
        }
    }

    type Trace = Arc<Mutex<Vec<String>>>;

    struct Disk(Trace, Option<u32>);

    impl Durable for Disk {
        type Record = u32;

        fn commit(&mut self, records: Vec<u32>) -> io::Result<()> {
            if records.iter().any(|record| Some(*record) == self.1) {
                return Err(io::Error::other("disk full"));
            }
            let mut trace = self.0.lock().expect("no panic holds it");
            trace.extend(records.iter().map(|record| format!("stored {record}")));
            Ok(())
        }
    }

    fn start(fails_at: Option<u32>) -> (Runner<u32>, Trace) {
        let trace = Trace::default();
        let effects = Arc::clone(&trace);
        let runner = Runner::spawn(
            "echo",
            Echo::default(),
            Bounds::default(),
            Disk(Arc::clone(&trace), fails_at),
            move |effect| effects.lock().expect("no panic holds it").push(effect),
        );
        (runner.expect("two threads"), trace)
    }

    #[tokio::test]
    async fn effects_are_performed_only_after_earlier_records_are_durable() {
        let (runner, trace) = start(None);
        for input in 0..1_000 {
            runner.inbox().send(input).await.expect("running");
        }
        runner.stop().await.expect("no failure");
        let trace = trace.lock().expect("no panic holds it");
        let at = |text: &str| trace.iter().position(|line| line == text).expect(text);
        for input in 0..1_000 {
            assert!(at(&format!("stored {input}")) < at(&format!("did {input}")));
        }
    }

    #[tokio::test]
    async fn no_effect_is_performed_after_a_failed_commit() {
        let (mut runner, trace) = start(Some(7));
        runner.inbox().send(7).await.expect("running");
        let error = runner.ended().await.expect_err("the disk is full");
        assert_eq!(error.to_string(), "disk full");
        assert!(runner.inbox().send(8).await.is_err());
        assert!(trace.lock().expect("no panic holds it").is_empty());
    }

    #[tokio::test]
    async fn a_panic_of_the_core_is_reported() {
        struct PanickingCore;

        impl Core for PanickingCore {
            type Input = ();
            type Record = Infallible;
            type Effect = ();

            fn handle(&mut self, _: Now, (): (), _: &mut Outputs<Infallible, ()>) {
                panic!("as the test wants");
            }

            fn round(&mut self, _: Now, _: &mut Outputs<Infallible, ()>) {}

            fn deadline(&self) -> Option<Mono> {
                None
            }
        }

        let runner = Runner::spawn("mine", PanickingCore, Bounds::default(), NoRecords, |()| {});
        let mut runner = runner.expect("two threads");
        runner.inbox().send(()).await.expect("running");
        let error = runner.ended().await.expect_err("it panicked");
        assert_eq!(error.to_string(), "the core's thread died");
        assert!(runner.inbox().send(()).await.is_err());
    }

    #[tokio::test]
    async fn a_deadline_wakes_the_core_without_an_input() {
        let (runner, trace) = start(None);
        runner.inbox().send(1).await.expect("running");
        let deadline = Instant::now() + Duration::from_secs(10);
        while !trace.lock().expect("no panic holds it").contains(&"woke".to_owned()) {
            assert!(Instant::now() < deadline, "the core was not woken");
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    }
}
