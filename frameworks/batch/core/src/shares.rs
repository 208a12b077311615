//! How much each user has used lately. In a namespace, runs of those with less go first.
//!
//! Use is what tasks have asked for, and fades with time. It isn't stored: a new leader takes it from the attempts
//! that are kept.
//!
//! A GiB counts as a quarter of a CPU, and a GPU as 8 CPUs. Past use is halved every 17 hours.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::Millis;
use crate::run::{Run, RunInfo};

/// The seconds in which use fades to 37 %. It halves in about 17 hours.
const FADING: f64 = 86_400.0;
/// A running task counts as if it had run for so many more seconds, so that users take turns within one offer.
const AHEAD: f64 = 60.0;
/// In CPUs.
const GIB_WEIGHT: f64 = 0.25;
const GPU_WEIGHT: f64 = 8.0;
/// A user without tasks is forgotten below so many CPU seconds.
const NEGLIGIBLE: f64 = 0.001;

/// A principal, or for the runs of schedules and dependencies what their jobs' ids have before a dot: the namespace.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum User {
    Principal(Arc<str>),
    Triggers(Arc<str>),
}

#[derive(Debug, Default)]
pub(crate) struct Shares {
    uses: BTreeMap<User, Use>,
    /// How many there were after they were last thinned out.
    kept: usize,
}

#[derive(Debug, Clone, Copy, Default)]
struct Use {
    /// In CPU seconds, as of `at`.
    past: f64,
    at: Millis,
    /// The CPUs that the user's tasks have now.
    rate: f64,
}

impl User {
    pub(crate) fn of(run: &RunInfo) -> Self {
        let namespace = || run.spec.id.split_once('.').unwrap_or_default().0.into();
        run.submitter.clone().map_or_else(|| Self::Triggers(namespace()), Self::Principal)
    }
}

impl Use {
    fn at(self, now: Millis) -> Self {
        let left = faded(now - self.at);
        Self { past: self.past * left + self.rate * FADING * (1.0 - left), at: now, ..self }
    }
}

impl Shares {
    /// In CPU milliseconds, to be compared with those of others.
    pub(crate) fn used_by(&self, user: &User, now: Millis) -> u64 {
        let Use { past, rate, .. } = self.uses.get(user).copied().unwrap_or_default().at(now);
        ((past + rate * AHEAD) * 1e3) as u64
    }

    pub(crate) fn begin(&mut self, run: &RunInfo, now: Millis) {
        self.change(run, now).rate += weight(run);
    }

    pub(crate) fn end(&mut self, run: &RunInfo, now: Millis) {
        let own = self.change(run, now);
        own.rate = (own.rate - weight(run)).max(0.0);
        if self.uses.len() > 2 * self.kept {
            self.uses.retain(|_, it| it.at(now).past + it.rate > NEGLIGIBLE);
            self.kept = self.uses.len();
        }
    }

    /// Adds what the attempts of a recovered run have used.
    pub(crate) fn restore(&mut self, run: &Run, now: Millis) {
        let (weight, own) = (weight(&run.info), self.change(&run.info, now));
        for attempt in run.ended.iter().flatten().chain(run.live.values()) {
            let Some(launched) = attempt.launched_at else { continue };
            own.past += weight
                * FADING
                * (faded(now - attempt.ended_at.unwrap_or(now)) - faded(now - launched));
            own.rate += if attempt.ended_at.is_none() { weight } else { 0.0 };
        }
    }

    fn change(&mut self, run: &RunInfo, now: Millis) -> &mut Use {
        let own = self.uses.entry(User::of(run)).or_default();
        *own = own.at(now);
        own
    }
}

fn faded(age: Millis) -> f64 {
    (-(age.max(0) as f64) / 1e3 / FADING).exp()
}

fn weight(run: &RunInfo) -> f64 {
    let task = &run.spec.task;
    task.cpus + task.mem / 1024.0 * GIB_WEIGHT + f64::from(task.gpus) * GPU_WEIGHT
}
