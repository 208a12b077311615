//! The outputs of the master's core: actions for the shell.
//!
//! Outputs share data with the core (`Arc`, `Bytes`), so the shell encodes them outside the core's
//! thread. What must be durable is in [`crate::registry`], what operators see in
//! [`crate::snapshot`].

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use meros_proto::extension;
use meros_proto::ids::{AgentId, ExecutorId, FrameworkId, MasterId, OfferId, OperationId, TaskId};
use meros_proto::phrase::{FRAMEWORK_NOT_FOUND, STREAM_ID};
use meros_proto::resources::{Conversion, Role};

use crate::explain::Explanation;
use crate::input::{LinkRef, ReplyTo, StreamRef};
use crate::maintenance::{InverseOffer, MaintenanceView};
use crate::model::{Offer, OperationStatus, Status, Uuid};
use crate::registry::PriorityClass;
use crate::snapshot::{AgentView, Snapshot};
use crate::watch::{Change, WatcherRef};

/// Actions for the shell, executed in this order. Executing one only queues it.
#[derive(Debug, Clone)]
pub enum Effect {
    Reply {
        to: ReplyTo,
        answer: Answer,
    },
    /// Sends an event to a scheduler.
    Event {
        stream: StreamRef,
        event: SchedulerEvent,
    },
    /// Closes a scheduler's stream after the events before it. No `StreamClosed` is needed in
    /// return.
    CloseStream {
        stream: StreamRef,
    },
    ToAgent {
        link: LinkRef,
        message: AgentMessage,
    },
    /// Closes an agent's link after the messages before it. No `AgentLinkClosed` is needed in
    /// return.
    CloseLink {
        link: LinkRef,
    },
    /// Answers [`Input::Watch`](crate::Input::Watch). Later changes build on this snapshot.
    Watching {
        watcher: WatcherRef,
        snapshot: Arc<Snapshot>,
    },
    /// Sends a change to all watchers.
    Changed(Change),
    /// Writes to the log.
    Notice(Notice),
    /// Stops the master, because continuing would do more harm.
    Abort {
        reason: String,
    },
}

#[derive(Debug, Clone)]
pub enum Answer {
    /// 202 with an empty body.
    Accepted,
    /// 200 with an empty body: an operator's call took effect.
    Done,
    /// An error.
    Refused(Refusal),
    View(Arc<Snapshot>),
    /// `None`: it isn't registered.
    Agent(Option<Arc<AgentView>>),
    Maintenance(Arc<MaintenanceView>),
    Explanation(Arc<Explanation>),
    /// By name.
    PriorityClasses(BTreeMap<String, PriorityClass>),
}

/// Why a call was refused. `Display` is the body of the response.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    /// A scheduler's call for an unknown or removed framework.
    #[error("{FRAMEWORK_NOT_FOUND}")]
    FrameworkNotFound,
    /// The caller's principal isn't the framework's.
    #[error(
        "Authenticated principal '{caller}' does not match principal '{framework}' set in \
         FrameworkInfo"
    )]
    PrincipalMismatch { caller: String, framework: String },
    /// The framework is disconnected.
    #[error("Framework is not subscribed")]
    NotSubscribed,
    /// The `Mesos-Stream-Id` header is missing.
    #[error("All non-subscribe calls should include the 'Mesos-Stream-Id' header")]
    StreamIdMissing,
    /// The call belongs to an older stream.
    #[error(
        "The {STREAM_ID} '{given}' included in this request didn't match the stream ID currently \
         associated with framework ID '{framework}'"
    )]
    StreamIdMismatch {
        /// The header's value.
        given: String,
        framework: FrameworkId,
    },
    /// The call isn't implemented.
    #[error("{0} is not implemented by this version")]
    NotImplemented(&'static str),
    /// The caller isn't authorized.
    #[error("{0}")]
    Forbidden(String),
    /// An operator names an unknown framework.
    #[error("No framework found with specified ID")]
    NoSuchFramework,
    /// An operator names an unknown agent.
    #[error("No agent found with specified ID")]
    NoSuchAgent,
    /// An operator needs resources that aren't available.
    #[error("{0}")]
    Conflict(String),
    /// An operator's request is invalid.
    #[error("{0}")]
    Invalid(String),
}

impl Refusal {
    pub fn status(&self) -> u16 {
        match self {
            Self::NotSubscribed | Self::Forbidden(_) => 403,
            Self::NoSuchAgent => 404,
            Self::Conflict(_) => 409,
            Self::NotImplemented(_) => 501,
            Self::FrameworkNotFound
            | Self::PrincipalMismatch { .. }
            | Self::StreamIdMissing
            | Self::StreamIdMismatch { .. }
            | Self::NoSuchFramework
            | Self::Invalid(_) => 400,
        }
    }
}

/// Events for schedulers.
#[derive(Debug, Clone)]
pub enum SchedulerEvent {
    /// The subscription succeeded. The shell adds `master_info`.
    Subscribed {
        /// New, or confirmed.
        framework: FrameworkId,
        heartbeat_interval: Duration,
    },
    Heartbeat,
    /// A heartbeat within a long reconciliation, which goes on after `Input::PartSent`.
    EndOfPart,
    Offers(Vec<Arc<Offer>>),
    /// The offer can't be used any more.
    Rescind(OfferId),
    /// Requests to return resources, because of maintenance or for reclaiming.
    InverseOffers(Vec<Arc<InverseOffer>>),
    /// The inverse offer needs no answer any more.
    RescindInverseOffer(OfferId),
    /// A task's status. Must be acknowledged if and only if it has a uuid.
    Update(Status),
    /// The status of an operation with an id. Must be acknowledged if and only if it has a uuid.
    Operation {
        status: Arc<OperationStatus>,
        /// The framework has RESERVATION_REFINEMENT, so it reads `reservations` instead of the
        /// older format.
        refined: bool,
    },
    /// Data from an executor.
    Message {
        agent: AgentId,
        executor: ExecutorId,
        data: Bytes,
    },
    /// An event of Meros's extension. Only for frameworks that have opted in.
    Extension(extension::event::Message),
    /// An agent was removed, or an executor exited.
    Failure {
        agent: AgentId,
        /// `None`: the whole agent was removed.
        executor: Option<ExecutorId>,
        /// As returned by waitpid.
        wait_status: Option<i32>,
    },
    /// The subscription ended or was refused. `CloseStream` follows.
    Error {
        message: String,
    },
}

/// Messages to agents: the parsed form of `meros.agent.v1.FromMaster`.
#[derive(Debug, Clone)]
pub enum AgentMessage {
    /// A framework wants images and URIs fetched ahead of a launch. The agent may get credentials for that
    /// from the secrets of the role.
    Fetch(Box<meros_proto::link::Fetch>, Option<Role>),
    /// The registration succeeded.
    Registered {
        /// New, or confirmed.
        agent: AgentId,
        /// Ours. It changes with every leading master.
        master: MasterId,
        ping_interval: Duration,
        /// After this many silent intervals, master and agent consider each other disconnected.
        ping_timeouts: u32,
        /// Frameworks that were removed while the agent was disconnected. The agent must kill their
        /// tasks.
        removed_frameworks: Vec<FrameworkId>,
    },
    /// The registration was refused. `CloseLink` follows.
    Refused {
        reason: String,
        /// The agent must not try again.
        fatal: bool,
    },
    /// The agent's id is no longer valid. The agent must kill its tasks and exit. `CloseLink`
    /// follows.
    Shutdown { reason: String },
    /// The agent must kill all tasks, because an operator drains it.
    Drain {
        /// Maximum grace period for a task; `None`: only the task's kill policy applies.
        max_grace: Option<Duration>,
        /// The agent won't come back, so its tasks end as TASK_GONE_BY_OPERATOR.
        mark_gone: bool,
    },
    /// The same for one framework's tasks, while those of others move.
    DrainFramework { framework: FrameworkId, max_grace: Option<Duration>, mark_gone: bool },
    /// Starts a command task.
    RunTask {
        framework: FrameworkId,
        /// The encoded FrameworkInfo with its id.
        framework_info: Bytes,
        /// The encoded TaskInfo as the scheduler wrote it.
        task: Bytes,
        /// The shell sets it as `allocation_info` of the task's resources.
        role: Role,
    },
    /// Starts tasks in an executor, which is started first if needed.
    RunInExecutor {
        framework: FrameworkId,
        /// The encoded FrameworkInfo with its id.
        framework_info: Bytes,
        /// The encoded TaskInfos, each with the same `executor`.
        tasks: Vec<Bytes>,
        /// The shell sets it as `allocation_info` of all resources.
        role: Role,
        /// The tasks are a group: all start, or none.
        is_group: bool,
        /// The master believes that the executor is already running.
        executor_lives: bool,
    },
    /// Ends an executor and its tasks.
    ShutdownExecutor { framework: FrameworkId, executor: ExecutorId },
    KillTask {
        framework: FrameworkId,
        task: TaskId,
        /// Overrides the grace period of the task's kill policy.
        grace: Option<Duration>,
    },
    /// Kills a task whose revocable resources are reclaimed for others.
    PreemptTask { framework: FrameworkId, task: TaskId },
    /// A scheduler acknowledged a status update.
    AcknowledgeUpdate { framework: FrameworkId, task: TaskId, uuid: Uuid },
    /// Converts resources of the agent, as RESERVE or CREATE do.
    ApplyOperation {
        /// The framework and operation id, if the framework wants status updates.
        feedback: Option<(FrameworkId, OperationId)>,
        /// Without allocation roles.
        conversion: Box<Conversion>,
        /// The encoded `v1::offer::Operation`, which the agent stores for operations with an id.
        raw: Bytes,
    },
    /// A scheduler acknowledged the final status of an operation.
    AcknowledgeOperation { framework: FrameworkId, operation: OperationId, uuid: Uuid },
    Ping {
        /// The agent repeats it in its answer.
        sequence: u64,
    },
    /// The agent must end all tasks and executors of the framework.
    ShutdownFramework { framework: FrameworkId },
    /// Data for an executor.
    ExecutorMessage { framework: FrameworkId, executor: ExecutorId, data: Bytes },
    /// A framework's FrameworkInfo changed.
    UpdateFramework {
        framework: FrameworkId,
        /// The encoded FrameworkInfo with its id.
        framework_info: Bytes,
    },
}

/// The log level of a [`Notice`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Level {
    Info,
    Warn,
}

/// A log entry. `Display` is one line and contains all ids.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Notice {
    FrameworkSubscribed {
        framework: FrameworkId,
        name: Arc<str>,
        /// The framework was known before.
        again: bool,
    },
    SubscribeRefused {
        /// The id in the SUBSCRIBE.
        framework: Option<FrameworkId>,
        /// The message of the ERROR event.
        message: String,
    },
    FrameworkDisconnected {
        framework: FrameworkId,
        /// The framework is removed unless it reconnects within this time.
        failover_timeout: Duration,
    },
    FrameworkRemoved {
        framework: FrameworkId,
        /// Such as a teardown or the failover timeout.
        reason: &'static str,
    },
    AgentRegistered {
        agent: AgentId,
        hostname: Arc<str>,
        /// The agent was known before.
        again: bool,
    },
    AgentRefused {
        hostname: Arc<str>,
        reason: String,
    },
    AgentDisconnected {
        agent: AgentId,
    },
    AgentHostDead {
        agent: AgentId,
    },
    /// The agent missed too many pings.
    AgentUnreachable {
        agent: AgentId,
    },
    /// An operator drains the agent.
    AgentDraining {
        agent: AgentId,
    },
    /// The agent is drained: it has no tasks any more.
    AgentDrained {
        agent: AgentId,
    },
    /// An operator marked the agent gone.
    AgentGone {
        agent: AgentId,
    },
    /// The agent unregistered.
    AgentUnregistered {
        agent: AgentId,
        reason: String,
    },
    /// A scheduler's call was accepted, but has no effect.
    CallDropped {
        framework: FrameworkId,
        call: &'static str,
        reason: String,
    },
    /// A message from an agent has no effect.
    AgentMessageDropped {
        /// `None`: the link isn't registered.
        agent: Option<AgentId>,
        message: &'static str,
        reason: String,
    },
    /// The registry rejected a decision, so it and the master's state disagree.
    OperationRejected {
        reason: String,
    },
    /// A status update has no effect. The agent repeats it until it is acknowledged.
    UpdateDropped {
        framework: FrameworkId,
        task: TaskId,
        reason: &'static str,
    },
}

impl Notice {
    pub fn level(&self) -> Level {
        match self {
            Self::FrameworkSubscribed { .. }
            | Self::FrameworkDisconnected { .. }
            | Self::FrameworkRemoved { .. }
            | Self::AgentRegistered { .. }
            | Self::AgentDisconnected { .. }
            | Self::AgentDraining { .. }
            | Self::AgentDrained { .. }
            | Self::AgentGone { .. }
            | Self::AgentUnregistered { .. }
            | Self::CallDropped { .. }
            | Self::UpdateDropped { .. } => Level::Info,
            Self::SubscribeRefused { .. }
            | Self::AgentRefused { .. }
            | Self::AgentHostDead { .. }
            | Self::AgentUnreachable { .. }
            | Self::OperationRejected { .. }
            | Self::AgentMessageDropped { .. } => Level::Warn,
        }
    }
}

impl fmt::Display for Notice {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::FrameworkSubscribed { framework, name, again } => {
                let again = if *again { " again" } else { "" };
                write!(f, "framework {framework} ({name}) subscribed{again}")
            }
            Self::SubscribeRefused { framework: Some(framework), message } => {
                write!(f, "refused the subscription of framework {framework}: {message}")
            }
            Self::SubscribeRefused { framework: None, message } => {
                write!(f, "refused the subscription of a new framework: {message}")
            }
            Self::FrameworkDisconnected { framework, failover_timeout } => {
                write!(
                    f,
                    "framework {framework} disconnected; its failover timeout is {failover_timeout:?}"
                )
            }
            Self::FrameworkRemoved { framework, reason } => {
                write!(f, "removed framework {framework}: {reason}")
            }
            Self::AgentRegistered { agent, hostname, again } => {
                let again = if *again { " again" } else { "" };
                write!(f, "agent {agent} on {hostname} registered{again}")
            }
            Self::AgentRefused { hostname, reason } => {
                write!(f, "refused the agent on {hostname}: {reason}")
            }
            Self::AgentDisconnected { agent } => write!(f, "agent {agent} disconnected"),
            Self::AgentHostDead { agent } => {
                write!(f, "the host of agent {agent} is presumed dead")
            }
            Self::AgentUnreachable { agent } => write!(f, "agent {agent} is unreachable"),
            Self::AgentDraining { agent } => write!(f, "draining agent {agent}"),
            Self::AgentDrained { agent } => write!(f, "agent {agent} is drained"),
            Self::AgentGone { agent } => write!(f, "agent {agent} was marked gone"),
            Self::AgentUnregistered { agent, reason } => {
                write!(f, "agent {agent} unregistered: {reason}")
            }
            Self::CallDropped { framework, call, reason } => {
                write!(f, "dropped {call} of framework {framework}: {reason}")
            }
            Self::AgentMessageDropped { agent: Some(agent), message, reason } => {
                write!(f, "dropped {message} of agent {agent}: {reason}")
            }
            Self::AgentMessageDropped { agent: None, message, reason } => {
                write!(f, "dropped {message} of an unregistered agent: {reason}")
            }
            Self::OperationRejected { reason } => {
                write!(f, "the registry refused an operation: {reason}")
            }
            Self::UpdateDropped { framework, task, reason } => {
                write!(f, "dropped an update of task {task} of framework {framework}: {reason}")
            }
        }
    }
}
