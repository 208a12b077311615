//! Data types shared by inputs, state and outputs: frameworks, agents, offers, tasks and their
//! statuses.
//!
//! Only what the master needs for its decisions is parsed. The rest stays in `raw`, the encoded
//! message, which the core never decodes.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use meros_proto::attributes::Attributes;
use meros_proto::ids::{AgentId, ExecutorId, FrameworkId, OfferId, OperationId, TaskId};
use meros_proto::resources::{Quantities, Resources, Role};
use meros_proto::time::Timestamp;
use meros_proto::v1::task_status::{Reason, Source};
use meros_proto::v1::{OperationState, TaskState};

use crate::constraints::OfferConstraints;
use crate::registry::Unavailability;
use crate::tasks::PackedInfo;

/// Identifies a status update.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Uuid(pub [u8; 16]);

impl Uuid {
    /// Returns `None` unless there are exactly 16 bytes.
    pub fn from_bytes(bytes: &[u8]) -> Option<Self> {
        bytes.try_into().ok().map(Self)
    }
}

/// A framework's capabilities (`FrameworkInfo.Capability.Type`).
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Capabilities {
    /// The framework may be offered revocable resources.
    pub revocable_resources: bool,
    pub task_killing_state: bool,
    /// The framework may be offered agents with GPUs.
    pub gpu_resources: bool,
    /// The framework may be offered shared volumes.
    pub shared_resources: bool,
    /// The framework knows more states than TASK_LOST.
    pub partition_aware: bool,
    /// The framework sets `roles` instead of `role`.
    pub multi_role: bool,
    /// The framework reads `reservations` instead of the older format.
    pub reservation_refinement: bool,
    /// The framework may be offered agents outside the master's region.
    pub region_aware: bool,
    /// The framework has opted in to Meros's extension, with a label like the next two.
    pub extension: bool,
    /// The framework wants the list of agents and its changes.
    pub agent_feed: bool,
    /// The framework ends tasks itself when it is asked to.
    pub evictions: bool,
}

/// The parsed parts of a FrameworkInfo. Created by [`FrameworkSpec::from_proto`].
#[derive(Debug, Clone, PartialEq)]
pub struct FrameworkSpec {
    pub name: Arc<str>,
    /// The user that runs its tasks.
    pub user: Arc<str>,
    /// Sorted, without duplicates. `*` if the framework named no role and lacks MULTI_ROLE.
    pub roles: Vec<Role>,
    /// Those of `roles` for which the framework wants no offers.
    pub suppressed: BTreeSet<Role>,
    pub capabilities: Capabilities,
    /// How long the framework may be disconnected before it is removed.
    pub failover_timeout: Duration,
    /// Whether its tasks survive a restart of the agent.
    pub checkpoint: bool,
    /// The principal that calls for this framework must have.
    pub principal: Option<String>,
    /// Minimum offer sizes by role: an offer must contain one of these sets.
    pub min_allocatable: BTreeMap<Role, Vec<Quantities>>,
    pub constraints: OfferConstraints,
    /// The encoded FrameworkInfo. Once the master has stored it, it contains the framework's id.
    pub raw: Bytes,
}

/// A region and a zone in it (`DomainInfo.FaultDomain`).
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FaultDomain {
    pub region: Arc<str>,
    pub zone: Arc<str>,
}

/// The parsed parts of an AgentInfo. Created by [`AgentSpec::from_proto`].
#[derive(Debug, Clone, PartialEq)]
pub struct AgentSpec {
    pub hostname: Arc<str>,
    /// The port of the agent's HTTP API.
    pub port: u16,
    /// `slave(1)@ip:port`, for older tools.
    pub pid: Arc<str>,
    /// The Mesos version that the agent reports.
    pub version: Arc<str>,
    /// The release of Meros that it has named in its Hello.
    pub release: Option<Arc<str>>,
    /// Names of `AgentInfo.Capability.Type`.
    pub capabilities: Vec<String>,
    /// All resources, including reservations and volumes made by operations.
    pub resources: Resources,
    pub attributes: Attributes,
    pub domain: Option<FaultDomain>,
    /// The encoded AgentInfo as received, except for its id and the labels of operators.
    pub raw: Bytes,
    /// The same without the labels, once there were any.
    pub unlabelled: Option<Bytes>,
    /// The agent starts no tasks until its disk has free space again, so it isn't offered.
    pub disk_full: bool,
    /// Its Docker daemon doesn't answer. It is offered, since other tasks can run there.
    pub docker_down: bool,
    /// What that daemon has, as further entries of `runtimes`.
    pub docker_inventory: Vec<String>,
    /// The agent answers requests to fetch ahead of a launch.
    pub fetches_ahead: bool,
    /// What the agent says of its container runtimes, for the feed of agents.
    pub runtimes: Vec<String>,
    /// The holder of the certificate that the agent registered with.
    pub holder: Option<String>,
    /// The agent's `--tls`, if its API has TLS.
    pub tls: Option<&'static str>,
}

/// A task in a LAUNCH operation. Created by [`LaunchTask::from_proto`].
#[derive(Debug, Clone)]
pub struct LaunchTask {
    /// As the framework wrote it: a TASK_ERROR must contain it even if it isn't a valid id.
    pub id: Arc<str>,
    /// The task, or why it is invalid regardless of the offers.
    pub spec: Result<Box<TaskSpec>, String>,
}

/// The parsed parts of a valid TaskInfo.
#[derive(Debug, Clone)]
pub struct TaskSpec {
    pub id: TaskId,
    pub name: Arc<str>,
    /// Must be the agent of the offers.
    pub agent: AgentId,
    /// Required resources, possibly without the allocation role.
    pub resources: Resources,
    /// The custom or default executor; `None`: a command task.
    pub executor: Option<Arc<ExecutorSpec>>,
    /// The task sets `limits`, which the agent must be able to enforce.
    pub has_limits: bool,
    pub raw: Bytes,
}

/// The parsed parts of an ExecutorInfo. Created by [`ExecutorSpec::from_proto`].
#[derive(Debug, Clone, PartialEq)]
pub struct ExecutorSpec {
    /// Unique per framework and agent.
    pub id: ExecutorId,
    /// The framework id, if it is set.
    pub framework: Option<FrameworkId>,
    /// The executor's own resources, possibly without the allocation role.
    pub resources: Resources,
    /// The encoded ExecutorInfo without framework id and resources.
    pub rest: Bytes,
}

impl LaunchTask {
    /// Whether the task is valid and has an executor.
    pub(crate) fn has_executor(&self) -> bool {
        self.spec.as_ref().is_ok_and(|spec| spec.executor.is_some())
    }
}

/// A status update from an agent.
#[derive(Debug, Clone, PartialEq)]
pub struct StatusReport {
    pub task: TaskId,
    pub state: TaskState,
    pub timestamp: Timestamp,
    /// Acknowledgements refer to it; `None`: no acknowledgement is expected.
    pub uuid: Option<Uuid>,
    /// The encoded TaskStatus as received, to be forwarded.
    pub raw: Bytes,
    /// The part that the master stores: without `data`, ids, state, time and uuid.
    pub kept: Bytes,
}

/// A task's status as schedulers and operators see it.
#[derive(Debug, Clone)]
pub enum Status {
    /// A status update from an agent.
    Forwarded {
        state: TaskState,
        timestamp: Timestamp,
        /// The encoded TaskStatus. In a task's history only the stored part, see
        /// [`StatusReport::kept`].
        raw: Bytes,
    },
    /// A status that the master generated. It has no uuid and is sent once.
    Generated(Arc<GeneratedStatus>),
}

impl Status {
    pub fn state(&self) -> TaskState {
        match self {
            Self::Forwarded { state, .. } => *state,
            Self::Generated(status) => status.state,
        }
    }

    pub fn timestamp(&self) -> Timestamp {
        match self {
            Self::Forwarded { timestamp, .. } => *timestamp,
            Self::Generated(status) => status.timestamp,
        }
    }
}

/// A status that the master generated.
#[derive(Debug, Clone, PartialEq)]
pub struct GeneratedStatus {
    /// The task's id as the framework wrote it.
    pub task: Arc<str>,
    /// The task's agent, as far as it is known.
    pub agent: Option<AgentId>,
    /// `None` for command tasks.
    pub executor: Option<ExecutorId>,
    pub state: TaskState,
    /// Always the master, except in a status reported on behalf of a re-registered agent.
    pub source: Source,
    pub reason: Option<Reason>,
    pub message: String,
    pub timestamp: Timestamp,
    /// Since when the agent has been unreachable.
    pub unreachable_time: Option<Timestamp>,
    /// An encoded TaskStatus of the same task, from which the shell copies `healthy`,
    /// `check_status`, `labels` and `container_status`.
    pub details: Option<Bytes>,
}

/// The status of an operation with an id.
#[derive(Debug, Clone, PartialEq)]
pub struct OperationStatus {
    pub operation: OperationId,
    pub state: OperationState,
    /// May be empty.
    pub message: String,
    /// The resulting resources of a finished operation.
    pub converted: Resources,
    /// The operation's agent, as far as it is known.
    pub agent: Option<AgentId>,
    /// Acknowledgements refer to it; `None`: no acknowledgement is expected.
    pub uuid: Option<Uuid>,
}

/// An offer of one agent's resources to one framework under one role.
#[derive(Debug, Clone, PartialEq)]
pub struct Offer {
    /// Unique: the master never reuses it.
    pub id: OfferId,
    pub framework: FrameworkId,
    pub agent: AgentId,
    pub agent_spec: Arc<AgentSpec>,
    /// The role to which `resources` are allocated.
    pub role: Role,
    pub resources: Resources,
    /// The framework has RESERVATION_REFINEMENT, so it reads `reservations` instead of the older
    /// format.
    pub refined: bool,
    /// Whether the framework has MULTI_ROLE. Others don't expect the role in an offer.
    pub multi_role: bool,
    /// Planned maintenance of the agent's machine.
    pub unavailability: Option<Unavailability>,
    /// The framework's executors on the agent.
    pub executors: Vec<ExecutorId>,
    /// The id of the demand for which these resources were held.
    pub held_for: Option<Arc<str>>,
    /// When the offer was made.
    pub made: Timestamp,
}

#[derive(Debug, Clone)]
pub struct Task {
    /// Unique among the framework's live tasks.
    pub id: TaskId,
    pub name: Arc<str>,
    pub framework: FrameworkId,
    pub agent: AgentId,
    /// `None` for command tasks.
    pub executor: Option<ExecutorId>,
    /// The role to which `resources` are allocated.
    pub role: Role,
    /// Used until the first terminal state.
    pub resources: Resources,
    /// The latest state that the master knows. It may be newer than `statuses`.
    pub state: TaskState,
    /// The history, oldest first, without `data`. Of consecutive statuses with the same state, only
    /// the last one.
    pub statuses: Vec<Status>,
    /// The time of its first status, if its agent has reported the task: `statuses` may begin later.
    pub started: Option<Timestamp>,
    pub info: PackedInfo,
}

impl fmt::Display for Uuid {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.iter().try_for_each(|byte| write!(f, "{byte:02x}"))
    }
}
