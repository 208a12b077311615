//! Everything that can make Marathon move.

use std::collections::BTreeMap;
use std::sync::Arc;

use meros_proto::caller::Caller;
use meros_proto::ids::TaskId;
pub use meros_service_core::{MasterEvent, ReplyTo};

use crate::apps::RunSpec;
use crate::autoscaler::Measurement;
use crate::deployment::DeploymentId;
use crate::groups::{Group, Root};
use crate::health::{ProbeId, ProbeOutcome, ReadinessOutcome};
use crate::path_id::PathId;
use crate::version::Version;
use crate::volumes::Adoption;

/// Events and requests that change Marathon's state, or read it.
#[derive(Debug, Clone)]
pub enum Input {
    /// A user wants something else to run.
    Change {
        /// Who asks.
        caller: Caller,
        /// Who waits for [`Answer::Changed`](crate::output::Answer::Changed).
        reply: ReplyTo,
        /// Whether deployments in the way are cancelled.
        force: bool,
        /// What is wanted.
        change: RootChange,
    },
    /// A user wants tasks to end.
    Kill {
        /// Who asks.
        caller: Caller,
        /// Who waits for [`Answer::Killed`](crate::output::Answer::Killed).
        reply: ReplyTo,
        /// Which.
        targets: KillTargets,
        /// What becomes of their instances.
        mode: KillMode,
    },
    /// A user wants a deployment to end.
    CancelDeployment {
        /// Who asks.
        caller: Caller,
        /// Who waits for [`Answer::Changed`](crate::output::Answer::Changed): the reverting
        /// deployment, or with `force` the cancelled one.
        reply: ReplyTo,
        /// Which.
        id: DeploymentId,
        /// Whether it is only stopped. Otherwise what it changed is changed back.
        force: bool,
    },
    /// A user wants a paused deployment to continue.
    ResumeDeployment {
        /// Who waits for [`Answer::Changed`](crate::output::Answer::Changed).
        reply: ReplyTo,
        /// Which.
        id: DeploymentId,
    },
    /// A user wants an app's instances to be launched without further delay.
    ResetDelay {
        /// Who asks.
        caller: Caller,
        /// Who waits for [`Answer::DelayReset`](crate::output::Answer::DelayReset).
        reply: ReplyTo,
        /// The app.
        app: PathId,
    },
    /// A user wants an app to have the volumes of a forgotten instance.
    Adopt {
        /// Who waits for [`Answer::Adopted`](crate::output::Answer::Adopted).
        reply: ReplyTo,
        /// Which.
        wish: Adoption,
    },
    /// Asks where the instances could run whose named volumes are on an agent.
    Relocations {
        /// Who waits for [`Answer::Relocations`](crate::output::Answer::Relocations).
        reply: ReplyTo,
        /// That agent.
        agent: meros_proto::ids::AgentId,
    },
    /// Requests a snapshot that has the instances of only one app. While it is read, changes of others copy nothing.
    ViewOfApp {
        /// Who waits for [`Answer::View`](crate::output::Answer::View).
        reply: ReplyTo,
        /// The app, which needn't exist.
        app: PathId,
    },
    /// Requests a snapshot.
    View {
        /// Who waits for [`Answer::View`](crate::output::Answer::View).
        reply: ReplyTo,
    },
    /// Asks what a namespace uses of the store.
    Space {
        /// Who waits for [`Answer::Space`](crate::output::Answer::Space).
        reply: ReplyTo,
        /// Its name.
        namespace: String,
    },
    /// An event of the master.
    Master(MasterEvent),
    /// What [`Effect::Measure`](crate::output::Effect::Measure) has asked for.
    Measured(PathId, Measurement),
    /// The masters have refused an [`Effect::Route`](crate::output::Effect::Route), for this reason.
    RouteRefused(meros_objects::Key, String),
    /// How a probe went ([`Effect::Probe`](crate::output::Effect::Probe)).
    Probed {
        /// Which.
        id: ProbeId,
        /// How.
        outcome: ProbeOutcome,
    },
    /// How a readiness probe went
    /// ([`Effect::ReadinessProbe`](crate::output::Effect::ReadinessProbe)).
    ReadinessProbed {
        /// Which.
        id: ProbeId,
        /// How.
        outcome: ReadinessOutcome,
    },
}

impl From<MasterEvent> for Input {
    fn from(event: MasterEvent) -> Self {
        Self::Master(event)
    }
}

/// A change of apps. It is complete: its result doesn't depend on what else changed before.
#[derive(Debug, Clone)]
pub enum RootChange {
    /// Apps are created or replaced, all of them or none.
    PutApps(Vec<PutApp>),
    /// Only checks and plans the same.
    PreviewApps(Vec<PutApp>),
    /// An app returns to a stored version, with that version's settings for rollbacks if it has any.
    RestoreApp(PutApp),
    /// An app goes.
    DeleteApp(PathId),
    /// An app gets another number of instances.
    ScaleApp {
        /// The app.
        app: PathId,
        /// How many instances it is to have.
        instances: u32,
    },
    /// All instances of an app are replaced by like ones.
    RestartApp(PathId),
    /// Only those instances are replaced that keep an app from being spread evenly.
    Rebalance {
        /// The app.
        app: PathId,
        /// All agents that may get tasks.
        agents: Vec<meros_placement::Agent>,
    },
    /// A group is replaced with all that is within it.
    PutGroup(PutGroup),
}

impl RootChange {
    /// The definitions that come with it.
    pub fn specs(&self) -> Vec<&Arc<RunSpec>> {
        match self {
            Self::PutApps(puts) | Self::PreviewApps(puts) => {
                puts.iter().map(|put| &put.spec).collect()
            }
            Self::RestoreApp(put) => vec![&put.spec],
            Self::PutGroup(put) => put.apps.values().collect(),
            _ => Vec::new(),
        }
    }
}

/// The new contents of a group.
#[derive(Debug, Clone)]
pub struct PutGroup {
    /// The group.
    pub id: PathId,
    /// Its version when the contents were computed; `None`: it didn't exist. With another one the
    /// change is refused as [`Raced`](crate::output::ChangeError).
    pub seen: Option<Version>,
    /// The group itself and all below it. None removes it.
    pub groups: BTreeMap<PathId, Group>,
    /// All apps and pods within it.
    pub apps: BTreeMap<PathId, Arc<RunSpec>>,
    /// The change is only planned.
    pub dry_run: bool,
    /// The contents are those of a stored version.
    pub is_rollback: bool,
}

impl PutGroup {
    /// The present contents of the group `id`.
    pub fn of(root: &Root, id: PathId) -> Self {
        let groups = root.groups_within(&id).chain(root.groups.get_key_value(&id));
        Self {
            seen: root.version_of(&id),
            groups: groups.map(|(id, group)| (id.clone(), group.clone())).collect(),
            apps: root.apps_within(&id).map(|app| (app.id.clone(), Arc::clone(app))).collect(),
            id,
            dry_run: false,
            is_rollback: false,
        }
    }

    /// Removes a group with all that is within it.
    pub fn remove(&mut self, group: &PathId) {
        self.groups.retain(|id, _| id != group && !id.is_within(group));
        self.apps.retain(|id, _| !id.is_within(group));
    }
}

/// An app to be created or replaced.
#[derive(Debug, Clone)]
pub struct PutApp {
    /// The whole definition. Its version stamps are ignored.
    pub spec: Arc<RunSpec>,
    /// What is true of the app before, or the change is refused.
    pub expect: Expect,
}

/// The precondition of a change of an app.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Expect {
    /// Nothing: it is created or replaced.
    Any,
    /// It doesn't exist. Otherwise [`ChangeError::AppExists`](crate::output::ChangeError).
    Absent,
    /// It exists. Otherwise [`ChangeError::AppNotFound`](crate::output::ChangeError).
    Present,
    /// It has this version: the definition was made by changing that one. Otherwise
    /// [`ChangeError::Raced`](crate::output::ChangeError): read again, and try again.
    Version(Version),
}

/// Tasks to be killed.
#[derive(Debug, Clone)]
pub enum KillTargets {
    /// These. Unknown ones are skipped.
    Tasks(Vec<TaskId>),
    /// Those of an app; only on one host, where one is named. An unknown app is refused.
    App {
        /// The app.
        app: PathId,
        /// The agent's host name. `None`: on all hosts.
        host: Option<String>,
    },
}

/// What happens to instances whose tasks are killed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum KillMode {
    /// They are launched again.
    Relaunch,
    /// They go, and others take their place.
    Wipe,
    /// They go, and their apps are scaled down by as many, in one deployment.
    Scale {
        /// Whether deployments in the way are cancelled.
        force: bool,
    },
}
