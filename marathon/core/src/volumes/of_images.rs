//! Restarts an instance on the agent that keeps the `VOLUME`s of its image.
//!
//! Each task with an image has a label, under which its agent keeps them. If there are any, the task's status says so,
//! and that agent becomes the instance's *home*. A restart waits for the home, but only for a while, unless the files
//! are `state`.
//!
//! Invariant: the label changes whenever the instance runs elsewhere or is stopped without state, so no task gets
//! outdated files.

use std::collections::BTreeMap;
use std::time::Duration;

use meros_objects::kinds::volume::known_paths::is_scratch;
use meros_proto::ids::AgentId;
use meros_proto::labels::{HAS_STATE, IMAGE_VOLUMES, KEEP_FILES, REVISION};
use meros_proto::time::Now;
use meros_proto::v1;

use crate::instances::{Goal, Instance, InstanceId};
use crate::offers::blockers::{Blocker, RESTART_TIME};
use crate::path_id::PathId;
use crate::state::Marathon;
use crate::timers::Timer;

/// How long an instance waits for its home after its back-off.
const HOME_WAIT_MAX: Duration = Duration::from_secs(60);
/// After so many tasks in a row that could not start there, any agent will do.
const FAILED_STARTS_MAX: u32 = 5;
/// Longer paths of volumes are stored as `/`, over which nothing is mounted.
const PATHS_BYTES_MAX: usize = 128;

/// The agent that keeps the volumes of an instance's image.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ImageHome {
    pub(crate) agent: AgentId,
    /// The first incarnation that had them.
    pub(crate) first: u32,
    /// The last one.
    pub(crate) last: u32,
    /// The paths of those that aren't for temporary files, also of earlier images. `None`: the agent hasn't named them.
    pub(crate) paths: Option<Vec<String>>,
}

/// The instances that wait for their homes, by app. Not stored: a new leader lets them wait anew.
#[derive(Debug, Default)]
pub(crate) struct Returning(BTreeMap<PathId, BTreeMap<InstanceId, AgentId>>);

impl Returning {
    pub(crate) fn home(&self, id: &InstanceId) -> Option<&AgentId> {
        self.0.get(id.app())?.get(id)
    }

    /// Notes that an instance waits for its agent without a limit, if it has state.
    pub(crate) fn add_if_tied(&mut self, instance: &Instance) {
        if let Some(host) = &instance.state_host {
            let of_app = self.0.entry(instance.id.app().clone()).or_default();
            of_app.insert(instance.id.clone(), host.id.clone());
        }
    }

    pub(crate) fn count(&self, app: &PathId) -> usize {
        self.0.get(app).map_or(0, BTreeMap::len)
    }
}

impl Instance {
    /// Labels one of the tasks of its current incarnation.
    pub(crate) fn label_image_volumes(&self, task: &mut v1::TaskInfo) {
        let has_image = |it: &v1::ContainerInfo| {
            it.docker.is_some() || it.mesos.iter().any(|it| it.image.is_some())
        };
        // A user's label could name the files of another instance.
        task.labels.iter_mut().for_each(|all| all.labels.retain(|it| it.key() != IMAGE_VOLUMES));
        if !task.container.as_deref().is_some_and(has_image) {
            return;
        }
        let value = self.image_volume_label(task.name());
        let labels = &mut task.labels.get_or_insert_default().labels;
        let label = |key: &str, value| v1::Label { key: Some(key.to_owned()), value: Some(value) };
        labels.push(label(IMAGE_VOLUMES, value));
        if self.has_state() && self.has_image_data(&self.spec) {
            labels.push(label(HAS_STATE, "true".to_owned()));
        }
        // Its state outlasts an update, but its other files must not.
        if self.spec.keeps_files() || self.spec.keeps_files_in_place() {
            labels.push(label(REVISION, self.spec.revision().to_string()));
        }
        if self.spec.keeps_files_in_place() && !self.spec.labels.contains_key(KEEP_FILES) {
            labels.push(label(KEEP_FILES, "auto".to_owned()));
        }
    }

    /// Whether its agent keeps files that are worth waiting for a host that seems dead.
    pub(crate) fn has_protected_files(&self) -> bool {
        self.image_home.as_ref().is_some_and(|home| {
            !self.spec.keeps_files_in_place()
                || home.paths.as_ref().is_none_or(|paths| !paths.is_empty())
        })
    }

    /// The values of that label, one for each of its tasks.
    pub(super) fn image_volume_labels(&self) -> Vec<String> {
        match &self.spec.pod {
            Some(pod) => Vec::from_iter(
                pod.containers.iter().map(|container| self.image_volume_label(&container.name)),
            ),
            None => vec![self.image_volume_label(&self.spec.id.hostname())],
        }
    }

    fn image_volume_label(&self, task_name: &str) -> String {
        let first = self.image_home.as_ref().map_or(self.incarnation, |it| it.first);
        match self.spec.global {
            // Each restart is another instance.
            true => format!("{} {} {task_name}", self.id.app(), self.spec.revision()),
            false => format!("{} {first} {task_name}", self.id.uuid()),
        }
    }

    /// The agent of its task says that it keeps volumes. `reported` is the value of the status's label.
    pub(crate) fn note_image_volumes(&mut self, reported: &str) {
        let Some(task) = self.task.as_ref().filter(|_| self.goal == Goal::Running) else { return };
        let earlier = self.image_home.take();
        let first = earlier.as_ref().map_or(self.incarnation, |home| home.first);
        let named = Vec::from_iter(reported.split(':').filter(|path| path.starts_with('/')));
        let paths = match earlier.map(|home| home.paths) {
            Some(Some(mut known)) => {
                // Unless the agent names it again, such a `VOLUME` has given way to the mount.
                known.retain(|path| {
                    !self.spec.mounts_over(path) || self.spec.needs_no_files_at(path)
                });
                Some(joined(known, &named))
            }
            None if reported != "true" => Some(joined(Vec::new(), &named)),
            Some(None) if !named.is_empty() => Some(joined(Vec::new(), &named)),
            None | Some(None) => None,
        };
        self.image_home =
            Some(ImageHome { agent: task.agent.id.clone(), first, last: self.incarnation, paths });
    }
}

fn joined(mut known: Vec<String>, named: &[&str]) -> Vec<String> {
    known.extend(named.iter().filter(|path| !is_scratch(path)).map(|path| (*path).to_owned()));
    known.sort();
    known.dedup();
    match known.iter().map(String::len).sum::<usize>() > PATHS_BYTES_MAX {
        true => vec!["/".to_owned()],
        false => known,
    }
}

impl Marathon {
    /// An instance begins to wait for an offer.
    pub(crate) fn await_home(&mut self, now: Now, instance: &Instance) {
        if instance.has_state() {
            return self.returning.add_if_tied(instance);
        }
        let Some(ImageHome { agent, last, .. }) = &instance.image_home else { return };
        if self.may_be_offered(agent)
            && instance.incarnation < last.saturating_add(FAILED_STARTS_MAX)
        {
            let id = &instance.id;
            self.returning.0.entry(id.app().clone()).or_default().insert(id.clone(), agent.clone());
            let from = self.queue.delays().end(&instance.spec).unwrap_or_default().max(now.mono);
            self.timers.set(Timer::Home(id.clone()), from + HOME_WAIT_MAX);
        }
    }

    /// The wait is over, unless the instance could not have started on any agent.
    pub(crate) fn home_overdue(&mut self, now: Now, id: &InstanceId) {
        self.give_up_home(id);
        if let Some(instance) = self.instances.get(id).cloned()
            && (self.is_held_back(now, &instance.spec) || !self.connection.is_settled(now.mono))
        {
            self.await_home(now, &instance);
        }
    }

    /// No instance without state waits for an agent that is lost, drained or deactivated.
    pub(crate) fn review_homes(&mut self) {
        let lost = self.returning.0.values().flatten().filter(|it| !self.may_be_offered(it.1));
        for id in Vec::from_iter(lost.map(|it| it.0.clone())) {
            match self.instances.get(&id).is_some_and(|instance| instance.has_state()) {
                // Its host may have a new agent.
                true => self.mark(id.app()),
                false => self.give_up_home(&id),
            }
        }
    }

    pub(crate) fn stop_awaiting_home(&mut self, id: &InstanceId) {
        let Some(of_app) = self.returning.0.get_mut(id.app()) else { return };
        if of_app.remove(id).is_some() && of_app.is_empty() {
            self.returning.0.remove(id.app());
        }
        self.timers.cancel(&Timer::Home(id.clone()));
    }

    /// The homes that an app's instances have waited for longer than a restart takes.
    pub(super) fn home_blockers(&self, now: Now, app: &PathId) -> impl Iterator<Item = Blocker> {
        self.returning.0.get(app).into_iter().flatten().filter_map(move |(id, agent)| {
            let instance = self.instances.get(id).filter(|instance| !instance.has_state());
            let instance = instance.filter(|it| !self.is_held_back(now, &it.spec))?;
            (now.wall >= instance.since + RESTART_TIME).then(|| Blocker::NamedVolume {
                why: format!(
                    "it waits up to {} s for the agent {agent}, which has the volumes of its image",
                    HOME_WAIT_MAX.as_secs()
                ),
                home: None,
            })
        })
    }

    fn give_up_home(&mut self, id: &InstanceId) {
        self.stop_awaiting_home(id);
        self.demand.touch(id.app());
        self.request_offers(id.app());
    }
}
