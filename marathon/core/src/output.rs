//! What Marathon asks its shell for, and what it answers callers.

use std::sync::Arc;

pub use meros_service_core::Call;

use crate::apps::RunSpec;
use crate::autoscaler::Interest;
use crate::deployment::{DeploymentId, Plan};
use crate::events::Event;
use crate::health::{Probe, ReadinessProbe};
use crate::input::ReplyTo;
use crate::instances::Instance;
use crate::path_id::PathId;
use crate::routes::RouteWrite;
use crate::version::Version;
use crate::view::View;

/// Actions for the shell, carried out once the records of the same batch are durable.
#[derive(Debug, Clone)]
pub enum Effect {
    /// A call to the master. Only asked for while connected.
    Call(Call),
    /// An answer to a waiting caller.
    Reply {
        /// Who waits.
        to: ReplyTo,
        /// The answer.
        answer: Answer,
    },
    /// An event for the event stream.
    Publish(Event),
    /// A question whether an instance works. Answered by
    /// [`Input::Probed`](crate::input::Input::Probed), exactly once.
    Probe(Probe),
    /// A question whether an instance is ready. Answered by
    /// [`Input::ReadinessProbed`](crate::input::Input::ReadinessProbed), exactly once.
    ReadinessProbe(ReadinessProbe),
    /// A change of a route. It is repeated until the mirror shows it.
    Route(Box<RouteWrite>),
    /// What is to be measured of an app from now on.
    Measure(PathId, Option<Interest>),
}

/// The answer to a request.
#[derive(Debug, Clone)]
pub enum Answer {
    /// To a change, or to the cancelling of a deployment.
    Changed(Result<ChangeDone, ChangeError>),
    /// To a kill.
    Killed(Result<KillDone, ChangeError>),
    /// To the resetting of a delay.
    DelayReset(Result<(), ChangeError>),
    /// To an adoption.
    Adopted(Result<(), ChangeError>),
    /// To a question about the volumes of an agent.
    Relocations(Vec<crate::offers::relocation::Relocation>),
    /// To a look.
    View(Arc<View>),
    /// To a question about a namespace's space. `None`: there is no such namespace.
    Space(Option<Space>),
}

/// The bytes of a namespace's apps in the store.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Space {
    /// What is reserved for them, without the history that would be dropped to make room.
    pub used: u64,
    /// Its limit `store-bytes`.
    pub limit: u64,
}

/// An accepted change, which is being deployed.
#[derive(Debug, Clone, PartialEq)]
pub struct ChangeDone {
    /// The root's version from now on.
    pub version: Version,
    /// The deployment that leads there.
    pub deployment: DeploymentId,
    /// Its steps.
    pub plan: Arc<Plan>,
    /// The apps that were put, as they are now, in the order in which they were put.
    pub apps: Vec<PutDone>,
    /// The files that apps have now, and that their next instances lack.
    pub empty_starts: Vec<EmptyStart>,
}

/// Why an app's next instances may start without files that it has now.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
#[expect(missing_docs, reason = "the fields are the app or pod, and names of volumes")]
pub enum EmptyStart {
    /// Its next instances don't get the files in the `VOLUME`s of its image.
    ImageVolume { app: PathId },
    /// It is removed, and has state in such a `VOLUME`.
    RemovedState { app: PathId },
    /// It gets another version of the sent file at `path`, or none that it may write to.
    SentFile { app: PathId, path: String },
    /// Its one instance has state, and becomes one of several that have none.
    Replicas { app: PathId },
    /// All its instances end, and with them the files that they have kept over restarts.
    OwnFiles { app: PathId },
    /// A volume that doesn't exist takes the place of one with data.
    NewVolume { app: PathId, from: String, to: String },
    /// It no longer writes to a database's volume.
    LeftDatabase { app: PathId, volume: String },
    /// It has a database's volume at another path, or looks for the files at another.
    MovedDatabase { app: PathId, volume: String },
}

/// A created or replaced app.
#[derive(Debug, Clone, PartialEq)]
pub struct PutDone {
    /// The definition as it is now.
    pub spec: Arc<RunSpec>,
    /// Whether it is new.
    pub created: bool,
}

/// Accepted kills.
#[derive(Debug, Clone, PartialEq)]
pub struct KillDone {
    /// The instances whose tasks are killed, as they were before.
    pub instances: Vec<Arc<Instance>>,
    /// The deployment that scales their apps down ([`KillMode::Scale`]).
    ///
    /// [`KillMode::Scale`]: crate::input::KillMode::Scale
    pub change: Option<ChangeDone>,
}

/// Why a change was refused. Nothing has changed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ChangeError {
    /// There is no such app.
    #[error("App '{0}' does not exist")]
    AppNotFound(PathId),
    /// There is such an app already.
    #[error("An app with id [{0}] already exists.")]
    AppExists(PathId),
    /// There is no such deployment.
    #[error("DeploymentPlan {0} does not exist")]
    DeploymentNotFound(DeploymentId),
    /// There is nothing to resume.
    #[error("Deployment {0} is not paused")]
    NotPaused(DeploymentId),
    /// Nothing of the app waits to be launched.
    #[error("Application {0} not found in tasks queue.")]
    NotQueued(PathId),
    /// The app changed since it was read: read it again, and try again.
    #[error("app {0} was changed by somebody else meanwhile")]
    Raced(PathId),
    /// Deployments are changing the same apps.
    #[error(
        "App is locked by one or more deployments. Override with the option '?force=true'. View \
         details at '/v2/deployments/<DEPLOYMENT_ID>'."
    )]
    Locked(Vec<DeploymentId>),
    /// Too many deployments are running.
    #[error(
        "Max number ({0}) of running deployments is achieved. Wait for existing deployments to \
         complete or cancel one."
    )]
    TooManyDeployments(usize),
    /// Its secrets are being claimed: try again once these claims have changed.
    #[error("The masters have not stored the claim on the secrets in time: see Marathon's log.")]
    Unclaimed(meros_service_core::AwaitedClaims),
    /// The root would not be valid.
    #[error("Object is not valid")]
    Invalid(Vec<Violation>),
}

/// A broken validation rule.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Violation {
    /// Where, as in `/dependencies`.
    pub path: String,
    /// What.
    pub message: String,
}

impl ChangeDone {
    pub(crate) fn of(version: Version, plan: Arc<Plan>) -> Self {
        Self {
            version,
            deployment: plan.id.clone(),
            plan,
            apps: Vec::new(),
            empty_starts: Vec::new(),
        }
    }
}

impl Violation {
    pub(crate) fn new(path: &str, message: impl Into<String>) -> Self {
        Self { path: path.into(), message: message.into() }
    }
}
