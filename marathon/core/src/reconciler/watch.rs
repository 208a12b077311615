//! What is seen of an update's new instances: which have proven themselves, and how many failed.
//!
//! None of it is stored. Delays, the deadline and the count of failures begin anew after a
//! failover, which can only make an update wait longer. A rollback then skips one delay.

use std::collections::VecDeque;

use meros_proto::spans;
use meros_proto::time::Mono;

use super::canary::ErrorCount;
use super::listening::{PortWatch, STAYS_UP};
use crate::apps::Rollout;

/// Observations of one update.
#[derive(Debug, Default)]
pub(super) struct Watch {
    proven: usize,
    /// For each further one that is up, when it will be proven.
    pending: VecDeque<Mono>,
    /// The most that were proven, and since when.
    best: Option<(usize, Mono)>,
    /// Tasks, not instances: one instance may be all that an update tries.
    failed: usize,
    /// An instance has used up its restarts.
    has_given_up: bool,
    pub(super) errors: ErrorCount,
    /// Set if the new instances have to listen before they count.
    pub(super) ports: Option<PortWatch>,
}

impl Watch {
    /// So many instances have proven themselves before.
    pub(super) fn with_proven(proven: usize) -> Self {
        Self { proven, ..Self::default() }
    }

    pub(super) fn note_failure(&mut self, has_given_up: bool) {
        self.failed += 1;
        self.has_given_up |= has_given_up;
    }

    /// Returns how many of the `up` instances have been so for the rollout's delay.
    pub(super) fn observe(&mut self, now: Mono, up: usize, policy: &Rollout) -> usize {
        let (up, delay) = match &self.ports {
            Some(ports) if policy.delay.is_zero() => (up.min(ports.confirmed), STAYS_UP),
            Some(ports) => (up.min(ports.confirmed), policy.delay),
            None => (up, policy.delay),
        };
        self.proven = self.proven.min(up);
        self.pending.resize(up - self.proven, now + delay);
        self.proven += self.pending.drain(..self.pending.partition_point(|at| *at <= now)).len();
        self.best = self.best.filter(|(best, _)| *best >= self.proven).or(Some((self.proven, now)));
        self.proven
    }

    /// The update waits for something other than new instances, which has no deadline.
    pub(super) fn suspend_deadline(&mut self) {
        self.best = None;
    }

    pub(super) fn forgive(&mut self) {
        (self.best, self.failed, self.has_given_up) = (None, 0, false);
        self.errors.forgive();
        self.ports.iter_mut().for_each(PortWatch::forgive);
    }

    /// Why the update has failed, if it has.
    pub(super) fn failure(&self, now: Mono, wanted: usize, policy: &Rollout) -> Option<String> {
        if self.has_given_up {
            return Some("a new instance has failed, and its restart policy gives up".to_owned());
        }
        let failed = self.failed.min(wanted);
        if policy.max_failure_ratio.is_some_and(|most| failed as f64 > most * wanted as f64) {
            return Some(format!("{failed} of {wanted} new instances failed"));
        }
        if let Some(why) = self.ports.as_ref().and_then(|ports| ports.failure.clone()) {
            return Some(why);
        }
        self.deadline(policy).filter(|at| *at <= now)?;
        let span = spans::text(policy.progress_deadline?);
        Some(format!("no further instance came up within {span}"))
    }

    /// When the next delay or the deadline is over, or ports are probed again.
    pub(super) fn next_review(&self, policy: &Rollout) -> Option<Mono> {
        let next_probe = self.ports.as_ref().and_then(|ports| ports.next_probe);
        [self.deadline(policy), self.pending.front().copied(), next_probe]
            .into_iter()
            .flatten()
            .min()
    }

    fn deadline(&self, policy: &Rollout) -> Option<Mono> {
        Some(self.best?.1 + policy.progress_deadline? + policy.delay)
    }
}
