//! Evens out the apps that have opted in, one instance at a time and only while all of them are up.
//!
//! Placement says which instance should move, and the reconciler replaces it within the disruption
//! budget. The replacement may still land on the wrong agent, or fail on the right one. After a move
//! that didn't help, the app pauses for a growing time, so that it isn't restarted for ever.

use std::collections::BTreeMap;
use std::time::Duration;

use meros_proto::ids::AgentId;
use meros_proto::time::{Mono, Now};
use meros_service_core::AgentState;

use crate::apps::RunSpec;
use crate::instances::{Instance, InstanceId};
use crate::path_id::PathId;
use crate::reconciler::Reason;
use crate::state::{Marathon, Out};
use crate::timers::Timer;

/// A move is given up after this time without room for the replacement.
const ROOM_WAIT: Duration = Duration::from_secs(30);
const PAUSE_MIN: Duration = Duration::from_secs(10);
const PAUSE_MAX: Duration = Duration::from_secs(3_600);

/// How the last move of each app went.
#[derive(Debug, Default)]
pub(crate) struct Rebalancer(BTreeMap<PathId, LastMove>);

#[derive(Debug)]
enum LastMove {
    /// Its result isn't known yet.
    Begun { crowding: usize, last_pause: Duration },
    /// It didn't help.
    Useless { pause: Duration, until: Mono },
}

impl Rebalancer {
    /// Judges the last move by the app's `crowding` now. Returns the end of its pause, if it has one.
    fn pause(&mut self, now: Mono, app: &PathId, crowding: usize) -> Option<Mono> {
        let last = self.0.get_mut(app)?;
        if let LastMove::Begun { crowding: before, last_pause } = *last {
            if crowding < before {
                self.0.remove(app);
                return None;
            }
            let pause = (last_pause * 2).clamp(PAUSE_MIN, PAUSE_MAX);
            *last = LastMove::Useless { pause, until: now + pause };
        }
        match *last {
            LastMove::Useless { until, .. } if until > now => Some(until),
            _ => None,
        }
    }

    fn begin(&mut self, app: &PathId, crowding: usize) {
        let last_pause = match self.0.get(app) {
            Some(LastMove::Useless { pause, .. }) => *pause,
            _ => Duration::ZERO,
        };
        self.0.insert(app.clone(), LastMove::Begun { crowding, last_pause });
    }
}

impl Marathon {
    /// Agents have changed. One that is active may be the place that an app lacked.
    pub(crate) fn reconsider_balance(&mut self, changed: &[AgentId]) {
        let mut changed = changed.iter().filter_map(|id| self.agents.get(id));
        if changed.any(|it| it.state == AgentState::Active) {
            self.rebalancer = Rebalancer::default();
            let apps = self.root.apps.values().filter(|it| it.placement.rebalance);
            self.dirty.extend(apps.map(|it| it.id.clone()));
        }
    }

    /// Gives up moves that find no room, and begins the next one of an app that has opted in.
    pub(crate) fn review_balance(&mut self, now: Now, app: &PathId, out: &mut Out) {
        for id in self.without_room_for(now, app, Reason::Rebalance, ROOM_WAIT) {
            self.keep_instance(now, &id, out);
        }
        let Some(spec) = self.root.apps.get(app).filter(|it| it.placement.rebalance) else {
            self.rebalancer.0.remove(app);
            return;
        };
        if !self.is_at_rest(spec) {
            return;
        }
        let crowding = crowding(self.instances.of(app).map(AsRef::as_ref));
        if let Some(until) = self.rebalancer.pause(now.mono, app, crowding) {
            return self.timers.set(Timer::Rebalance(app.clone()), until);
        }
        if let Some(id) = self.instance_to_move(now, app)
            && self.may_move(&id)
            && self.replace_instance(now, &id, Reason::Rebalance, out).is_ok()
        {
            self.rebalancer.begin(app, crowding);
        }
    }

    /// Whether instances of an app are moving to even it out.
    pub(crate) fn is_rebalancing(&self, app: &PathId) -> bool {
        self.instances.leaving_of(app).any(|it| is_moving(it))
    }

    /// Lets those instances stay that aren't stopping yet.
    pub(crate) fn stop_rebalancing(&mut self, now: Now, app: &PathId, out: &mut Out) {
        let moving = self.instances.leaving_of(app).filter(|it| is_moving(it));
        for id in moving.map(|it| it.id.clone()).collect::<Vec<_>>() {
            self.keep_instance(now, &id, out);
        }
    }

    fn is_at_rest(&self, spec: &RunSpec) -> bool {
        let all = self.instances.tally(&spec.id, ..);
        self.connection.is_up()
            && self.deployments.lock_of(&spec.id).is_none()
            && !self.is_between_revisions(&spec.id)
            && self.instances.leaving_of(&spec.id).next().is_none()
            && all.all == spec.instances as usize
            && all.healthy == all.all
    }

    /// An instance that has to stop first would wait for ever if its budget spares none.
    pub(crate) fn may_move(&self, id: &InstanceId) -> bool {
        self.root.apps.get(id.app()).is_some_and(|it| !it.stops_first())
            || self.may_stop_now(id).is_ok()
    }
}

fn is_moving(instance: &Instance) -> bool {
    instance.leaving.as_ref().is_some_and(|it| it.reason == Reason::Rebalance)
}

/// The sum of the squares of the instances on each agent. Every useful move lowers it.
fn crowding<'a>(instances: impl Iterator<Item = &'a Instance>) -> usize {
    let mut counts = BTreeMap::<_, usize>::new();
    instances.filter_map(Instance::agent).for_each(|it| *counts.entry(&it.id).or_default() += 1);
    counts.values().map(|count| count * count).sum()
}
