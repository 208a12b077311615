//! Counts the apps' requests for the leader. A report costs only as much as there are apps with traffic.
//!
//! A silent host is no error of a canary, nor is the time until it listens. A gRPC call is an error
//! if it ends before its response begins, with UNKNOWN, INTERNAL, UNAVAILABLE or `DATA_LOSS`.

use std::collections::BTreeMap;
use std::mem::{replace, take};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use meros_link::usage::{AppKey, CanaryTraffic, Traffic};
use tokio::sync::Notify;
use tokio::time::Instant;

use super::App;
use crate::metrics::BUCKETS;
use crate::sync::lock;

/// A program that refuses connections for a shorter time is probably starting.
const REFUSING_MIN: Duration = Duration::from_secs(3);

#[derive(Default)]
pub(crate) struct Activity {
    active: Mutex<Vec<Arc<App>>>,
    /// Apps with an instance that has refused a connection.
    refused: Mutex<BTreeMap<AppKey, Arc<App>>>,
    pub(crate) demand: Notify,
}

/// As in [`Traffic`].
#[derive(Default, PartialEq)]
pub(crate) struct Counts {
    is_listed: bool,
    pub(crate) requests: u64,
    pub(crate) errors: u64,
    pub(crate) latencies: [u32; BUCKETS],
    pub(crate) in_flight: u32,
    pub(crate) waiting: u32,
    canary: Option<CanaryTraffic>,
}

/// Counts a request as waiting.
pub(crate) struct Waiting(Arc<App>);

impl Activity {
    /// The counts of `app`, which will be in the next report.
    pub(crate) fn of<'a>(&self, app: &'a Arc<App>) -> MutexGuard<'a, Counts> {
        let mut counts = lock(&app.counts);
        if !replace(&mut counts.is_listed, true) {
            lock(&self.active).push(Arc::clone(app));
        }
        counts
    }

    /// `None` if `limit` requests wait already.
    pub(crate) fn wait(&self, app: &Arc<App>, limit: u32) -> Option<Waiting> {
        let mut counts = self.of(app);
        if counts.waiting >= limit {
            return None;
        }
        counts.waiting += 1;
        if counts.waiting == 1 {
            self.demand.notify_one();
        }
        Some(Waiting(Arc::clone(app)))
    }

    pub(crate) fn note_refusal(&self, app: &Arc<App>) {
        lock(&self.refused).insert(app.key.clone(), Arc::clone(app));
    }

    pub(crate) fn refusing(&self) -> Vec<AppKey> {
        let (now, mut found) = (Instant::now(), Vec::new());
        lock(&self.refused).retain(|key, app| {
            let time = app.refuses_for(now);
            if time >= Some(REFUSING_MIN) && found.len() < meros_link::gateway::REFUSING_APPS_MAX {
                found.push(key.clone());
            }
            time.is_some()
        });
        found
    }

    pub(crate) fn take(&self) -> Vec<Traffic> {
        let active = take(&mut *lock(&self.active));
        active.iter().filter_map(|app| self.take_of(app)).collect()
    }

    fn take_of(&self, app: &Arc<App>) -> Option<Traffic> {
        let mut counts = lock(&app.counts);
        let taken = Counts { is_listed: false, ..take(&mut *counts) };
        let Counts { requests, errors, latencies, in_flight, waiting, .. } = taken;
        if in_flight + waiting > 0 {
            *counts = Counts { is_listed: true, in_flight, waiting, ..Counts::default() };
            lock(&self.active).push(Arc::clone(app));
        }
        (taken != Counts::default()).then(|| Traffic {
            key: Some(app.key.clone()),
            requests,
            errors,
            latencies: latencies.to_vec(),
            in_flight,
            waiting,
            canary: taken.canary,
        })
    }
}

impl Counts {
    pub(crate) fn count_canary(&mut self, revision: &str, has_failed: bool) {
        self.canary.take_if(|it| it.revision != revision);
        let canary = self.canary.get_or_insert_with(|| CanaryTraffic {
            revision: revision.to_owned(),
            requests: 0,
            errors: 0,
        });
        canary.requests += 1;
        canary.errors += u64::from(has_failed);
    }
}

impl Waiting {
    /// How many requests wait for the same app.
    pub(crate) fn count(&self) -> u32 {
        lock(&self.0.counts).waiting
    }
}

impl Drop for Waiting {
    fn drop(&mut self) {
        lock(&self.0.counts).waiting -= 1;
    }
}
