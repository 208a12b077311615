//! A port of an instance, and what requests have shown about its health.

use std::net::SocketAddr;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64};
use std::time::Duration;

use tokio::time::Instant;

/// It is skipped after this many failures in a row, or after one failure to connect.
const FAILURES_MAX: u32 = 5;
/// The time for which it is skipped doubles from a second up to this.
const SKIP_SECONDS_MAX: u64 = 16;

pub(crate) struct Target {
    /// Unique within the process, unlike the address, which a later task may get.
    pub(crate) id: u64,
    pub(crate) instance: u64,
    pub(crate) address: SocketAddr,
    pub(crate) is_ready: AtomicBool,
    pub(crate) is_suspect: AtomicBool,
    pub(crate) has_answered_grpc: AtomicBool,
    pub(super) busy: AtomicU32,
    created: Instant,
    has_answered: AtomicBool,
    failures: AtomicU32,
    trials: AtomicU32,
    /// Since `created`; 0 while it works.
    skipped_until_ms: AtomicU64,
    /// Since `created`; 0 unless it has refused the last connection.
    refuses_since_ms: AtomicU64,
}

impl Target {
    pub(crate) fn new(instance: u64, address: SocketAddr) -> Self {
        static NEXT_ID: AtomicU64 = AtomicU64::new(0);
        Self {
            id: NEXT_ID.fetch_add(1, Relaxed),
            instance,
            address,
            is_ready: true.into(),
            is_suspect: false.into(),
            has_answered_grpc: false.into(),
            busy: 0.into(),
            created: Instant::now(),
            has_answered: false.into(),
            failures: 0.into(),
            trials: 0.into(),
            skipped_until_ms: 0.into(),
            refuses_since_ms: 0.into(),
        }
    }

    /// Without a health check, an instance is ready before its program listens.
    pub(crate) fn may_be_starting(&self, within: Duration) -> bool {
        !self.has_answered.load(Relaxed) && self.created.elapsed() < within
    }

    pub(crate) fn note_success(&self) {
        self.has_answered.store(true, Relaxed);
        self.failures.store(0, Relaxed);
        self.trials.store(0, Relaxed);
        self.skipped_until_ms.store(0, Relaxed);
        self.refuses_since_ms.store(0, Relaxed);
    }

    pub(crate) fn note_refusal(&self) {
        let since = self.age_ms(Instant::now()).max(1);
        // An earlier refusal stays.
        let _ = self.refuses_since_ms.compare_exchange(0, since, Relaxed, Relaxed);
    }

    /// The time since its first refusal, if it has accepted no connection after that.
    pub(super) fn refuses_for(&self, now: Instant) -> Option<Duration> {
        let since = Some(self.refuses_since_ms.load(Relaxed)).filter(|it| *it != 0)?;
        Some(Duration::from_millis(self.age_ms(now).saturating_sub(since)))
    }

    pub(crate) fn note_failure(&self) {
        self.refuses_since_ms.store(0, Relaxed);
        if self.failures.fetch_add(1, Relaxed) >= FAILURES_MAX - 1 {
            self.skip();
        }
    }

    pub(crate) fn skip(&self) {
        self.skipped_until_ms.fetch_max(self.age_ms(Instant::now()) + 1_000, Relaxed);
    }

    pub(super) fn is_skipped(&self, now: Instant) -> bool {
        let until = self.skipped_until_ms.load(Relaxed);
        until != 0 && self.age_ms(now) < until
    }

    /// After a pause only one request tries it: it stays skipped unless that one succeeds.
    pub(super) fn begin_trial(&self, now: Instant) {
        if self.skipped_until_ms.load(Relaxed) != 0 && !self.is_skipped(now) {
            let seconds = SKIP_SECONDS_MAX.min(2 << self.trials.fetch_add(1, Relaxed).min(16));
            self.skipped_until_ms.store(self.age_ms(now) + seconds * 1_000, Relaxed);
        }
    }

    fn age_ms(&self, now: Instant) -> u64 {
        (now - self.created).as_millis() as u64
    }
}
