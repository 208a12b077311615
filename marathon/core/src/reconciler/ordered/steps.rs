//! Reads an ordered app's situation from its instances, and takes the steps that follow from it.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use meros_proto::extension::CommandResult;
use meros_proto::ids::{AgentId, TaskId};
use meros_proto::time::Now;

use super::Observations;
use super::hooks::{Cause, Verdict};
use super::plan::{Age, Member, Pace, Revision, Situation, State, Step};
use crate::apps::{Ordered, RunSpec};
use crate::health;
use crate::instances::{Condition, Goal, Instance, InstanceId};
use crate::output::{Call, Effect};
use crate::path_id::PathId;
use crate::reconciler::evictions::watch_left;
use crate::state::{Marathon, Out};
use crate::timers::Timer;
use crate::volumes::left_paths;

/// An instance without checks is up as soon as it runs. It has this time to fail before the next number is stopped.
const WATCHED_FOR: Duration = Duration::from_secs(5);

/// One review of an app.
struct Review<'a> {
    now: Now,
    target: &'a Arc<RunSpec>,
    settings: &'a Ordered,
    /// The holder of each number, as the review has found it.
    instances: BTreeMap<u32, Arc<Instance>>,
    seen: Observations,
    size: u32,
}

impl Marathon {
    /// Scales an app that has no open update. Returns whether it has the wanted numbers.
    pub(in crate::reconciler) fn keep_in_order(
        &mut self,
        now: Now,
        target: &Arc<RunSpec>,
        out: &mut Out,
    ) -> bool {
        self.take_steps(now, target, None, out)
    }

    /// Returns whether the update has got as far as it may. An error says why it has failed.
    pub(in crate::reconciler) fn replace_in_order(
        &mut self,
        now: Now,
        target: &Arc<RunSpec>,
        out: &mut Out,
    ) -> Result<bool, String> {
        // Without a revision that has worked, there is nothing for the lower numbers to keep.
        let keeps_lower = self.age_of(self.stable_of(target), target) == Age::Proven;
        let partition =
            target.ordered.as_ref().filter(|_| keeps_lower).map_or(0, |it| it.partition);
        let reachable = target.instances.saturating_sub(partition) as usize;
        let stage = self.stage(now, target, (target.instances as usize, reachable))?;
        let policy = self.reconciler.of(&target.id).policy(target);
        let on_trial = self.census(target).new.up.saturating_sub(stage.proven);
        let new = self
            .instances
            .of(&target.id)
            .filter(|it| it.spec.version >= target.revision() && health::is_up(it));
        let watched = Vec::from_iter(new.filter_map(|it| watch_left(now, it, WATCHED_FOR)));
        if let Some(left) = watched.iter().min() {
            self.timers.set_once(Timer::Successor(target.id.clone()), now.mono + *left);
        }
        let pace = Pace {
            partition,
            at_once: policy.and_then(|it| it.parallelism).map_or(1, |it| it as usize),
            on_trial: on_trial.max(watched.len()),
        };
        Ok(self.take_steps(now, target, Some(pace), out) && stage.may_finish && on_trial == 0)
    }

    /// The instance of a removed app that stops next, once the higher ones have ended. `None`: all stop at once.
    pub(in crate::reconciler) fn next_to_remove(&self, app: &PathId) -> Option<Vec<InstanceId>> {
        let last = self.history.get(app)?.values().next_back()?;
        last.ordered.as_ref().filter(|it| !it.is_parallel)?;
        let running = self.instances.of(app).filter(|it| it.goal == Goal::Running);
        let next = running.max_by_key(|it| it.number()).map(|it| it.id.clone());
        Some(next.into_iter().filter(|_| self.instances.tally(app, ..).ending == 0).collect())
    }

    /// An app is removed. Should it return, the numbers that have stopped by then start in order.
    pub(crate) fn forget_order(&mut self, app: &PathId) {
        self.reconciler.ordered.forget(app);
        self.reconciler.change(app, |it| it.set_size(0));
    }

    /// An agent reports how a hook has ended.
    pub(crate) fn hook_ended(&mut self, now: Now, agent: &AgentId, result: &CommandResult) {
        let (Ok(task), Some(id)) =
            (TaskId::parse(&result.task_id), InstanceId::of_task(&result.task_id))
        else {
            return;
        };
        let is_its_agent =
            self.instances.get(&id).and_then(|it| it.agent()).is_some_and(|it| it.id == *agent);
        if let Some(seen) = self.reconciler.ordered.0.get_mut(id.app()).filter(|_| is_its_agent) {
            seen.hooks.take_result(now.mono, &task, result);
            self.mark(id.app());
        }
    }

    /// Returns whether nothing was left to do. An update also needs all numbers to be up.
    fn take_steps(
        &mut self,
        now: Now,
        target: &Arc<RunSpec>,
        update: Option<Pace>,
        out: &mut Out,
    ) -> bool {
        let (app, Some(settings)) = (&target.id, &target.ordered) else { return true };
        let numbered = self.instances.of(app).filter_map(|it| Some((it.number()?, Arc::clone(it))));
        let instances: BTreeMap<_, _> = numbered.collect();
        // No size is stored for an app that is being removed.
        let highest = instances.iter().rfind(|(_, it)| it.goal == Goal::Running);
        let size = self.reconciler.of(app).size().max(highest.map_or(0, |(number, _)| number + 1));
        let seen = self.reconciler.ordered.0.remove(app).unwrap_or_default();
        let mut review = Review { now, target, settings, instances, seen, size };

        let situation = self.situation(&mut review, update);
        let steps = situation.steps();
        steps.iter().for_each(|step| self.take_step(&mut review, *step, out));
        self.forget_parked(&review, out);
        if review.size != size {
            self.mark(app);
        }
        self.reconciler.change(app, |it| it.set_size(review.size));

        review.seen.hooks.sweep();
        review.seen.wait = review.wait(&situation, &steps);
        if let Some(at) = review.seen.next_review(now.mono) {
            self.timers.set(Timer::Ordered(app.clone()), at);
        }
        self.reconciler.ordered.0.insert(app.clone(), review.seen);
        let is_whole = |number| !matches!(situation.state(number), State::Absent | State::Stopping);
        steps.is_empty()
            && situation.is_scaled()
            && (0..size).all(is_whole)
            && !situation.has_updates_left()
            && (update.is_none() || situation.first_missing().is_none())
    }

    fn situation(&self, review: &mut Review<'_>, update: Option<Pace>) -> Situation {
        let Review { now, target, settings, ref instances, ref mut seen, size } = *review;
        let member = |(number, it): (&u32, &Arc<Instance>)| {
            let (state, age) = (self.state_of(it), self.age_of(&it.spec, target));
            (*number, Member { state, age, is_overdue: seen.is_overdue(now.mono, *number) })
        };
        let members: BTreeMap<_, _> = instances.iter().map(member).collect();
        let is_down =
            |it: &Member| update.is_some() && it.age != Age::Target && it.state != State::Up;
        seen.note_down(now.mono, members.range(..size).filter(|it| is_down(it.1)).map(|it| *it.0));
        Situation {
            members,
            size,
            wanted: u32::try_from(self.reconciler.of(&target.id).wanted(target))
                .unwrap_or(u32::MAX),
            starts_in_parallel: settings.is_parallel,
            stops_in_parallel: settings.stops_in_parallel(),
            update,
        }
    }

    fn state_of(&self, instance: &Instance) -> State {
        let Some(task) = &instance.task else {
            return if instance.goal == Goal::Running { State::Down } else { State::Parked };
        };
        let has_answered = match health::verdict(instance) {
            health::Verdict::Healthy => !task.readiness.is_empty(),
            health::Verdict::Unknown => false,
            health::Verdict::Unhealthy => true,
        };
        match task.condition {
            _ if instance.goal != Goal::Running => State::Stopping,
            condition if condition.ignores_kills() => State::Unreachable,
            _ if health::is_up(instance) => State::Up,
            _ if has_answered || task.staged_at > self.started => State::Down,
            _ => State::Unknown,
        }
    }

    fn age_of(&self, spec: &RunSpec, target: &RunSpec) -> Age {
        let revisions = self.reconciler.of(&target.id);
        match revisions.has_finished(spec, target) && !revisions.is_untried(spec) {
            _ if spec.version >= target.revision() => Age::Target,
            true => Age::Proven,
            false => Age::Unproven,
        }
    }

    fn take_step(&mut self, review: &mut Review<'_>, step: Step, out: &mut Out) {
        let (Step::Start(number, _)
        | Step::Update(number, _)
        | Step::Resume(number)
        | Step::Remove(number)) = step;
        let (now, target) = (review.now, review.target);
        let spec = Arc::clone(match step {
            Step::Start(_, Revision::Stable) | Step::Update(_, Revision::Stable) => {
                self.stable_of(target)
            }
            _ => target,
        });
        // An earlier step may have changed it.
        let instance =
            review.instances.get(&number).and_then(|it| self.instances.get(&it.id)).cloned();
        match (step, instance) {
            (Step::Start(..), instance) => {
                review.size = review.size.max(number + 1);
                self.schedule_number(now, number, instance.as_deref(), &spec, out);
            }
            (Step::Resume(_), Some(instance)) if instance.is_parked() => {
                self.schedule_number(now, number, Some(&instance), &instance.spec, out);
            }
            (Step::Update(..), Some(instance)) => self.update_number(review, &instance, &spec, out),
            (Step::Remove(_), Some(instance)) => {
                if self.remove_number(review, &instance, out) {
                    review.size = number;
                }
            }
            (Step::Remove(_), None) => review.size = number,
            (Step::Resume(_) | Step::Update(..), _) => {}
        }
    }

    /// Has a number launched from `spec`. Its `holder`, if there is one, has no task and keeps its volumes.
    fn schedule_number(
        &mut self,
        now: Now,
        number: u32,
        holder: Option<&Instance>,
        spec: &Arc<RunSpec>,
        out: &mut Out,
    ) {
        let instance = match holder {
            Some(holder) => {
                let spec = Arc::clone(spec);
                Instance { spec, goal: Goal::Running, since: now.wall, end: None, ..holder.clone() }
            }
            None if self.admit_instances(spec, 1) == 0 => return,
            None => {
                let new = Instance { slot: Some(number), ..self.new_instance(now, spec) };
                left_paths::inherit(self, new, out)
            }
        };
        self.queue_begins(now, &spec.id);
        self.store(now, &Arc::new(instance), out);
        self.retire_checks(now, &spec.id, out);
    }

    fn update_number(
        &mut self,
        review: &mut Review<'_>,
        instance: &Instance,
        spec: &Arc<RunSpec>,
        out: &mut Out,
    ) {
        let now = review.now;
        if !self.may_stop_for(now, &instance.id, spec, out) {
            return;
        }
        match (&instance.task, instance.number()) {
            (None, Some(number)) => self.schedule_number(now, number, Some(instance), spec, out),
            (Some(task), _) => {
                // A hook may itself make the instance unhealthy. One that was down before has nothing to hand over.
                let has_hook = health::is_up(instance) || review.seen.hooks.has(&task.id);
                if !has_hook || self.passes_hook(review, instance, Cause::Update, out) {
                    self.retire(now, &instance.id, out);
                }
            }
            (None, None) => {}
        }
    }

    /// Returns whether it was stopped. One that was never launched, or that a user has given up, needs no hook.
    fn remove_number(
        &mut self,
        review: &mut Review<'_>,
        instance: &Instance,
        out: &mut Out,
    ) -> bool {
        let has_hook = instance.incarnation > 0 && instance.goal != Goal::Decommissioned;
        if has_hook && !self.passes_hook(review, instance, Cause::ScaleDown, out) {
            return false;
        }
        // Suspending an app keeps its volumes.
        match review.settings.deletes_volumes && review.target.instances > 0 {
            true => self.decommission(review.now, &instance.id, out),
            false => self.retire(review.now, &instance.id, out),
        }
        true
    }

    fn passes_hook(
        &self,
        review: &mut Review<'_>,
        instance: &Instance,
        cause: Cause,
        out: &mut Out,
    ) -> bool {
        let Some(hook) = &review.settings.before_stop else { return true };
        let runs = instance.goal == Goal::Running && instance.condition() == Condition::Running;
        let Some(task) = instance.task.as_ref().filter(|_| runs) else {
            return cause == Cause::Update;
        };
        let at = (review.now.mono, self.connection.is_up());
        match review.seen.hooks.poll(at, &task.id, cause, (review.target, hook)) {
            Verdict::Passed => true,
            Verdict::Pending(request) => {
                let call = |command| Call::RunCommand { agent: task.agent.id.clone(), command };
                out.effects.extend(request.map(call).map(Effect::Call));
                false
            }
        }
    }

    /// Forgets the stopped instances beyond the size that have no data to keep.
    fn forget_parked(&mut self, review: &Review<'_>, out: &mut Out) {
        for found in review.instances.range(review.size..).map(|(_, it)| it) {
            if self
                .instances
                .get(&found.id)
                .is_some_and(|it| it.is_parked() && !it.has_data() && !it.has_state())
            {
                self.expunge(review.now, &found.id, out);
            }
        }
    }
}

impl Review<'_> {
    /// What keeps the app from being as it is defined.
    fn wait(&self, situation: &Situation, steps: &[Step]) -> Option<String> {
        let name = |number: u32| self.target.instance_name(number);
        let replace = |number: u32| format!("`meros app replace {}/{number}`", self.target.id);
        for (number, instance) in &self.instances {
            let Some(task) = &instance.task else { continue };
            let (name, host) = (name(*number), &task.agent.hostname);
            if task.condition.ignores_kills() {
                // Only that ends the agent's claims.
                let remedy = match instance.spec.has_named_volumes() {
                    true => format!("`meros agent remove {}`", task.agent.id),
                    false => replace(*number),
                };
                return Some(format!(
                    "{name} is unreachable on {host}, where it may still run; if it has ended for good: {remedy}"
                ));
            }
            if self.seen.hooks.has(&task.id) {
                return Some(match self.seen.hooks.failure(&task.id) {
                    Some(why) => {
                        format!("beforeStop has failed in {name}, and is tried again: {why}")
                    }
                    None => format!("beforeStop runs in {name}"),
                });
            }
        }
        if let Some(Step::Remove(number)) = steps.last() {
            let (name, replace) = (name(*number), replace(*number));
            return Some(format!(
                "{name} has to run for beforeStop; {replace} gives it up instead"
            ));
        }
        if situation.is_scaled() && !situation.has_updates_left() {
            let partition = situation.update.map(|it| it.partition).filter(|it| *it > 0)?;
            return Some(format!("the numbers below the partition {partition} aren't updated"));
        }
        let number = situation.ending().or(situation.first_missing())?;
        Some(match situation.state(number) {
            State::Stopping => format!("{} has yet to end", name(number)),
            _ => format!("{} has yet to be healthy and ready", name(number)),
        })
    }
}
