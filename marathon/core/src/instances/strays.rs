//! Live tasks that belong to no instance.
//!
//! They are killed at once, except while the cluster is paused after a restore. Then such a task may be from a change
//! after the backup, and the stored definition may be too old for its data. So it is *spared*, and its app starts no
//! task, until a user changes that app or ends the pause.

use std::collections::BTreeMap;

use meros_proto::ids::{AgentId, TaskId};

use super::{InstanceId, TaskUpdate};
use crate::output::{Call, Effect};
use crate::path_id::PathId;
use crate::state::{Marathon, Out};
use crate::version::Version;

#[derive(Debug, Default)]
pub(crate) struct Strays {
    /// The store is the masters', so their objects say whether it was restored.
    awaits_objects: bool,
    spared: BTreeMap<PathId, Spared>,
}

#[derive(Debug)]
struct Spared {
    /// That of the app when its first task was spared. `None`: the backup lacks the app.
    version: Option<Version>,
    tasks: BTreeMap<TaskId, Option<AgentId>>,
}

impl Marathon {
    /// Spares stray tasks until the masters have shown their objects. For a Marathon with its state in their store.
    pub fn await_objects(&mut self) {
        self.strays.awaits_objects = true;
    }
}

impl Strays {
    /// Whether `app` has to start no task.
    pub(crate) fn holds(&self, app: &PathId) -> bool {
        self.spared.contains_key(app)
    }

    /// The same with the reason, for users.
    pub(crate) fn why_held(&self, app: &PathId) -> Option<String> {
        let task = self.spared.get(app)?.tasks.keys().next()?;
        Some(format!(
            "its task {task} runs, but is newer than the backup from which the masters were restored. Deploy the \
             app's current definition, or let `meros master resume` replace that task by the restored one"
        ))
    }
}

/// Kills or spares a live task. A kill is sent once: the task turns up again if that is missed.
pub(super) fn found(marathon: &mut Marathon, update: &TaskUpdate, out: &mut Out) {
    let (task, agent) = (update.task.clone(), update.agent.clone());
    match InstanceId::of_task(task.as_str()).filter(|_| is_paused(marathon)) {
        Some(instance) => {
            let version = version_of(marathon, instance.app());
            let spared = marathon.strays.spared.entry(instance.app().clone());
            spared.or_insert(Spared { version, tasks: BTreeMap::new() }).tasks.insert(task, agent);
        }
        None if marathon.connection.is_up() => {
            out.effect(Effect::Call(Call::Kill { task, agent, grace: None }));
        }
        None => {}
    }
}

/// A task of `app` has ended.
pub(super) fn forget(marathon: &mut Marathon, app: &PathId, task: &TaskId) {
    if let Some(spared) = marathon.strays.spared.get_mut(app) {
        spared.tasks.remove(task);
    }
}

/// Kills the tasks that are no longer spared, and lets their apps go on.
pub(crate) fn review(marathon: &mut Marathon, out: &mut Out) {
    if marathon.strays.spared.is_empty() || !marathon.connection.is_up() {
        return;
    }
    let is_paused = is_paused(marathon);
    for (app, spared) in std::mem::take(&mut marathon.strays.spared) {
        if is_paused && !spared.tasks.is_empty() && spared.version == version_of(marathon, &app) {
            marathon.strays.spared.insert(app, spared);
            continue;
        }
        for (task, agent) in spared.tasks {
            out.effect(Effect::Call(Call::Kill { task, agent, grace: None }));
        }
        marathon.request_offers(&app);
    }
}

fn is_paused(marathon: &Marathon) -> bool {
    marathon.objects.table().pause().is_some()
        || (marathon.strays.awaits_objects && !marathon.objects.is_known())
}

fn version_of(marathon: &Marathon, app: &PathId) -> Option<Version> {
    marathon.root.apps.get(app).map(|spec| spec.version)
}
