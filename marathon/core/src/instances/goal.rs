//! Instances come into being, change, and go: the only places that write them.
//!
//! Large changes store only an instance's launch, its start and its end. A new leader derives the states between
//! them from the definitions and from reconciliation.

use std::sync::Arc;

use meros_proto::time::Now;
use rand::Rng;

use super::{Attempts, Goal, Instance, InstanceId, slots};
use crate::apps::RunSpec;
use crate::events::EventKind;
use crate::instances::Condition;
use crate::path_id::PathId;
use crate::records::Record;
use crate::state::{Marathon, Out};
use crate::timers::Timer;
use crate::volumes::{left_paths, state};

/// From this many launches or kills on, states that a new leader can find out again aren't stored.
pub(super) const BULK_MIN: u64 = 200;

impl Marathon {
    /// Adds `count` instances of an app that is to have `wanted`, for the launch queue to find
    /// offers for.
    pub(crate) fn add_instances(
        &mut self,
        now: Now,
        spec: &Arc<RunSpec>,
        count: usize,
        wanted: usize,
        out: &mut Out,
    ) {
        if count == 0 {
            return;
        }
        self.queue_begins(now, &spec.id);
        let mut slots = slots::vacant(spec, wanted, self.instances.of(&spec.id));
        let count = if spec.is_resident() || state::has_any(self, &spec.id) {
            self.reuse_volumes(now, spec, (count, wanted), &mut slots, out)
        } else {
            count
        };
        for _ in 0..self.admit_instances(spec, count) {
            let instance = Instance { slot: slots.next(), ..self.new_instance(now, spec) };
            let instance = left_paths::inherit(self, instance, out);
            match count as u64 >= BULK_MIN
                && instance.slot.is_none()
                && !instance.is_kept_when_stopped()
            {
                // A new leader adds the missing ones again.
                true => self.note(now, &Arc::new(instance), out),
                false => self.store(now, &Arc::new(instance), out),
            }
        }
    }

    pub(crate) fn new_instance(&mut self, now: Now, spec: &Arc<RunSpec>) -> Instance {
        let bits = u128::from(self.generators.instances.next_u64()) << 64
            | u128::from(self.generators.instances.next_u64());
        Instance {
            id: InstanceId::new(spec.id.clone(), bits),
            spec: Arc::clone(spec),
            goal: Goal::Running,
            incarnation: 0,
            since: now.wall,
            task: None,
            end: None,
            ended_on: None,
            attempts: Attempts::default(),
            slot: None,
            reservation: None,
            image_home: None,
            state_host: None,
            leaving: None,
        }
    }

    /// Schedules up to `count` parked instances, those that were retired last first. Returns how many
    /// instances need new volumes: not those whose volumes are about to be free.
    fn reuse_volumes(
        &mut self,
        now: Now,
        spec: &Arc<RunSpec>,
        (count, wanted): (usize, usize),
        slots: &mut impl Iterator<Item = u32>,
        out: &mut Out,
    ) -> usize {
        let tally = self.instances.tally(&spec.id, ..);
        let count = count.min(wanted.saturating_sub(tally.all - tally.parked));
        if count == 0 {
            return 0;
        }
        let mut parked: Vec<_> =
            self.instances.of(&spec.id).filter(|it| it.is_parked()).cloned().collect();
        parked.sort_by_key(|it| it.since);
        for old in parked.iter().rev().take(count) {
            self.store(
                now,
                &Arc::new(Instance {
                    spec: Arc::clone(spec),
                    goal: Goal::Running,
                    since: now.wall,
                    slot: old.slot.or_else(|| slots.next()),
                    ..Instance::clone(old)
                }),
                out,
            );
        }
        self.retire_checks(now, &spec.id, out);
        count.saturating_sub(parked.len())
    }

    /// Gives an instance its app's current version, whose configuration is equal to its own.
    pub(crate) fn renew_version(&mut self, id: &InstanceId, out: &mut Out) {
        if let Some((instance, spec)) = self.instances.get(id).zip(self.root.apps.get(id.app()))
            && instance.spec.version < spec.version_info.last_config_change
        {
            self.save(
                Arc::new(Instance { spec: Arc::clone(spec), ..Instance::clone(instance) }),
                out,
            );
        }
    }

    /// Ends an instance that its app no longer needs. Its data and its number stay.
    pub(crate) fn retire(&mut self, now: Now, id: &InstanceId, out: &mut Out) {
        let Some(instance) = self.instances.get(id).filter(|it| it.is_kept_when_stopped()) else {
            return self.decommission(now, id, out);
        };
        if instance.goal == Goal::Running {
            let instance = Arc::clone(instance);
            let since = self.time_of_retirement(now, &instance);
            self.save(
                Arc::new(Instance {
                    goal: Goal::Stopped,
                    image_home: instance.image_home.clone().filter(|_| instance.has_state()),
                    end: None,
                    attempts: Attempts::default(),
                    since,
                    ..Instance::clone(&instance)
                }),
                out,
            );
            self.kill_task_of(id);
        }
    }

    /// The same for instances of a removed app. A new leader would end them too, so many need no record.
    pub(crate) fn retire_removed(&mut self, now: Now, ids: &[InstanceId], out: &mut Out) {
        let is_plain = |it: &&Arc<Instance>| {
            it.condition() == Condition::Running && !it.is_kept_when_stopped()
        };
        for id in ids {
            let is_bulk = (ids.len() + self.kills.count()) as u64 >= BULK_MIN;
            match self.instances.get(id).filter(is_plain).filter(|_| is_bulk) {
                Some(instance) => {
                    self.index(Arc::new(Instance {
                        goal: Goal::Decommissioned,
                        ..Instance::clone(instance)
                    }));
                    self.kill_task_of(id);
                }
                None => self.retire(now, id, out),
            }
        }
    }

    /// Stores an instance and publishes its condition.
    pub(crate) fn store(&mut self, now: Now, instance: &Arc<Instance>, out: &mut Out) {
        out.persist(Record::Instance(Arc::clone(instance)));
        self.note(now, instance, out);
    }

    /// The same without a record.
    pub(super) fn note(&mut self, now: Now, instance: &Arc<Instance>, out: &mut Out) {
        if instance.is_scheduled() {
            self.connection.demand.refresh(instance.spec.role.clone());
        }
        self.index(Arc::clone(instance));
        self.publish_condition(now, instance, instance.condition(), out);
    }

    /// Stores an instance without an event.
    pub(crate) fn save(&mut self, instance: Arc<Instance>, out: &mut Out) {
        out.persist(Record::Instance(Arc::clone(&instance)));
        self.index(instance);
    }

    fn index(&mut self, instance: Arc<Instance>) {
        match instance.is_scheduled() {
            true => self.returning.add_if_tied(&instance),
            false => self.stop_awaiting_home(&instance.id),
        }
        self.keep_orders.follow(self.instances.get(&instance.id).map(Arc::as_ref), &instance);
        self.mark(instance.id.app());
        self.instances.put(instance);
    }

    /// Publishes that an instance's condition changed.
    pub(crate) fn publish_condition(
        &mut self,
        now: Now,
        instance: &Instance,
        condition: Condition,
        out: &mut Out,
    ) {
        let agent = instance.task.as_ref().map(|task| &task.agent);
        let event = EventKind::InstanceChanged {
            instance: instance.id.clone(),
            condition,
            app: instance.id.app().clone(),
            agent: agent.map(|agent| (agent.id.clone(), agent.hostname.clone())),
            version: instance.spec.version,
        };
        self.publish(now, event, out);
    }

    /// Wants an instance to end and to be forgotten with its volumes. One that has no task, or whose task nobody can
    /// reach, is forgotten at once. A number is held for as long as its task may run.
    pub(crate) fn decommission(&mut self, now: Now, id: &InstanceId, out: &mut Out) {
        let Some(instance) = self.instances.get(id) else { return };
        let is_given_up = instance.condition().ignores_kills() && instance.number().is_none();
        if instance.task.is_none() || is_given_up {
            self.expunge(now, id, out);
            return;
        }
        if instance.goal != Goal::Decommissioned {
            self.save(
                Arc::new(Instance { goal: Goal::Decommissioned, ..Instance::clone(instance) }),
                out,
            );
        }
        self.kill_task_of(id);
    }

    /// Wants all instances of an app to end.
    pub(crate) fn decommission_all(&mut self, now: Now, app: &PathId, out: &mut Out) {
        let ids: Vec<InstanceId> = self
            .instances
            .of(app)
            .filter(|instance| {
                instance.goal != Goal::Decommissioned || instance.condition().ignores_kills()
            })
            .map(|instance| instance.id.clone())
            .collect();
        for id in ids {
            self.decommission(now, &id, out);
        }
    }

    /// Forgets an instance. Should its task turn up again, it is unknown and killed.
    pub(crate) fn expunge(&mut self, now: Now, id: &InstanceId, out: &mut Out) {
        self.mark(id.app());
        let Some(instance) = self.instances.remove(id) else { return };
        self.footprints.note_shrinking(id.app());
        if let Some(agent) = &instance.ended_on {
            self.vacate(now, &instance, agent);
        }
        if let Some(task) = &instance.task {
            self.kill_answered(&task.id);
            // The end of a terminal task was published before, and that of a reachable one will be.
            if task.condition.ignores_kills() && !task.condition.is_terminal() {
                self.publish_condition(now, &instance, Condition::Killed, out);
            }
        }
        self.timers.cancel(&Timer::LaunchOverdue(id.clone()));
        self.stop_watching_unreachable(id);
        self.stop_awaiting_home(id);
        self.stop_watching_health(&instance);
        self.retire_checks(now, id.app(), out);
        self.release_volumes(now, &instance, out);
        self.keep_orders.discard(&instance);
        out.persist(Record::InstanceGone(instance));
    }
}
