//! A status moves an instance on.
//!
//! ```text
//! unknown instance ── live → killed        ended → told
//! another task of it ─ live → killed       ended → nothing
//! its task ── news → kept and told         ended → scheduled again, at its end or gone
//!             no news → nothing
//! ```
//! Every status that wants it is acknowledged, in the same batch as the record of what it said.

use std::sync::Arc;
use std::time::Duration;

use meros_proto::time::Now;
use meros_proto::v1::TaskState;
use meros_proto::v1::task_status::Reason;

use super::TaskUpdate;
use super::attempts::Exit;
use super::dead_hosts::is_replaced;
use super::goal::BULK_MIN;
use super::{Condition, End, Goal, Instance, InstanceId, RunTime, Task, strays};
use crate::events::EventKind;
use crate::output::{Call, Effect};
use crate::records::Record;
use crate::state::{Marathon, Out};
use crate::timers::Timer;
use crate::view::TaskFailure;
use crate::volumes::state;

impl Marathon {
    /// Takes in news of a task, and acknowledges it.
    pub(crate) fn status(&mut self, now: Now, update: TaskUpdate, out: &mut Out) {
        let condition = Condition::of_status(update.state, update.reason);
        let id = InstanceId::of_task(update.task.as_str());
        let instance = id.as_ref().and_then(|id| self.instances.get(id)).map(Arc::clone);
        let condition = match condition {
            // The master has forgotten the agent, which doesn't mean that the task has ended.
            Condition::Unknown
                if instance.as_ref().is_some_and(|it| it.number().is_some() || it.has_state()) =>
            {
                Condition::Unreachable
            }
            other => other,
        };
        let of_task = |task: &&Task| task.live_ids().any(|id| *id == update.task);
        match (&instance, instance.as_ref().and_then(|known| known.task.as_ref()).filter(of_task)) {
            (Some(instance), Some(_))
                if !condition.is_terminal() && is_replaced(instance, &self.agents) => {}
            (Some(instance), Some(task)) => {
                match task.containers.iter().position(|it| it.id == update.task) {
                    Some(at) => self.container_status(now, instance, at, &update, out),
                    None => self.apply_status(now, instance, task, condition, &update, out),
                }
            }
            _ if !condition.is_terminal() && condition != Condition::Unreachable => {
                strays::found(self, &update, out);
            }
            (None, _) if condition.is_terminal() => {
                // What isn't named as ours is no instance of ours: no one waits to hear of it.
                if let Some(instance) = id.clone() {
                    let app = instance.app().clone();
                    let event = EventKind::UnknownInstanceTerminated { instance, app, condition };
                    self.publish(now, event, out);
                }
            }
            // Its instance has another task by now, or nobody can reach it.
            _ => {}
        }
        if let Some(id) =
            id.filter(|_| condition.is_terminal() || condition == Condition::Unreachable)
        {
            strays::forget(self, &id, &update.task, out);
        }
        self.unpin_volumes(&update);
        self.keep_place(now, &update);
        if let Some(agent) = update.agent.as_ref().filter(|_| condition == Condition::Unreachable) {
            super::rejoined_hosts::review_agent(self, now, agent, out);
        }
        if let (true, Some(agent), Some(uuid)) =
            (self.connection.is_up(), update.agent, update.uuid)
        {
            out.effect(Effect::Call(Call::Acknowledge { task: update.task, agent, uuid }));
        }
    }

    pub(super) fn apply_status(
        &mut self,
        now: Now,
        instance: &Instance,
        task: &Task,
        condition: Condition,
        update: &TaskUpdate,
        out: &mut Out,
    ) {
        if task.condition.may_become(condition) {
            self.task_moved(now, instance, task, condition, update, out);
        } else {
            self.refresh_running_task(now, instance, task, condition, update, out);
        }
    }

    /// A task has another condition.
    fn task_moved(
        &mut self,
        now: Now,
        instance: &Instance,
        task: &Task,
        condition: Condition,
        update: &TaskUpdate,
        out: &mut Out,
    ) {
        let mut moved = Instance::clone(instance);
        if let Some(reported) = &update.image_volumes {
            moved.note_image_volumes(reported);
        }
        let mut task = task.clone();
        task.condition = condition;
        if condition == Condition::Killing {
            self.kills.confirm(&task.id);
        }
        if condition == Condition::Running {
            task.started_at = task.started_at.or(Some(now.wall));
        }
        task.unreachable_since = (condition == Condition::Unreachable)
            .then(|| update.unreachable_since.unwrap_or(now.wall));
        if !update.addresses.is_empty() {
            task.addresses.clone_from(&update.addresses);
        }
        task.check = update.check.or(task.check);
        if condition == Condition::Running {
            let begun = RunTime::counted(now.mono, Duration::ZERO);
            task.run_time = task.run_time.or(Some(begun));
        }
        // The task may end before its app is reviewed.
        moved.task.iter_mut().for_each(|known| known.started_at = task.started_at);
        moved.state_host = state::new_host(self, &moved).or(moved.state_host.take());
        // Parked instances return in the order of their retirement, however long each took to stop.
        if moved.goal != Goal::Stopped || !(moved.has_data() || moved.has_state()) {
            moved.since = now.wall;
        }

        if task.containers.is_empty() {
            self.publish_status(now, &moved, &task, update, out);
        }
        let lacks_secret = self.note_missing_secret(now, instance, &task, update);
        if let Some(exit) = self.own_result(instance, &task, update).filter(|_| !lacks_secret) {
            let policy = instance.spec.restart_policy();
            moved.end = moved.attempts.note_end(policy, exit, now.wall);
        }
        match moved.end {
            _ if lacks_secret => {}
            Some(End::Complete) => self.demand.note_progress(instance.id.app()),
            end => self.note_condition(now, instance, (condition, end), update),
        }
        match condition {
            ended if ended.is_terminal() => self.task_ended(now, moved, task, update, out),
            _ => {
                moved.task = Some(task);
                let moved = Arc::new(moved);
                match self.needs_no_record(instance, condition) && update.image_volumes.is_none() {
                    true => self.note(now, &moved, out),
                    false => self.store(now, &moved, out),
                }
                self.watch_launch(now, &moved);
                if condition == Condition::Running {
                    self.watch_health(now, &moved);
                    self.watch_readiness(now, &moved);
                    self.apply_agent_health(now, &moved.id, update, out);
                }
                if condition == Condition::Unreachable {
                    match moved.goal {
                        // It was to end anyway, and no kill will be answered.
                        Goal::Decommissioned if moved.number().is_none() => {
                            self.expunge(now, &moved.id, out);
                        }
                        Goal::Running => self.watch_unreachable(now, &moved),
                        // It has volumes there or holds a number, so it is waited for.
                        Goal::Stopped | Goal::Decommissioned => {
                            self.kill_answered(&moved.id.task(moved.incarnation));
                        }
                    }
                } else {
                    self.stop_watching_unreachable(&moved.id);
                    // A kill that was given up while the task could not be reached.
                    if moved.goal != Goal::Running {
                        self.kill_task_of(&moved.id);
                    }
                }
            }
        }
    }

    /// Whether a state soon passes, as for many other tasks. Reconciliation tells it to a new leader.
    fn needs_no_record(&self, instance: &Instance, next: Condition) -> bool {
        match (instance.condition(), next) {
            (Condition::Provisioned, Condition::Starting) => {
                self.queue.launches_under_way() >= BULK_MIN
            }
            (Condition::Running, Condition::Killing) => {
                instance.goal == Goal::Decommissioned && self.kills.count() as u64 >= BULK_MIN
            }
            _ => false,
        }
    }

    /// How `task` has ended, if it has by itself or as unhealthy. Other ends don't
    /// concern the restart policy: kills by users and operators, and lost agents.
    fn own_result(&self, instance: &Instance, task: &Task, update: &TaskUpdate) -> Option<Exit> {
        let is_unhealthy = update.healthy == Some(false) || instance.healthy() == Some(false);
        // A task of Docker also ends as finished if it exits with 0 because it is being killed.
        let was_killed = task.condition == Condition::Killed
            || instance.condition() == Condition::Killing
            || self.kills.is_pending(&task.id);
        let is_forced =
            matches!(update.reason, Some(Reason::InvalidOffers | Reason::AgentDraining));
        match task.condition {
            _ if instance.goal != Goal::Running || is_forced => None,
            Condition::Finished | Condition::Failed | Condition::Killed if was_killed => {
                is_unhealthy.then_some(Exit::Failure)
            }
            Condition::Finished => Some(Exit::Success),
            Condition::Failed if is_unstartable(update) => Some(Exit::Unstartable),
            Condition::Failed | Condition::Error => Some(Exit::Failure),
            _ => None,
        }
    }

    /// A task is as it was; but its health, its check or its addresses may be others.
    fn refresh_running_task(
        &mut self,
        now: Now,
        instance: &Instance,
        task: &Task,
        condition: Condition,
        update: &TaskUpdate,
        out: &mut Out,
    ) {
        if condition != Condition::Running || task.condition != Condition::Running {
            return;
        }
        let check = update.check.or(task.check);
        let addresses = match update.addresses.is_empty() {
            true => &task.addresses,
            false => &update.addresses,
        };
        if check != task.check || *addresses != task.addresses {
            let mut changed = Instance::clone(instance);
            changed.task = Some(Task { check, addresses: addresses.clone(), ..task.clone() });
            self.save(Arc::new(changed), out);
        }
        self.apply_agent_health(now, &instance.id, update, out);
    }

    /// A status says, or doesn't say, how the agent's health check went.
    fn apply_agent_health(
        &mut self,
        now: Now,
        id: &InstanceId,
        update: &TaskUpdate,
        out: &mut Out,
    ) {
        let Some(healthy) = update.healthy else { return };
        match self.instances.get(id).is_some_and(|it| it.spec.asks_for_image_check()) {
            true => self.record_image_result(now, id, (healthy, update), out),
            false => self.record_agent_result(now, id, healthy, &update.message, out),
        }
    }

    /// A task has ended: its instance is launched again, stays without a task, or goes.
    fn task_ended(
        &mut self,
        now: Now,
        mut instance: Instance,
        task: Task,
        update: &TaskUpdate,
        out: &mut Out,
    ) {
        self.kill_answered(&task.id);
        self.timers.cancel(&Timer::LaunchOverdue(instance.id.clone()));
        self.stop_watching_unreachable(&instance.id);
        self.stop_watching_health(&instance);
        // The agent's message is all that is left of why its check failed.
        let was_unhealthy = update.healthy == Some(false) && instance.goal == Goal::Running;
        if task.condition.is_failure() || (task.condition == Condition::Killed && was_unhealthy) {
            self.keep_failure(now, &instance, &task, update, out);
        }
        let condition = task.condition;
        // Another has taken its place already.
        let was_replaced = instance.condition() == Condition::UnreachableInactive
            || self.successor_of(&instance).is_some();
        match (instance.spec.global, instance.end) {
            (true, Some(_)) if !was_replaced => {
                instance.ended_on = Some(Arc::clone(&task.agent));
            }
            (true, _) => self.vacate(now, &instance, &task.agent),
            (false, _) => {}
        }
        // The operator says that the agent won't return, so another instance starts without the data.
        let has_lost_data = instance
            .reservation
            .take_if(|it| {
                update.state == TaskState::TaskGoneByOperator || self.is_gone(&it.agent.id)
            })
            .is_some();
        if let Some(reservation) = &mut instance.reservation {
            // A master offers volumes before their agent confirms them. They may be lost with the launch.
            // An agent knows each task that reached it until its updates are acknowledged.
            let has_not_arrived = condition == Condition::Dropped
                || (condition == Condition::Gone && update.reason == Some(Reason::Reconciliation));
            reservation.was_used |= !has_not_arrived || task.started_at.is_some();
            reservation.is_used = reservation.was_used;
            reservation.is_unconfirmed &= task.started_at.is_none();
            self.watch_reservation(now, &instance.id);
        }
        instance.task = Some(task);
        self.publish_condition(now, &instance, condition, out);
        if instance.goal == Goal::Decommissioned
            || (instance.goal == Goal::Stopped && !instance.is_kept_when_stopped())
            || was_replaced
            || has_lost_data
            || (instance.spec.global && instance.ended_on.is_none())
        {
            let id = instance.id.clone();
            self.instances.put(Arc::new(instance));
            self.expunge(now, &id, out);
            return;
        }
        let health = instance.healthy();
        let was_leaving = instance.leaving.is_some();
        (instance.task, instance.leaving) = (None, None);
        if health.is_some() {
            self.publish_health(now, &instance, out);
        }
        if instance.is_parked() || instance.end.is_some() {
            return self.save(Arc::new(instance), out);
        }
        if !was_leaving {
            self.await_home(now, &instance);
        }
        self.queue_begins(now, instance.id.app());
        self.store(now, &Arc::new(instance), out);
    }

    /// Tells the launch queue what it counts: failures, starts, and the drained.
    fn note_condition(
        &mut self,
        now: Now,
        instance: &Instance,
        (condition, end): (Condition, Option<End>),
        update: &TaskUpdate,
    ) {
        let drained = update.reason == Some(Reason::AgentDraining)
            && matches!(update.state, TaskState::TaskKilled | TaskState::TaskGoneByOperator);
        let was_unhealthy = condition == Condition::Killed
            && (update.healthy == Some(false) || instance.healthy() == Some(false));
        let is_own_fault = was_unhealthy
            || end.is_some()
            || matches!(condition, Condition::Failed | Condition::Error | Condition::Finished);
        if is_own_fault && instance.goal == Goal::Running {
            self.placer.note_failure(now, instance, is_unstartable(update));
            let target = self.root.apps.get(instance.id.app());
            if let Some((target, task)) = target.zip(instance.task.as_ref())
                && end.is_none()
            {
                self.restarts.note(target, task, now.wall);
                self.reconciler.touch(&target.id);
            }
            if target.is_some_and(|target| instance.spec.version >= target.revision()) {
                self.reconciler.note_failure(instance.id.app(), end.is_some());
            }
        }
        // Holds rescind offers, and a launch that crosses with that is no fault of the app.
        let is_rescinded = update.reason == Some(Reason::InvalidOffers);
        if drained {
            self.forget_delay(instance.id.app());
        } else if condition.backs_off() && instance.goal == Goal::Running && !is_rescinded {
            self.launch_failed(now, instance);
        } else if matches!(condition, Condition::Staging | Condition::Starting | Condition::Running)
        {
            self.launch_went_on(now, &instance.spec);
        }
        if instance.task.as_ref().is_none_or(|task| task.started_at.is_some()) {
            return;
        }
        if condition == Condition::Running {
            self.give_token_back(now);
            self.placer.note_start(instance);
            self.demand.note_progress(instance.id.app());
        } else if is_rescinded {
            self.give_token_back(now);
        } else if condition.is_terminal() {
            self.queue.lose_token();
        }
    }

    fn keep_failure(
        &mut self,
        now: Now,
        instance: &Instance,
        task: &Task,
        update: &TaskUpdate,
        out: &mut Out,
    ) {
        let app = instance.id.app().clone();
        let failure = Arc::new(TaskFailure {
            app: app.clone(),
            task: update.task.clone(),
            state: update.state,
            message: update.message.clone(),
            host: task.agent.hostname.clone(),
            agent: task.agent.id.clone(),
            version: instance.spec.version,
            at: now.wall,
        });
        Arc::make_mut(&mut self.failures).insert(app, Arc::clone(&failure));
        out.persist(Record::Failure(failure));
    }

    pub(super) fn publish_status(
        &mut self,
        now: Now,
        instance: &Instance,
        task: &Task,
        update: &TaskUpdate,
        out: &mut Out,
    ) {
        let event = EventKind::StatusUpdate {
            agent: task.agent.id.clone(),
            task: update.task.clone(),
            state: update.state,
            message: update.message.clone(),
            app: instance.id.app().clone(),
            host: task.agent.hostname.clone(),
            addresses: task.addresses.clone(),
            ports: task.ports.clone(),
            version: instance.spec.version,
        };
        self.publish(now, event, out);
    }

    /// Tells that an instance's health is another.
    pub(crate) fn publish_health(&mut self, now: Now, instance: &Instance, out: &mut Out) {
        let event = EventKind::InstanceHealthChanged {
            instance: instance.id.clone(),
            app: instance.id.app().clone(),
            version: instance.spec.version,
            healthy: instance.healthy(),
        };
        self.publish(now, event, out);
    }
}

fn is_unstartable(update: &TaskUpdate) -> bool {
    update.reason == Some(Reason::ContainerLaunchFailed)
}
