//! A snapshot of Marathon for reading: cheap to take, since records are shared, not copied.
//!
//! What it costs is paid by the next change while somebody still reads it: the map of apps and the
//! map of the changed app's instances are copied then, once a snapshot. While nobody reads, a
//! change drops the snapshot first, and nothing is copied.
//!
//! It is rendered outside the core. What a caller may see of it is filtered there.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use meros_proto::ids::{AgentId, FrameworkId, TaskId};
use meros_proto::time::Timestamp;
use meros_proto::v1::TaskState;

use crate::apps::RunSpec;
use crate::autoscaler::Report;
use crate::deployment::Plan;
use crate::groups::Root;
use crate::groups::history::RootHistory;
use crate::health::{self, ReadinessResult, Verdict};
use crate::instances::restarts::Restarts;
use crate::instances::{Instance, InstanceId};
use crate::launch_queue::QueueItem;
use crate::path_id::PathId;
use crate::reconciler::history::{self, Revision};
use crate::reconciler::{FetchWait, Revisions};
use crate::version::Version;

/// The versions of one app.
pub type VersionsOfApp = Arc<BTreeMap<Version, Arc<RunSpec>>>;

/// The instances of one app.
pub type InstancesOfApp = Arc<BTreeMap<InstanceId, Arc<Instance>>>;

/// A snapshot of Marathon's state.
#[derive(Debug, Clone, Default)]
pub struct View {
    /// The id that the framework goes by, once it has one.
    pub framework: Option<FrameworkId>,
    /// The master's host name, while connected.
    pub master: Option<String>,
    /// Groups and apps.
    pub root: Arc<Root>,
    /// Their earlier versions.
    pub root_history: Arc<RootHistory>,
    /// The versions of each app that are kept, the oldest first, the current one included.
    pub versions: Arc<BTreeMap<PathId, VersionsOfApp>>,
    /// Stable revisions and allowances, of the apps that have any but the default.
    pub revisions: Arc<BTreeMap<PathId, Revisions>>,
    /// The updates that wait for images or URIs before they stop an instance.
    pub fetches: BTreeMap<PathId, FetchWait>,
    /// What ordered apps wait for, in words.
    pub ordered_waits: BTreeMap<PathId, String>,
    /// All instances, by app. Apps that are being removed are among them.
    pub instances: Arc<BTreeMap<PathId, InstancesOfApp>>,
    /// Running deployments, the oldest first.
    pub deployments: Vec<DeploymentView>,
    /// What waits to be launched.
    pub queue: Vec<QueueItem>,
    /// The last failure of each app that had one.
    pub failures: Arc<BTreeMap<PathId, Arc<TaskFailure>>>,
    /// How often the tasks of each app have ended by themselves.
    pub restarts: Restarts,
    /// Automatic rollbacks since this process leads: the revision that each made, and its cause.
    pub rollbacks: Arc<BTreeMap<PathId, (Version, String)>>,
    /// Why the masters don't have an app's route as it should be.
    pub route_problems: Arc<BTreeMap<PathId, String>>,
    /// The autoscaler's last decisions, since this process leads.
    pub autoscaling: Arc<BTreeMap<PathId, Arc<Report>>>,
    /// The agents that don't answer. Their tasks keep the last state that was heard.
    pub absent_agents: Arc<BTreeSet<AgentId>>,
}

impl View {
    pub(crate) fn only_with_instances_of(&self, app: PathId) -> Self {
        let own = self.instances.get(&app).cloned().map(|instances| (app, instances));
        Self { instances: Arc::new(BTreeMap::from_iter(own)), ..self.clone() }
    }

    /// The instances of an app, in the order of their ids.
    pub fn instances_of(&self, app: &PathId) -> impl Iterator<Item = &Arc<Instance>> + use<'_> {
        self.instances.get(app).into_iter().flat_map(|instances| instances.values())
    }

    /// The same without those that wait for a blue-green switch, which load balancers must not use.
    ///
    /// Load balancers read the task lists of the API, so these lists leave such instances out. Marathon's
    /// events and the master's lists still show their tasks.
    pub fn serving_instances_of(
        &self,
        app: &PathId,
    ) -> impl Iterator<Item = &Arc<Instance>> + use<'_> {
        let standby = self.root.apps.get(app).and_then(|it| self.revisions_of(app).standby(it));
        self.instances_of(app).filter(move |it| standby.is_none_or(|from| it.spec.version < from))
    }

    /// Why the app's last update was rolled back, until the next one.
    pub fn rollback_of(&self, app: &RunSpec) -> Option<&str> {
        self.rollbacks.get(&app.id).filter(|it| it.0 == app.revision()).map(|it| &*it.1)
    }

    /// The stable revision and the allowance of an app.
    pub fn revisions_of(&self, app: &PathId) -> &Revisions {
        self.revisions.get(app).unwrap_or(Revisions::settled())
    }

    /// How far the update of an app is, and what an ordered app waits for. `None` if there is neither.
    pub fn progress_of(&self, app: &RunSpec) -> Option<Progress> {
        let (update, wait) = (self.update_of(app), self.ordered_waits.get(&app.id));
        let Some(wait) = wait else { return update };
        let mut progress = update.unwrap_or_default();
        progress.waits_for.get_or_insert_with(|| wait.clone());
        Some(progress)
    }

    /// `None` if the app has no update, or no instances to replace.
    fn update_of(&self, app: &RunSpec) -> Option<Progress> {
        let revisions = self.revisions_of(&app.id);
        if !revisions.is_unfinished() || app.instances == 0 {
            return None;
        }
        let all = || self.instances_of(&app.id).filter(|it| !it.is_parked());
        let is_new = |it: &&Arc<Instance>| it.spec.version >= app.revision();
        // Readiness isn't asked while an update is stopped.
        let is_up = |it: &&Arc<Instance>| match revisions.is_stopped() {
            true => health::verdict(it) == Verdict::Healthy,
            false => health::is_up(it),
        };
        let instances = if app.global { all().count() } else { app.instances as usize };
        let updated = all().filter(is_new).filter(is_up).filter(|it| it.counts()).count();
        let is_update = revisions.other_stable(app).is_some() || !all().all(|it| is_new(&it));
        let held =
            || revisions.is_held().then(|| "it waits for the apps that it depends on".to_owned());
        let wait = self.fetches.get(&app.id);
        let waits_for = wait.map(FetchWait::to_string).or_else(held);
        let problem = wait.filter(|wait| wait.is_failing).and_then(|wait| wait.problem.as_ref());
        let failure =
            problem.map(|it| FetchFailure { message: it.to_string(), attempts: it.attempts });
        let updated = updated.min(instances);
        is_update.then_some(Progress { updated, instances, waits_for, failure })
    }

    /// The revisions of an app that are still kept, the oldest first. The last one is the target.
    pub fn history_of(&self, app: &PathId) -> Vec<Revision> {
        let versions = self.versions.get(app);
        versions.map(|it| history::list(it, self.revisions_of(app))).unwrap_or_default()
    }

    /// The deployments that change an app.
    pub fn deployments_of(&self, app: &PathId) -> impl Iterator<Item = &DeploymentView> {
        self.deployments.iter().filter(|deployment| deployment.plan.affected.contains_key(app))
    }

    /// What is known of the readiness of an app's tasks, while a deployment changes it.
    pub fn readiness_of(&self, app: &PathId) -> impl Iterator<Item = &ReadinessResult> + use<'_> {
        let mut versions = self.versions.get(app).into_iter().flat_map(|it| it.values());
        let deployed = versions.any(|it| !it.readiness_checks.is_empty())
            && self.deployments_of(app).next().is_some();
        let instances = deployed.then(|| self.instances_of(app)).into_iter().flatten();
        instances.filter_map(|instance| instance.task.as_ref()).flat_map(|task| &task.readiness)
    }

    /// An app as it was at a version that is still kept.
    pub fn app_version(&self, app: &PathId, version: Version) -> Option<&Arc<RunSpec>> {
        self.versions.get(app)?.get(&version)
    }
}

/// How far an update is.
#[derive(Debug, Clone, Default, PartialEq, Eq, serde::Serialize)]
pub struct Progress {
    /// The instances of the target revision that are healthy and ready.
    pub updated: usize,
    /// How many are wanted; 0 without an update.
    pub instances: usize,
    /// Why no old instance stops, if agents have yet to get the images or URIs; or what an ordered app waits for.
    #[serde(rename = "waitsFor", skip_serializing_if = "Option::is_none")]
    pub waits_for: Option<String>,
    /// Set while it can't go on because of its images or URIs.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub failure: Option<FetchFailure>,
}

/// Why an agent can't get the images or URIs of an update.
#[derive(Debug, Clone, PartialEq, Eq, serde::Serialize)]
pub struct FetchFailure {
    /// It names the agent.
    pub message: String,
    /// How often that agent has tried.
    pub attempts: u32,
}

/// A running deployment.
#[derive(Debug, Clone)]
pub struct DeploymentView {
    /// What it does.
    pub plan: Arc<Plan>,
    /// The step under way, counted from 0. None yet: `None`.
    pub step: Option<usize>,
}

/// The last failure of a task of an app.
#[derive(Debug, Clone, PartialEq)]
pub struct TaskFailure {
    /// The app.
    pub app: PathId,
    /// The task.
    pub task: TaskId,
    /// How it ended.
    pub state: TaskState,
    /// What its last status says.
    pub message: String,
    /// The host name of its agent.
    pub host: String,
    /// Its agent.
    pub agent: AgentId,
    /// The version of its app.
    pub version: Version,
    /// When it ended.
    pub at: Timestamp,
}

/// The remaining back-off delay of an app.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct DelayLeft {
    /// When launches go on; in the past: they wait for offers only.
    pub until: Timestamp,
    /// The present length of the pause.
    pub length: Duration,
}
