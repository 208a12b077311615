//! What waits to be launched: every scheduled instance, unless its app's launches are delayed.
//!
//! The queue holds no list of its own: it is the index of scheduled instances. What it adds is
//! `backoff`, a bound on launches under way (`tokens`), and what is shown of both.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use meros_proto::time::{Now, Timestamp};

use crate::apps::RunSpec;
use crate::instances::Instance;
use crate::offers::blockers::Blocker;
use crate::offers::explain::OfferStats;
use crate::output::ChangeError;
use crate::path_id::PathId;
use crate::state::Marathon;
use crate::timers::Timer;
use crate::version::Version;
use crate::view::DelayLeft;

pub(crate) mod backoff;

mod state;
mod tokens;

pub(crate) use state::{ALL_OFFERS_WAIT, LaunchQueue};

/// The waiting launches of an app.
#[derive(Debug, Clone)]
pub struct QueueItem {
    /// The app's definition: the current one, or the last if it is being removed.
    pub app: Arc<RunSpec>,
    /// How many instances are left to launch.
    pub count: usize,
    /// Why they aren't launched yet, if not for lack of offers.
    pub delay: Option<DelayLeft>,
    /// Since when the app has something waiting.
    pub since: Timestamp,
    /// What became of the offers since then.
    pub stats: Arc<OfferStats>,
    /// What else keeps instances from starting.
    pub blockers: Vec<Blocker>,
}

impl Marathon {
    /// An app is about to have something waiting. If it had nothing before, what is known of
    /// offers begins anew.
    pub(crate) fn queue_begins(&mut self, now: Now, app: &PathId) {
        if self.instances.waiting(app).is_none() {
            self.queue.begin(app, now.wall);
        }
    }

    /// Whether to pass over an agent that fulfils an app's constraints only because its old instances
    /// don't count. Such agents are used if no other one is offered soon.
    pub(crate) fn avoids_old_instances(&mut self, now: Now, app: &PathId) -> bool {
        let until = self.queue.avoids_old_until(app, now.mono);
        if now.mono < until {
            self.timers.set(Timer::ShareHosts(app.clone()), until);
        }
        now.mono < until
    }

    /// What waits, app by app.
    pub(crate) fn queue_items(&self, now: Now) -> Vec<QueueItem> {
        let waiting = self
            .instances
            .all_waiting()
            .iter()
            .map(|(id, waiting)| (id, waiting.values().map(BTreeSet::len).sum::<usize>()));
        let item = |(id, count)| {
            let app = self.root.apps.get(id).or_else(|| self.waiting_specs(id).next())?;
            let (since, stats) = self.queue.stats(id).unwrap_or((now.wall, Arc::default()));
            let blockers = self.blockers(now, app);
            Some(QueueItem {
                app: Arc::clone(app),
                count,
                delay: self.queue.delays().left(now, app).or_else(|| first_backoff(now, &blockers)),
                blockers,
                since,
                stats,
            })
        };
        let unstored = self.footprints.waiting.iter().map(|(id, count)| (id, *count));
        let mut counts = BTreeMap::<&PathId, usize>::new();
        for (id, count) in waiting.chain(unstored).chain(self.vacancies.counts()) {
            *counts.entry(id).or_default() += count;
        }
        counts.into_iter().filter_map(item).collect()
    }

    /// The definitions of an app that want offers. A global app always does: agents may join.
    pub(crate) fn waiting_specs(
        &self,
        app: &PathId,
    ) -> impl Iterator<Item = &Arc<RunSpec>> + use<'_> {
        let waiting = self.instances.waiting(app).into_iter().flat_map(BTreeMap::values);
        waiting
            .filter_map(|ids| Some(&self.instances.get(ids.first()?)?.spec))
            .chain(self.global_spec(app))
    }

    /// Lets an app's waiting instances be launched without further delay.
    pub(crate) fn reset_delay(&mut self, app: &PathId) -> Result<(), ChangeError> {
        if self.waiting_specs(app).next().is_none() {
            return Err(ChangeError::NotQueued(app.clone()));
        }
        self.forget_delay(app);
        Ok(())
    }

    /// A launch of an app failed, or ended too soon.
    pub(crate) fn launch_failed(&mut self, now: Now, instance: &Instance) {
        let spec = &instance.spec;
        let launched = instance.task.as_ref().map_or(now.wall, |task| task.staged_at);
        if spec.global {
            if let Some((delays, agent)) = self.vacancies.delays_mut(&spec.id).zip(instance.agent())
            {
                delays.failed(now, launched, spec, &agent.id);
            }
            return;
        }
        let times = self.queue.delays_mut().failed(now, launched, spec);
        self.set_delay_timers(spec, times);
    }

    /// A launch of an app came a step further: its delay, if it has one, begins anew.
    pub(crate) fn launch_went_on(&mut self, now: Now, spec: &RunSpec) {
        if let Some(times) = self.queue.delays_mut().went_on(now.mono, spec) {
            self.set_delay_timers(spec, times);
        }
    }

    fn set_delay_timers(&mut self, spec: &RunSpec, times: backoff::Times) {
        let (app, config) = (&spec.id, spec.revision());
        self.connection.demand.touch(app);
        self.timers.set(Timer::DelayOver(app.clone(), config), times.over);
        self.timers.set(Timer::DelayForgotten(app.clone(), config), times.forgotten);
    }

    /// Has all offers made again and compared with an app, if something of it waits.
    pub(crate) fn request_offers(&mut self, app: &PathId) {
        self.connection.demand.wake(app);
        for role in self.waiting_specs(app).map(|spec| spec.role.clone()).collect::<Vec<_>>() {
            self.connection.demand.refresh(role);
        }
    }

    /// Forgets an app's delay: its next failure is its first.
    pub(crate) fn forget_delay(&mut self, app: &PathId) {
        let configs = self.queue.delays_mut().forget(app);
        for config in &configs {
            self.timers.cancel(&Timer::DelayOver(app.clone(), *config));
            self.timers.cancel(&Timer::DelayForgotten(app.clone(), *config));
        }
        let of_agents = self.vacancies.delays_mut(app).is_some_and(backoff::AgentDelays::clear);
        if !configs.is_empty() || of_agents {
            self.request_offers(app);
        }
    }

    /// A configuration has not failed for long enough.
    pub(crate) fn expire_delay(&mut self, app: &PathId, config: Version) {
        self.queue.delays_mut().forget_one(app, config);
        self.request_offers(app);
    }
}

/// The delay of a global app is that of the agent which is tried next.
fn first_backoff(now: Now, blockers: &[Blocker]) -> Option<DelayLeft> {
    let ends = blockers.iter().filter_map(|blocker| match blocker {
        Blocker::Backoff(_, until) => Some(*until),
        _ => None,
    });
    let until = ends.min()?;
    let length = Duration::from_nanos(until.as_nanos().saturating_sub(now.wall.as_nanos()));
    Some(DelayLeft { until, length })
}
