//! Invariants of ordered apps, judged by the processes that really run on the agents.
//!
//! An agent's copy of a task names its app, number, version and volumes. Marathon's decisions to start and stop
//! numbers are compared with those processes, not with what Marathon believes about them.

use std::collections::{BTreeMap, BTreeSet};

use meros_agent_core::task::TaskKey;
use meros_marathon_core::apps::RunSpec;
use meros_marathon_core::health;
use meros_marathon_core::instances::{Goal, Instance, InstanceId};
use meros_marathon_core::path_id::PathId;
use meros_marathon_core::version::Version;
use meros_marathon_core::view::View;
use meros_proto::ids::TaskId;
use meros_proto::v1;

use super::Breach;
use super::groups::instances;

#[derive(Debug, Default)]
pub(crate) struct OrderWatch {
    tasks: BTreeMap<TaskId, Task>,
    /// The number under which each volume was first used.
    volumes: BTreeMap<String, u32>,
    /// Instances that a user has wiped while they were unreachable, or whose agent an operator has marked gone.
    given_up: BTreeSet<InstanceId>,
    /// The instances that wipes in Marathon's current batch may have named.
    wiped: BTreeSet<InstanceId>,
    /// How many numbers of each app have had their turn to start.
    sizes: BTreeMap<PathId, u32>,
}

#[derive(Debug)]
struct Task {
    instance: InstanceId,
    number: u32,
    version: Version,
    has_begun: bool,
    has_ended: bool,
}

impl OrderWatch {
    /// An agent launches a task.
    pub(crate) fn record_launch(&mut self, key: &TaskKey, info: &v1::TaskInfo) -> Option<Breach> {
        let variable = |name: &str| {
            let mut all =
                info.command.iter().flat_map(|it| &it.environment).flat_map(|it| &it.variables);
            all.find(|it| it.name() == name).map(|it| it.value())
        };
        let number = variable("MARATHON_INSTANCE_NUMBER")?.parse().expect("a number");
        let version = Version::parse(variable("MARATHON_APP_VERSION")?).expect("a version");
        let instance = InstanceId::of_task(key.task.as_str())?;
        let task = Task { instance, number, version, has_begun: false, has_ended: false };
        self.tasks.insert(key.task.clone(), task);
        let mut volumes =
            info.resources.iter().filter_map(|it| it.disk.as_ref()?.persistence.as_ref());
        volumes.find_map(|volume| {
            let first = *self.volumes.entry(volume.id().to_owned()).or_insert(number);
            let how =
                || format!("{} belongs to {first}, and {key} has the number {number}", volume.id());
            (first != number).then(|| ("a volume is never used under another number", how()))
        })
    }

    /// A task's process starts.
    pub(crate) fn record_start(&mut self, key: &TaskKey) -> Option<Breach> {
        let task = self.tasks.get(&key.task)?;
        let twin = self.running(task.instance.app()).find(|(_, it)| it.number == task.number);
        let twin = twin.filter(|_| !self.given_up.contains(&task.instance));
        let how = twin.map(|(other, _)| format!("{key} starts beside {other}"));
        self.tasks.get_mut(&key.task)?.has_begun = true;
        Some(("no number runs twice", how?))
    }

    pub(crate) fn record_exit(&mut self, key: &TaskKey) {
        self.tasks.get_mut(&key.task).into_iter().for_each(|it| it.has_ended = true);
    }

    pub(crate) fn record_wipe(&mut self, named: impl IntoIterator<Item = InstanceId>) {
        self.wiped.extend(named);
    }

    pub(crate) fn record_agent_gone(&mut self, instance: Option<InstanceId>) {
        self.given_up.extend(instance);
    }

    fn running(&self, app: &PathId) -> impl Iterator<Item = (&TaskId, &Task)> {
        let runs =
            |it: &Task| it.has_begun && !it.has_ended && !self.given_up.contains(&it.instance);
        self.tasks.iter().filter(move |(_, it)| it.instance.app() == app && runs(it))
    }

    /// Marathon handled a batch. `before` is missing after its start.
    pub(crate) fn check_batch(&mut self, before: Option<&View>, after: &View) -> Option<Breach> {
        let wiped = std::mem::take(&mut self.wiped);
        // A wipe of a task that can be reached ends it first, so it excuses nothing.
        let is_forgotten = |id: &&InstanceId| instances(after).all(|it| it.id != **id);
        self.given_up.extend(wiped.iter().filter(is_forgotten).cloned());

        let mut all = Vec::from_iter(instances(after).filter_map(|it| Some((it.number()?, it))));
        all.sort_by_key(|it| it.0);
        let how = all.into_iter().find_map(|(number, it)| {
            let was = before.and_then(|view| view.instances.get(it.id.app())?.get(&it.id));
            let is_stopped_by_plan = was.is_some_and(|it| it.goal == Goal::Running)
                && !wiped.contains(&it.id)
                && it.leaving.is_none()
                && health::is_up(it);
            match it.goal {
                Goal::Running => self.check_start(after, it, number).filter(|_| before.is_some()),
                _ if is_stopped_by_plan => self.check_stop(after, it, number),
                _ => None,
            }
        });
        Some(("numbers start, stop and are updated in order", how?))
    }

    /// An app grows by a number only when the task of each lower one has really started.
    fn check_start(&mut self, view: &View, instance: &Instance, number: u32) -> Option<String> {
        let app = instance.id.app();
        let size = self.sizes.entry(app.clone()).or_default();
        let grows = number >= std::mem::replace(size, (*size).max(number + 1));
        let has_begun = |lower: u32| {
            let holder = view.instances_of(app).find(|it| it.number() == Some(lower));
            let task = holder.and_then(|it| self.tasks.get(&it.task.as_ref()?.id));
            task.is_some_and(|it| it.has_begun)
        };
        let late = (0..number)
            .filter(|_| grows && !is_parallel(&instance.spec))
            .find(|it| !has_begun(*it))?;
        Some(format!("{app} starts {number} before {late}"))
    }

    /// An instance that is up stops only when no higher number runs that should have gone before it.
    fn check_stop(&mut self, view: &View, instance: &Instance, number: u32) -> Option<String> {
        let app = instance.id.app();
        let target = view.root.apps.get(app);
        let update = target.filter(|it| number < it.instances);
        if update.is_none() {
            self.sizes.entry(app.clone()).and_modify(|size| *size = number.min(*size));
        }
        // The removal of an app doesn't wait for agents that can't be reached.
        let is_cut_off = |task: &Task| {
            view.instances_of(app)
                .any(|it| it.id == task.instance && it.condition().ignores_kills())
        };
        // A rollback keeps the tasks that were started with its configuration.
        let is_kept = |task: &Task, target: &RunSpec| {
            let started = view.versions.get(app).and_then(|all| all.get(&task.version));
            let now = view.instances_of(app).find(|it| it.id == task.instance);
            started.is_some_and(|it| !it.config_differs(target))
                && now.is_some_and(|it| it.spec.version >= target.revision())
        };
        let goes_before = |task: &Task| match update {
            Some(target) if task.number >= target.instances => true,
            Some(target) => task.version < target.revision() && !is_kept(task, target),
            None => !is_parallel(&instance.spec) && (target.is_some() || !is_cut_off(task)),
        };
        let (higher, _) =
            self.running(app).find(|(_, it)| it.number > number && goes_before(it))?;
        Some(format!("{app} stops {number} while {higher} runs"))
    }
}

fn is_parallel(spec: &RunSpec) -> bool {
    spec.ordered.as_ref().is_some_and(|it| it.is_parallel)
}
