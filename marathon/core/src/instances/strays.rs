//! Live tasks that belong to no instance.
//!
//! They are killed at once, unless they may be newer than a backup from which the masters were restored. The stored
//! definition may then be too old for the app's data. So such a task is *spared*, and its app starts no other, until
//! a user changes or restarts that app.
//!
//! Any stray is spared while the cluster is paused after a restore. One of an instance with state is also spared after
//! that, if its number is higher than the stored one, which only a restore can cause. Nothing of this is stored.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use meros_objects::kinds::volume::known_paths::is_scratch;
use meros_proto::ids::{AgentId, TaskId};

use super::{Instance, InstanceId, TaskUpdate};
use crate::apps::RunSpec;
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
    /// The paths of the `VOLUME`s that their agents keep.
    image_volumes: BTreeSet<String>,
    /// The app starts no task until they have ended.
    are_killed: bool,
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
        let task = self.spared.get(app).filter(|spared| !spared.are_killed)?.tasks.keys().next()?;
        Some(format!(
            "its task {task} runs, but is newer than the backup from which the masters were restored. Deploy the \
             app's current definition, or else run `meros app restart {app}`: that starts the restored one, \
             whose mounts may have outdated data or none"
        ))
    }

    /// Why the new app `spec` would start without the state of its spared task.
    pub(crate) fn why_files_are_left(&self, spec: &RunSpec) -> Option<String> {
        let has_state =
            !spec.is_stateless() && (spec.has_distinct_instances() || spec.has_database_image());
        let spared = self.spared.get(&spec.id).filter(|spared| has_state && !spared.are_killed)?;
        let path = spared.image_volumes.iter().find(|path| !spec.mounts_over(path))?;
        Some(format!(
            "{} runs, but the restored masters lack it, so a new instance would start without its files in {path}. \
             `meros master resume` puts them into the trash: then use `meros volume reinstate`, and mount that \
             volume there. To give the files up, add the label MEROS_STATELESS=true",
            spec.id
        ))
    }

    /// The master reports no end of a task that it has forgotten, unless it is asked.
    pub(crate) fn reconcile(&self, out: &mut Out) {
        let tasks = Vec::from_iter(self.spared.values().flat_map(|spared| spared.tasks.clone()));
        if !tasks.is_empty() {
            out.effect(Effect::Call(Call::Reconcile { tasks }));
        }
    }
}

/// Kills or spares a live task. A kill is sent once: the task turns up again if that is missed.
pub(super) fn found(marathon: &mut Marathon, update: &TaskUpdate, out: &mut Out) {
    let (task, agent) = (update.task.clone(), update.agent.clone());
    let is_spared = |_: &InstanceId| is_paused(marathon) || has_newer_state(marathon, &task);
    if let Some(instance) = InstanceId::of_task(task.as_str()).filter(is_spared) {
        let version = version_of(marathon, instance.app());
        let new = Spared {
            version,
            tasks: BTreeMap::new(),
            image_volumes: BTreeSet::new(),
            are_killed: false,
        };
        let spared = marathon.strays.spared.entry(instance.app().clone()).or_insert(new);
        spared.tasks.insert(task.clone(), agent.clone());
        let paths = update.image_volumes.iter().flat_map(|all| all.split(':'));
        spared.image_volumes.extend(
            paths.filter(|path| path.starts_with('/') && !is_scratch(path)).map(str::to_owned),
        );
        if !spared.are_killed {
            return;
        }
    }
    discard_files(marathon, &task, agent.as_ref());
    if marathon.connection.is_up() {
        out.effect(Effect::Call(Call::Kill { task, agent, grace: None }));
    }
}

/// A task of the instance `id` has ended, or can't be reached. If it was spared, the next one gets a higher number.
pub(super) fn forget(marathon: &mut Marathon, id: &InstanceId, task: &TaskId, out: &mut Out) {
    let spared = marathon.strays.spared.get_mut(id.app());
    if spared.and_then(|spared| spared.tasks.remove(task)).is_some()
        && let Some(instance) = marathon.instances.get(id).filter(|it| it.task.is_none())
        && let Some(incarnation) =
            InstanceId::incarnation_of(task).filter(|number| *number > instance.incarnation)
    {
        let mut later = Instance { incarnation, ..Instance::clone(instance) };
        later.image_home.iter_mut().for_each(|home| home.last = incarnation);
        marathon.save(Arc::new(later), out);
    }
}

/// Kills the tasks that are no longer spared, and lets their apps go on once they have ended.
pub(crate) fn review(marathon: &mut Marathon, out: &mut Out) {
    if marathon.strays.spared.is_empty() || !marathon.connection.is_up() {
        return;
    }
    for (app, mut spared) in std::mem::take(&mut marathon.strays.spared) {
        if spared.tasks.is_empty() {
            marathon.request_offers(&app);
            continue;
        }
        let stays = spared.version == version_of(marathon, &app)
            && (is_paused(marathon)
                || spared.tasks.keys().any(|task| has_newer_state(marathon, task)));
        if !stays && !std::mem::replace(&mut spared.are_killed, true) {
            for (task, agent) in spared.tasks.clone() {
                discard_files(marathon, &task, agent.as_ref());
                out.effect(Effect::Call(Call::Kill { task, agent, grace: None }));
            }
        }
        marathon.strays.spared.insert(app, spared);
    }
}

/// No other instance gets the files of an unknown one, so they go to the trash.
fn discard_files(marathon: &mut Marathon, task: &TaskId, agent: Option<&AgentId>) {
    let unknown =
        InstanceId::of_task(task.as_str()).filter(|id| marathon.instances.get(id).is_none());
    if let Some((instance, agent)) = unknown.zip(agent) {
        marathon.keep_orders.discard_unknown(&instance, agent);
    }
}

fn has_newer_state(marathon: &Marathon, task: &TaskId) -> bool {
    let instance = InstanceId::of_task(task.as_str()).and_then(|id| marathon.instances.get(&id));
    instance.is_some_and(|instance| {
        instance.has_state() && InstanceId::incarnation_of(task) > Some(instance.incarnation)
    })
}

fn is_paused(marathon: &Marathon) -> bool {
    marathon.objects.table().pause().is_some()
        || (marathon.strays.awaits_objects && !marathon.objects.is_known())
}

fn version_of(marathon: &Marathon, app: &PathId) -> Option<Version> {
    marathon.root.apps.get(app).map(|spec| spec.version)
}
