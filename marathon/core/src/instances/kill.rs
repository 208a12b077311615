//! Kills: a bounded number under way, each repeated until it is answered.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use meros_proto::ids::TaskId;
use meros_proto::time::Now;

use super::{Goal, Instance, InstanceId};
use crate::input::{KillMode, KillTargets, RootChange};
use crate::instances::Condition;
use crate::output::{Call, ChangeError, Effect, KillDone, Violation};
use crate::path_id::PathId;
use crate::state::{Marathon, Out};
use crate::timers::Timer;

/// Pending kills.
#[derive(Debug, Default)]
pub(crate) struct Kills {
    /// Kills to be sent to the master.
    waiting: BTreeSet<TaskId>,
    /// Kills that were sent and not answered yet.
    sent: BTreeSet<TaskId>,
    /// Kills that the agent has begun. They don't count against the limit, since they may take long.
    begun: BTreeSet<TaskId>,
    /// Instances of removed apps that the present round has retired.
    pub(crate) removed_in_round: usize,
}

impl Kills {
    fn add(&mut self, task: TaskId) {
        if !self.sent.contains(&task) && !self.begun.contains(&task) {
            self.waiting.insert(task);
        }
    }

    fn remove(&mut self, task: &TaskId) {
        self.waiting.remove(task);
        self.sent.remove(task);
        self.begun.remove(task);
    }

    pub(super) fn count(&self) -> usize {
        self.waiting.len() + self.sent.len() + self.begun.len()
    }

    pub(crate) fn is_pending(&self, task: &TaskId) -> bool {
        [&self.waiting, &self.sent, &self.begun].iter().any(|all| all.contains(task))
    }

    /// The task is TASK_KILLING.
    pub(crate) fn confirm(&mut self, task: &TaskId) {
        self.begun.extend(self.sent.take(task));
    }

    /// The kill of `task` was not answered in time.
    pub(crate) fn retry(&mut self, task: TaskId) {
        if self.sent.remove(&task) || self.begun.remove(&task) {
            self.waiting.insert(task);
        }
    }

    /// Sends all kills again: the master may have changed.
    pub(crate) fn retry_all(&mut self) {
        self.waiting.append(&mut self.sent);
    }
}

impl Marathon {
    /// Has the task of an instance killed, if it has one.
    pub(crate) fn kill_task_of(&mut self, id: &InstanceId) {
        if let Some(task) = self.instances.get(id).and_then(|instance| instance.task.as_ref()) {
            self.kills.add(task.id.clone());
        }
    }

    /// A task has ended, or is given up: no kill of it is needed any more.
    pub(crate) fn kill_answered(&mut self, task: &TaskId) {
        self.kills.remove(task);
        self.timers.cancel(&Timer::KillRetry(task.clone()));
    }

    /// Tells the master of as many kills as may be under way.
    pub(crate) fn send_kills(&mut self, now: Now, out: &mut Out) {
        if !self.connection.is_up() {
            return;
        }
        let mut neighbours = Vec::new();
        while self.kills.sent.len() < self.config.max_kills {
            let Some(task) = neighbours.pop().or_else(|| self.kills.waiting.pop_first()) else {
                return;
            };
            let instance =
                InstanceId::of_task(task.as_str()).and_then(|id| self.instances.get(&id));
            let Some(known) =
                instance.and_then(|it| it.task.as_ref()).filter(|known| known.id == task)
            else {
                continue;
            };
            let grace = instance.and_then(|it| it.kill_grace());
            for task in known.live_ids().cloned() {
                out.effect(Effect::Call(Call::Kill {
                    task,
                    agent: Some(known.agent.id.clone()),
                    grace,
                }));
            }
            self.timers.set(Timer::KillRetry(task.clone()), now.mono + self.config.kill_retry);
            self.kills.sent.insert(task);
            // Messages to one agent cost less together than one by one.
            if neighbours.is_empty() && self.kills.waiting.len() > self.config.max_kills {
                let room = self.config.max_kills - self.kills.sent.len();
                let there = self.instances.all_of_agent(&known.agent.id);
                let there = there.filter_map(|it| self.kills.waiting.take(&it.task.as_ref()?.id));
                neighbours.extend(there.take(room));
            }
        }
    }

    /// Kills tasks as a user asks.
    pub(crate) fn kill_tasks(
        &mut self,
        now: Now,
        targets: &KillTargets,
        mode: KillMode,
        out: &mut Out,
    ) -> Result<KillDone, ChangeError> {
        let instances = self.chosen(targets)?;
        let change = match mode {
            KillMode::Scale { force } => {
                let mut victims = victims_by_app(&instances);
                // What is being removed goes anyway.
                victims.retain(|app, _| self.root.apps.contains_key(app));
                if victims.keys().any(|app| self.root.apps[app].global) {
                    return Err(ChangeError::Invalid(vec![Violation::new(
                        "/",
                        "a global app can't be scaled",
                    )]));
                }
                if victims.keys().any(|app| self.root.apps[app].ordered.is_some()) {
                    let why =
                        "an ordered app is scaled down from its highest number: set its instances";
                    return Err(ChangeError::Invalid(vec![Violation::new("/", why)]));
                }
                let changes = victims.iter().map(|(app, chosen)| RootChange::ScaleApp {
                    app: app.clone(),
                    instances: self.scaled_down(app, chosen),
                });
                let changes: Vec<_> = changes.collect();
                Some(self.scale_with_victims(now, &changes, victims, force, out)?)
            }
            KillMode::Wipe => {
                for instance in &instances {
                    // Only a user can say that the unreachable task of a number has ended.
                    match instance.condition().ignores_kills() {
                        true => self.expunge(now, &instance.id, out),
                        false => self.decommission(now, &instance.id, out),
                    }
                }
                None
            }
            KillMode::Relaunch => {
                for instance in &instances {
                    // A task that nobody can reach can't be killed; its instance can be replaced.
                    match instance.condition().ignores_kills() {
                        true if instance.is_kept_when_stopped() => {}
                        true => self.decommission(now, &instance.id, out),
                        false => self.kill_task_of(&instance.id),
                    }
                }
                None
            }
        };
        Ok(KillDone { instances, change })
    }

    /// The instances with a task or with volumes that a user means.
    fn chosen(&self, targets: &KillTargets) -> Result<Vec<Arc<Instance>>, ChangeError> {
        match targets {
            KillTargets::Tasks(tasks) => {
                let mut seen = BTreeSet::new();
                let known = tasks.iter().filter(|task| seen.insert((*task).clone()));
                Ok(known
                    .filter_map(|task| {
                        let id = InstanceId::of_task(task.as_str())?;
                        let instance = self.instances.get(&id)?;
                        ((instance.agent().is_some() || instance.has_state())
                            && id.task(instance.incarnation) == *task)
                            .then(|| Arc::clone(instance))
                    })
                    .collect())
            }
            KillTargets::App { app, host } => {
                if !self.root.apps.contains_key(app) {
                    return Err(ChangeError::AppNotFound(app.clone()));
                }
                let meant = self.instances.of(app).filter(|instance| {
                    instance.agent().or(instance.state_host.as_deref()).is_some_and(|agent| {
                        host.as_ref().is_none_or(|host| agent.hostname == *host)
                    })
                });
                Ok(meant.cloned().collect())
            }
        }
    }

    /// How many instances an app is to have once `victims` are gone for good.
    fn scaled_down(&self, app: &PathId, victims: &[InstanceId]) -> u32 {
        let wanted = self.root.apps.get(app).map_or(0, |spec| spec.instances);
        let counted = victims.iter().filter_map(|id| self.instances.get(id)).filter(|instance| {
            instance.goal == Goal::Running
                && instance.condition().is_active()
                && instance.condition() != Condition::Killing
        });
        wanted.saturating_sub(u32::try_from(counted.count()).unwrap_or(u32::MAX))
    }
}

fn victims_by_app(instances: &[Arc<Instance>]) -> BTreeMap<PathId, Vec<InstanceId>> {
    let mut victims: BTreeMap<PathId, Vec<InstanceId>> = BTreeMap::new();
    for instance in instances {
        victims.entry(instance.id.app().clone()).or_default().push(instance.id.clone());
    }
    victims
}
