//! Voluntary replacement of single instances, within their app's disruption budget.
//!
//! ```text
//! marked ── starts first ─→ a successor starts ─→ it is up ─┐
//!    └───── stops first, or is preempted ───────────────────┴─→ the budget allows it ─→ stopped
//! ```
//! An app that stops first gets its replacement once the task has ended; with a local volume that
//! is the same instance, which waits for its agent. The mark is stored, and ends with the task.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use meros_proto::ids::AgentId;
use meros_proto::time::Now;
use serde::{Deserialize, Serialize};

use crate::apps::{Ordered, RunSpec};
use crate::health::{self, Verdict};
use crate::instances::slots;
use crate::instances::tally::Tally;
use crate::instances::{Goal, Instance, InstanceId};
use crate::path_id::PathId;
use crate::state::{Marathon, Out};
use crate::timers::Timer;
use crate::volumes::state;

/// A successor without checks is up as soon as it runs, so it needs time in which it can fail.
const WATCHED_FOR: Duration = Duration::from_secs(3);

/// Why an instance is replaced, the most urgent last.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Reason {
    /// Another agent has fewer of the app's instances.
    Rebalance,
    /// Its agent is being drained.
    Drain,
    /// A task of a higher priority needs its resources.
    Preemption,
}

/// The mark of an instance that is to be replaced.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Leaving {
    /// Why.
    pub reason: Reason,
    /// The instance that was started to take its place.
    pub successor: Option<InstanceId>,
}

/// What keeps an instance from having left.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Wait {
    /// It has no task, so there is nothing to replace.
    NoTask,
    /// It can't move to another agent.
    Bound,
    /// Its replacement would lack the files that it has written outside volumes.
    Files,
    /// Its app has an unfinished update.
    Update,
    /// Its agent is unreachable.
    Agent,
    /// Its app has as many extra instances as it may.
    Turn,
    /// Its successor fits on no agent yet.
    Room,
    /// The same for some time, and the budget doesn't let it go without one.
    RoomAndBudget,
    /// Its successor isn't healthy and ready yet.
    Replacement,
    /// Too few instances would stay available.
    Budget {
        /// How many would.
        available: usize,
        /// How many must.
        required: usize,
    },
    /// It is of a global app, which leaves an agent last.
    OtherTasks,
    /// Its task has yet to end.
    Stopping,
}

impl fmt::Display for Wait {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::NoTask => "it has no task",
            Self::Bound => "it is bound to its agent",
            Self::Files => "it keeps files outside volumes, which a replacement would lack",
            Self::Update => "its app is being updated",
            Self::Agent => "its agent is unreachable",
            Self::Turn => "other instances of its app are being replaced first",
            Self::Room => "its replacement waits for an agent with room",
            Self::RoomAndBudget => {
                "its replacement waits for an agent with room that meets its constraints, and its \
                 disruption budget doesn't let it stop first"
            }
            Self::Replacement => "its replacement isn't healthy yet",
            Self::Budget { available, required } => {
                return write!(
                    f,
                    "its disruption budget needs {required} available, and {available} would be left"
                );
            }
            Self::OtherTasks => "a global app stops after the agent's other instances",
            Self::Stopping => "it is stopping",
        })
    }
}

/// An app's instances, as its budget sees them: successors count as soon as they are available.
struct Availability {
    available: usize,
    required: usize,
    /// Readiness is known, because the app's instances are being asked.
    asks_readiness: bool,
}

impl Availability {
    fn count(&self, tally: Tally) -> usize {
        if self.asks_readiness { tally.up } else { tally.healthy }
    }

    /// Takes `leaving` out, if the budget allows it.
    fn spend(&mut self, leaving: &Instance) -> Result<(), Wait> {
        let available = self.available.saturating_sub(self.count(Tally::of(leaving)));
        if available < self.required {
            return Err(Wait::Budget { available, required: self.required });
        }
        self.available = available;
        Ok(())
    }
}

impl Marathon {
    /// Has an instance replaced. A preempted one is stopped at once if its budget allows that.
    pub fn replace_instance(
        &mut self,
        now: Now,
        id: &InstanceId,
        reason: Reason,
        out: &mut Out,
    ) -> Result<(), Wait> {
        let instance = self.instances.get(id).filter(|it| it.task.is_some()).ok_or(Wait::NoTask)?;
        if reason == Reason::Rebalance {
            if instance.spec.global || instance.spec.is_bound_by_volumes() || instance.has_state() {
                return Err(Wait::Bound);
            }
            if self.is_between_revisions(id.app()) {
                return Err(Wait::Update);
            }
        }
        let stops_now = reason == Reason::Preemption && self.may_stop_now(id).is_ok();
        let successor = instance.leaving.as_ref().and_then(|it| it.successor.clone());
        self.set_leaving(id, Some(Leaving { reason, successor }), out);
        if stops_now {
            self.retire(now, id, out);
        }
        Ok(())
    }

    /// Whether an app has an unfinished update, other than a stopped one that had nothing left to do.
    pub(crate) fn is_between_revisions(&self, app: &PathId) -> bool {
        let revisions = self.reconciler.of(app);
        let has_arrived = |target: &Arc<RunSpec>| {
            revisions.is_stopped()
                && !self.has_outdated(target)
                && revisions.allowance(target, revisions.wanted(target)).is_final
        };
        revisions.is_unfinished() && !self.root.apps.get(app).is_some_and(has_arrived)
    }

    /// Withdraws [`Self::replace_instance`], unless the instance is stopping already.
    pub fn keep_instance(&mut self, now: Now, id: &InstanceId, out: &mut Out) {
        let Some(instance) = self.instances.get(id).filter(|it| it.goal == Goal::Running) else {
            return;
        };
        // A successor that is up may be all that works. Then the usual choice decides.
        let successor = self.successor_of(instance).filter(|it| !health::is_up(it));
        if let Some(successor) = successor.map(|it| it.id.clone()) {
            self.retire(now, &successor, out);
        }
        self.set_leaving(id, None, out);
    }

    /// What an instance that is to be replaced waits for, as of the last round.
    pub fn wait_of(&self, id: &InstanceId) -> Option<Wait> {
        let instance = self.instances.get(id).filter(|it| it.leaving.is_some())?;
        Some(match instance.goal {
            Goal::Running => self.reconciler.wait_of(id).cloned().unwrap_or(Wait::Turn),
            Goal::Stopped | Goal::Decommissioned => Wait::Stopping,
        })
    }

    /// The apps for which [`Self::wait_of`] has changed since the last call.
    pub(crate) fn take_reviewed(&mut self) -> BTreeSet<PathId> {
        self.reconciler.take_reviewed()
    }

    /// Whether the budget allows to stop an instance without a replacement.
    pub fn may_stop_now(&self, id: &InstanceId) -> Result<(), Wait> {
        self.may_stop_together(id.app(), [id]).into_iter().collect()
    }

    /// The same for each of several instances of an app, if those before it stop too.
    pub(crate) fn may_stop_together<'a>(
        &self,
        app: &PathId,
        ids: impl IntoIterator<Item = &'a InstanceId>,
    ) -> Vec<Result<(), Wait>> {
        let (target, asks_readiness) = (self.root.apps.get(app), self.reconciler.is_evicting(app));
        let mut budget = target.map(|it| (it, self.availability(it, asks_readiness)));
        let may_stop = |id| {
            let instance = self.instances.get(id).filter(|it| it.task.is_some());
            let instance = instance.ok_or(Wait::NoTask)?;
            match &mut budget {
                _ if instance.condition().ignores_kills() => Err(Wait::Agent),
                Some((target, budget)) if self.is_needed(instance, target) => {
                    budget.spend(instance)
                }
                _ => Ok(()),
            }
        };
        ids.into_iter().map(may_stop).collect()
    }

    /// Takes the next step for each instance of an app that is to be replaced.
    pub(super) fn review_evictions(&mut self, now: Now, target: &Arc<RunSpec>, out: &mut Out) {
        let app = &target.id;
        let leaving: Vec<_> = self.instances.leaving_of(app).cloned().collect();
        match (leaving.is_empty(), self.reconciler.is_evicting(app)) {
            (true, false) => return,
            (false, false) => self.ask_readiness(now, app),
            _ => {}
        }
        let census = self.census(target);
        let mut room = self.room(target, &census).for_successors();
        let mut budget = self.availability(target, true);
        if target.budget.is_none() && state::has_any(self, app) {
            // Like any app that stops first, it spares one instance by default.
            budget.required = budget.required.min((target.instances as usize).saturating_sub(1));
        }
        let busy = if target.global { self.agents_being_left() } else { BTreeSet::new() };

        let mut waits = BTreeMap::new();
        for instance in leaving {
            let is_extra = census.successors.contains(&instance.id);
            let watched =
                self.successor_of(&instance).and_then(|it| watch_left(now, it, WATCHED_FOR));
            let is_needed = self.is_needed(&instance, target);
            let verdict = match (is_extra, watched) {
                (true, _) if is_needed && health::is_up(&instance) => budget.spend(&instance),
                (true, _) => Ok(()),
                (false, Some(left)) if is_needed => {
                    self.timers.set_once(Timer::Successor(app.clone()), now.mono + left);
                    Err(Wait::Replacement)
                }
                (false, _) => self.may_leave(&instance, target, &mut budget, &busy),
            };
            let wait = match verdict {
                Ok(()) => {
                    self.retire(now, &instance.id, out);
                    Wait::Stopping
                }
                Err(Wait::Turn) if room > 0 => {
                    room -= 1;
                    if self.admit_instances(target, 1) == 1 {
                        self.start_successor(now, &instance, target, out);
                    }
                    Wait::Room
                }
                Err(wait) => wait,
            };
            waits.insert(instance.id.clone(), wait);
        }
        self.reconciler.set_waits(app, waits);
    }

    /// The same for a removed app, whose deployment stops all instances anyway.
    pub(crate) fn review_evictions_of_removed(&mut self, app: &PathId) {
        let waits = self.instances.leaving_of(app).map(|it| (it.id.clone(), Wait::Stopping));
        self.reconciler.set_waits(app, waits.collect());
    }

    /// [`Wait::Turn`]: it needs a successor.
    fn may_leave(
        &self,
        instance: &Instance,
        target: &RunSpec,
        budget: &mut Availability,
        busy: &BTreeSet<AgentId>,
    ) -> Result<(), Wait> {
        let is_preempted =
            instance.leaving.as_ref().is_some_and(|it| it.reason == Reason::Preemption);
        let successor = self.successor_of(instance);
        if instance.goal != Goal::Running {
            return Err(Wait::Stopping);
        }
        if instance.condition().ignores_kills() {
            return Err(Wait::Agent);
        }
        if target.global && !is_preempted {
            // The app is to have one instance less, so its budget doesn't apply.
            let is_busy = instance.agent().is_some_and(|agent| busy.contains(&agent.id));
            return if is_busy { Err(Wait::OtherTasks) } else { Ok(()) };
        }
        if !self.is_needed(instance, target) {
            return Ok(());
        }
        let stops_first =
            target.stops_first() || instance.spec.has_exclusive_volumes() || instance.has_state();
        if stops_first || successor.is_some_and(|it| health::is_up(it)) {
            return budget.spend(instance);
        }
        if is_preempted && budget.spend(instance).is_ok() {
            return Ok(());
        }
        Err(successor.map_or(Wait::Turn, |it| match it.task {
            Some(_) => Wait::Replacement,
            None => Wait::Room,
        }))
    }

    /// Whether an instance serves, or may do so for all that is known.
    fn is_needed(&self, instance: &Instance, target: &RunSpec) -> bool {
        let standby = self.reconciler.of(&target.id).standby(target);
        // A new leader has yet to learn the health of the tasks that it has taken over.
        let is_taken_over = instance.task.as_ref().is_some_and(|it| it.staged_at <= self.started);
        let may_serve = match health::verdict(instance) {
            Verdict::Healthy => true,
            Verdict::Unknown => is_taken_over,
            Verdict::Unhealthy => false,
        };
        instance.goal == Goal::Running
            && may_serve
            && standby.is_none_or(|from| instance.spec.version < from)
    }

    fn availability(&self, target: &RunSpec, asks_readiness: bool) -> Availability {
        let (census, revisions) = (self.census(target), self.reconciler.of(&target.id));
        let wanted = match target.global {
            true => self.agents_to_cover(target),
            false => revisions.wanted(target),
        };
        let serving = if revisions.standby(target).is_some() { census.old } else { census.all() };
        let successors = census.successors.iter().filter_map(|id| self.instances.get(id));
        let serving = successors.fold(serving, |sum, it| sum + Tally::of(it));
        // Nothing brings back the instances that have given up, so no eviction waits for them.
        let required = target.min_available(wanted.saturating_sub(serving.given_up));
        let budget = Availability { available: 0, required, asks_readiness };
        let stopping = budget.count(self.beyond_wanted(target, wanted));
        Availability { available: budget.count(serving).saturating_sub(stopping), ..budget }
    }

    /// The numbers of a parallel app that scaling stops whatever else is down.
    fn beyond_wanted(&self, target: &RunSpec, wanted: usize) -> Tally {
        if !target.ordered.as_ref().is_some_and(Ordered::stops_in_parallel) {
            return Tally::default();
        }
        let all = self.instances.of(&target.id);
        let beyond = all.filter(|it| it.number().is_some_and(|number| number as usize >= wanted));
        beyond.fold(Tally::default(), |sum, it| sum + Tally::of(it))
    }

    /// The agents that instances of other than global apps have yet to leave.
    fn agents_being_left(&self) -> BTreeSet<AgentId> {
        let all = self.instances.leaving().filter_map(|id| self.instances.get(id));
        all.filter(|it| !it.spec.global).filter_map(|it| Some(it.agent()?.id.clone())).collect()
    }

    /// A successor runs the target only if that needs no approval and the instance runs it too. So
    /// an update that is stuck doesn't hold up a drain.
    fn start_successor(
        &mut self,
        now: Now,
        instance: &Instance,
        target: &Arc<RunSpec>,
        out: &mut Out,
    ) {
        let revisions = self.reconciler.of(&target.id);
        let is_final = revisions.allowance(target, revisions.wanted(target)).is_final;
        let is_new = is_final && instance.spec.version >= target.revision();
        let spec = Arc::clone(if is_new { target } else { self.stable_of(target) });
        self.queue_begins(now, &target.id);
        let vacant = || slots::vacant(&spec, spec.instances as usize, self.instances.of(&spec.id));
        let slot = instance.slot.filter(|_| spec.has_slots()).or_else(|| vacant().next());
        let successor = Arc::new(Instance { slot, ..self.new_instance(now, &spec) });
        self.store(now, &successor, out);
        let successor = Some(successor.id.clone());
        self.set_leaving(
            &instance.id,
            instance.leaving.clone().map(|it| Leaving { successor, ..it }),
            out,
        );
    }

    fn set_leaving(&mut self, id: &InstanceId, leaving: Option<Leaving>, out: &mut Out) {
        if let Some(instance) = self.instances.get(id).filter(|it| it.leaving != leaving) {
            self.save(Arc::new(Instance { leaving, ..Instance::clone(instance) }), out);
        }
    }
}

/// How much longer a running successor without checks has to last before it counts.
pub(super) fn watch_left(now: Now, successor: &Instance, span: Duration) -> Option<Duration> {
    let spec = &successor.spec;
    let is_unchecked = successor.health_checks() == 0 && spec.readiness_checks.is_empty();
    let started = successor.task.as_ref()?.started_at.filter(|_| is_unchecked)?;
    let left = (started + span).as_nanos().saturating_sub(now.wall.as_nanos());
    // After a step of the clock it isn't watched any longer.
    Some(Duration::from_nanos(left)).filter(|left| !left.is_zero() && *left <= span)
}
