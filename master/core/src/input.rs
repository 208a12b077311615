//! The inputs of the master's core: everything that can change its state.
//!
//! Inputs are parsed: the shell decodes messages on its own threads, and the core gets ids,
//! [`Resources`] and, for what it only forwards, encoded bytes. The shell parses infos and tasks,
//! and does all checks that need no state, with [`crate::validate`] ([`FrameworkSpec::from_proto`],
//! [`LaunchTask::from_proto`], [`AgentSpec::from_proto`]).
//!
//! Inputs of one connection must arrive in the order in which the peer sent them.
//!
//! [`FrameworkSpec::from_proto`]: crate::FrameworkSpec::from_proto
//! [`LaunchTask::from_proto`]: crate::LaunchTask::from_proto
//! [`AgentSpec::from_proto`]: crate::AgentSpec::from_proto

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use meros_proto::caller::Caller;
use meros_proto::ids::{AgentId, ExecutorId, FrameworkId, OfferId, OperationId, StreamId, TaskId};
use meros_proto::resources::{Resources, Role};
use meros_proto::subscription::Attempt;
use meros_proto::time::Timestamp;
use meros_proto::v1::TaskState;

use crate::agents::DrainOrder;
use crate::extension::ExtensionCall;
use crate::model::{
    AgentSpec, ExecutorSpec, FrameworkSpec, LaunchTask, OperationStatus, StatusReport, Uuid,
};
use crate::namespaces::NamespaceChanges;
use crate::output::Refusal;
use crate::quota::QuotaOrder;
use crate::registry::ops::PriorityClassSet;
use crate::registry::{MachineId, Window};
use crate::trust::TrustOrder;
use crate::watch::WatcherRef;

/// The event stream of a scheduler. Numbered by the shell; numbers aren't reused within a process.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct StreamRef(pub u64);

/// The connection of an agent. Numbered by the shell; numbers aren't reused within a process.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct LinkRef(pub u64);

/// Identifies a call that waits for its answer. Numbered by the shell; each gets exactly one
/// answer.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ReplyTo(pub u64);

/// Events that change the master's state.
#[derive(Debug, Clone)]
pub enum Input {
    /// A scheduler's SUBSCRIBE. It gets no `Reply`: the stream itself carries SUBSCRIBED or ERROR.
    Subscribe(Box<Subscribe>),
    /// Any other scheduler call. Gets a `Reply` at once.
    Call(Box<Call>),
    /// A scheduler disconnected, or the shell closed its stream because it read too slowly.
    StreamClosed { stream: StreamRef },
    /// A stream has sent its `EndOfPart`.
    PartSent { stream: StreamRef },

    /// The first message of an agent on a new link.
    AgentRegister(Box<AgentRegister>),
    /// A status update of a task.
    AgentUpdate {
        link: LinkRef,
        framework: FrameworkId,
        /// The oldest status that isn't acknowledged yet.
        status: Box<StatusReport>,
        /// The latest state that the agent knows: a terminal one frees the task's resources.
        latest_state: TaskState,
    },
    /// The agent's oversubscribed resources changed, or the state of its disk or its Docker daemon.
    AgentOversubscription {
        link: LinkRef,
        /// All oversubscribed resources, in use or not. Non-revocable ones are ignored.
        revocable: Resources,
        /// The agent starts no tasks until there is free space.
        disk_full: bool,
        /// Its Docker daemon doesn't answer.
        docker_down: bool,
        /// What that daemon has.
        docker_inventory: Vec<String>,
    },
    /// An agent's answer to a ping.
    AgentPong {
        link: LinkRef,
        /// The `sequence` of the ping.
        sequence: u64,
    },
    /// The heartbeats of the agent's host have stopped.
    AgentSuspected { agent: AgentId },
    /// They have stopped for long, and the host answers no probe.
    AgentHostDead { agent: AgentId },
    /// Only the way between this master and the agent's host is broken: other masters hear it.
    AgentCutOff { agent: AgentId },
    /// The agent shuts down and won't come back.
    AgentUnregister { link: LinkRef, reason: String },
    /// Data from an executor to its scheduler. Best effort, as in Mesos.
    AgentExecutorMessage {
        link: LinkRef,
        framework: FrameworkId,
        executor: ExecutorId,
        data: Bytes,
    },
    /// An agent's answer to a framework's request to fetch ahead.
    AgentFetched { link: LinkRef, framework: FrameworkId, fetched: Box<meros_proto::link::Fetched> },
    /// A custom or default executor exited.
    AgentExecutorExited {
        link: LinkRef,
        framework: FrameworkId,
        executor: ExecutorId,
        /// As returned by waitpid.
        wait_status: i32,
    },
    /// The outcome of an operation.
    AgentOperationUpdate { link: LinkRef, framework: FrameworkId, status: Box<OperationStatus> },
    /// An agent disconnected, or the shell closed its link.
    AgentLinkClosed { link: LinkRef },

    /// TEARDOWN by an operator.
    OperatorTeardown { caller: Caller, reply: ReplyTo, framework: FrameworkId },
    /// An operator reserves or unreserves resources, or creates, resizes or destroys volumes, without
    /// an offer.
    OperatorChange {
        caller: Caller,
        reply: ReplyTo,
        agent: AgentId,
        /// RESERVE, UNRESERVE, CREATE, DESTROY, GROW_VOLUME or SHRINK_VOLUME, without an id.
        operation: Operation,
    },
    /// An operator drains, deactivates or reactivates an agent, or marks it gone.
    OrderAgent { caller: Caller, reply: ReplyTo, agent: AgentId, order: AgentOrder },
    /// An operator changes the maintenance schedule, or starts or stops maintenance.
    Maintain { caller: Caller, reply: ReplyTo, order: MaintenanceOrder },
    /// Requests planned and active maintenance.
    ViewMaintenance { reply: ReplyTo },
    /// Restricts offers to agents on these hosts; `None`: no restriction.
    Whitelist { hosts: Option<BTreeSet<String>> },
    /// Requests an explanation of the offers that a framework gets or doesn't get.
    /// With `has_roles`, every agent is judged for each of its roles.
    Explain { reply: ReplyTo, framework: FrameworkId, has_roles: bool },
    /// Sets weights of roles; others keep theirs.
    UpdateWeights {
        caller: Caller,
        reply: ReplyTo,
        /// Each must be finite and above zero.
        weights: BTreeMap<Role, f64>,
    },
    /// Sets or removes a priority class.
    SetPriorityClass { caller: Caller, reply: ReplyTo, change: PriorityClassSet },
    /// Requests the priority classes.
    ViewPriorityClasses { reply: ReplyTo },
    /// Sets or removes quotas.
    OrderQuota { caller: Caller, reply: ReplyTo, order: QuotaOrder },
    /// Namespaces have changed. A new core knows none.
    Namespaces(NamespaceChanges),
    /// Creates or changes the certificate authority and the join secrets of the masters.
    OrderTrust { reply: ReplyTo, order: TrustOrder },
    /// A master joined, left or was upgraded: all masters support the registry's operations up to
    /// this version.
    MastersSupport { version: u32 },
    /// Raises the cluster's version to this release's.
    FinalizeUpgrade { reply: ReplyTo },
    /// Requests one registered agent.
    ViewAgent { reply: ReplyTo, agent: AgentId },
    /// Requests a snapshot of the master's state.
    View { reply: ReplyTo },
    /// The same without the tasks of registered frameworks, which are most of the work.
    ViewWithoutTasks { reply: ReplyTo },
    /// Requests a snapshot and all later changes. The answer is
    /// [`Effect::Watching`](crate::Effect::Watching).
    Watch { watcher: WatcherRef },
    /// Ends a [`Input::Watch`].
    Unwatch { watcher: WatcherRef },
}

/// Operator calls for an agent.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum AgentOrder {
    /// Sets labels, and removes those without a value.
    Label(std::collections::BTreeMap<String, Option<String>>),
    /// DEACTIVATE_AGENT: the agent isn't offered any more; its tasks keep running.
    Deactivate,
    /// REACTIVATE_AGENT: the agent is offered again.
    Reactivate,
    /// DRAIN_AGENT: the agent's tasks are moved or killed, and it isn't offered any more.
    Drain(DrainOrder),
    /// Ends a drain that hasn't finished: the agent is offered again.
    CancelDrain,
    /// MARK_AGENT_GONE: the agent will never come back.
    MarkGone,
}

/// Operator calls for the maintenance of machines.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum MaintenanceOrder {
    /// UPDATE_MAINTENANCE_SCHEDULE: replaces the schedule.
    Schedule(Vec<Window>),
    /// START_MAINTENANCE: these machines go down.
    Start(BTreeSet<MachineId>),
    /// STOP_MAINTENANCE: these machines are up again.
    Stop(BTreeSet<MachineId>),
}

/// A scheduler's SUBSCRIBE. The shell has checked the call itself.
#[derive(Debug, Clone)]
pub struct Subscribe {
    pub caller: Caller,
    /// Whether the caller may give its principal to a framework that has none, as when a cluster gets authentication.
    pub may_claim: bool,
    /// The event stream that the call opened.
    pub stream: StreamRef,
    /// The value of the `Mesos-Stream-Id` header, which later calls must repeat.
    pub stream_id: StreamId,
    /// Orders the attempts of one scheduler, if it sends this.
    pub attempt: Option<Attempt>,
    /// The id from an earlier subscription.
    pub framework_id: Option<FrameworkId>,
    /// The parsed FrameworkInfo, or its error for the ERROR event.
    pub framework: Result<FrameworkSpec, String>,
}

/// Another call of a scheduler. The shell has checked the call itself.
#[derive(Debug, Clone)]
pub struct Call {
    pub caller: Caller,
    /// Where the answer goes; `None`: the shell has answered already.
    pub reply: Option<ReplyTo>,
    pub framework: FrameworkId,
    /// The `Mesos-Stream-Id` header as received.
    pub stream_id: Option<String>,
    pub call: SchedulerCall,
}

/// Scheduler calls other than SUBSCRIBE.
#[derive(Debug, Clone)]
pub enum SchedulerCall {
    /// ACCEPT: applies operations to offers, see `offers/accept`.
    Accept {
        /// Offers of the same agent and role.
        offers: Vec<OfferId>,
        /// Applied in this order.
        operations: Vec<Operation>,
        /// For the resources that remain.
        filters: Filters,
    },
    /// DECLINE: returns offers.
    Decline {
        /// Unknown offers are ignored.
        offers: Vec<OfferId>,
        /// How long not to offer the same resources again.
        filters: Filters,
    },
    /// ACCEPT_INVERSE_OFFERS and DECLINE_INVERSE_OFFERS: whether the framework will return the
    /// resources in time.
    AnswerInverseOffers {
        accepted: bool,
        /// Unknown inverse offers are ignored.
        offers: Vec<OfferId>,
        /// How long not to repeat the inverse offer.
        filters: Filters,
    },
    /// REVIVE: the framework wants offers again, and its filters are removed.
    Revive {
        /// Empty: all roles.
        roles: Vec<String>,
    },
    /// SUPPRESS: the framework wants no offers.
    Suppress {
        /// Empty: all roles.
        roles: Vec<String>,
    },
    /// KILL: kills a task.
    Kill {
        task: TaskId,
        /// The task's agent, if the scheduler sends it.
        agent: Option<AgentId>,
        /// Overrides the grace period of the task's kill policy.
        grace: Option<Duration>,
    },
    /// ACKNOWLEDGE: the scheduler has processed a status update.
    Acknowledge { agent: AgentId, task: TaskId, uuid: Uuid },
    /// RECONCILE: requests the states of these tasks, or of all if empty.
    Reconcile {
        /// Each with its agent, if the scheduler sends it.
        tasks: Vec<(TaskId, Option<AgentId>)>,
    },
    /// ACKNOWLEDGE_OPERATION_STATUS: the scheduler has processed an operation's status.
    AcknowledgeOperation { agent: AgentId, operation: OperationId, uuid: Uuid },
    /// RECONCILE_OPERATIONS: requests the states of these operations, or of all if empty.
    ReconcileOperations {
        /// Each with its agent, if the scheduler sends it.
        operations: Vec<(OperationId, Option<AgentId>)>,
    },
    /// TEARDOWN: removes the framework.
    Teardown,
    /// SHUTDOWN: ends an executor.
    Shutdown { executor: ExecutorId, agent: AgentId },
    /// MESSAGE: data for an executor. Best effort, as in Mesos.
    Message { agent: AgentId, executor: ExecutorId, data: Bytes },
    /// UPDATE_FRAMEWORK: changes the FrameworkInfo. Answered with 200 once it took effect.
    UpdateFramework {
        /// The complete parsed info as in a SUBSCRIBE, or why it was refused.
        framework: Result<Box<FrameworkSpec>, Refusal>,
    },
    /// REQUEST: accepted and ignored, as Mesos's built-in allocator does.
    Request,
    /// A REQUEST that carries a call of Meros's extension.
    Extension(Box<ExtensionCall>),
    /// A call of Mesos that Meros doesn't implement. Answered with 501 if the other checks pass.
    Unsupported {
        /// The call's name in the API, such as `ACCEPT_INVERSE_OFFERS`.
        name: &'static str,
    },
}

impl SchedulerCall {
    /// The call's name in the API.
    pub fn name(&self) -> &'static str {
        match self {
            Self::Accept { .. } => "ACCEPT",
            Self::Decline { .. } => "DECLINE",
            Self::AnswerInverseOffers { accepted: true, .. } => "ACCEPT_INVERSE_OFFERS",
            Self::AnswerInverseOffers { accepted: false, .. } => "DECLINE_INVERSE_OFFERS",
            Self::Revive { .. } => "REVIVE",
            Self::Suppress { .. } => "SUPPRESS",
            Self::Kill { .. } => "KILL",
            Self::Acknowledge { .. } => "ACKNOWLEDGE",
            Self::Reconcile { .. } => "RECONCILE",
            Self::AcknowledgeOperation { .. } => "ACKNOWLEDGE_OPERATION_STATUS",
            Self::ReconcileOperations { .. } => "RECONCILE_OPERATIONS",
            Self::Teardown => "TEARDOWN",
            Self::Shutdown { .. } => "SHUTDOWN",
            Self::Message { .. } => "MESSAGE",
            Self::UpdateFramework { .. } => "UPDATE_FRAMEWORK",
            Self::Request | Self::Extension(_) => "REQUEST",
            Self::Unsupported { name } => name,
        }
    }
}

/// An operation of an ACCEPT.
#[derive(Debug, Clone)]
pub enum Operation {
    /// LAUNCH: starts tasks, each independently of the others.
    Launch {
        /// `operation.id`. It isn't allowed for LAUNCH: the tasks then fail.
        id: Option<String>,
        /// Started in this order.
        tasks: Vec<LaunchTask>,
    },
    /// LAUNCH_GROUP: starts the tasks of a pod, all or none.
    LaunchGroup {
        /// `operation.id`. It isn't allowed for LAUNCH_GROUP.
        id: Option<String>,
        tasks: Vec<LaunchTask>,
    },
    /// RESERVE: adds a reservation. Names the resulting resources.
    Reserve(ResourceChange),
    /// UNRESERVE: removes the last reservation.
    Unreserve(ResourceChange),
    /// CREATE: creates persistent volumes on reserved disk. Names the resulting resources.
    Create(ResourceChange),
    /// DESTROY: deletes persistent volumes with their data.
    Destroy(ResourceChange),
    /// GROW_VOLUME: enlarges a persistent volume. `source` is the volume and the additional disk.
    Grow(ResourceChange),
    /// SHRINK_VOLUME: makes a persistent volume smaller. `source` is the volume; the result
    /// includes the freed disk.
    Shrink(ResourceChange),
    /// An operation that Meros doesn't implement: OPERATION_ERROR if it has an id, otherwise
    /// ignored.
    Unsupported {
        /// The operation's name in the API, such as `CREATE_DISK`.
        name: &'static str,
        /// `operation.id`: the framework wants status updates.
        id: Option<OperationId>,
    },
}

/// An operation that converts resources.
#[derive(Debug, Clone)]
pub struct ResourceChange {
    /// `operation.id`: the framework wants status updates.
    pub id: Option<OperationId>,
    /// The resources that the operation names, or why it is invalid regardless of the offers.
    pub resources: Result<Resources, String>,
    /// The resources before the operation, if it names them. Empty for RESERVE: the resources
    /// without their last reservation.
    pub source: Resources,
    /// The encoded `v1::offer::Operation`, for listing operations. Empty without an id.
    pub raw: Bytes,
}

/// `Filters.refuse_seconds` as received. `allocator/filters.rs` applies defaults and limits.
#[derive(Debug, Clone, Copy, PartialEq, Default)]
pub struct Filters {
    pub refuse_seconds: Option<f64>,
}

/// The registration of an agent.
#[derive(Debug, Clone)]
pub struct AgentRegister {
    pub caller: Caller,
    pub link: LinkRef,
    /// The id that the agent got when it first registered.
    pub agent_id: Option<AgentId>,
    pub spec: AgentSpec,
    /// Changes when the host reboots.
    pub boot_id: String,
    /// Changes when the agent's process restarts.
    pub incarnation: String,
    /// Live tasks, and terminal ones whose last update isn't acknowledged yet.
    pub tasks: Vec<TaskReport>,
    /// The frameworks of `tasks`.
    pub frameworks: Vec<FrameworkReport>,
    /// Operations whose final status isn't acknowledged yet.
    pub operations: Vec<OperationReport>,
    /// Executors that are running or being started.
    pub executors: Vec<ExecutorReport>,
}

/// An operation whose final status isn't acknowledged yet, reported by a registering agent.
#[derive(Debug, Clone)]
pub struct OperationReport {
    pub framework: FrameworkId,
    pub status: OperationStatus,
    pub raw: Bytes,
}

/// A task reported by a registering agent.
#[derive(Debug, Clone)]
pub struct TaskReport {
    pub framework: FrameworkId,
    pub id: TaskId,
    pub name: Arc<str>,
    /// `None` for command tasks.
    pub executor: Option<ExecutorId>,
    /// Allocated to the task's role.
    pub resources: Resources,
    /// The latest state that the agent knows.
    pub state: TaskState,
    /// The status update with that state; `None` while staging.
    pub status: Option<Box<StatusReport>>,
    /// The time of its first status. Tasks from before release 0.3.0 have none.
    pub started: Option<Timestamp>,
    /// The encoded TaskInfo.
    pub raw: Bytes,
}

/// An executor reported by a registering agent.
#[derive(Debug, Clone)]
pub struct ExecutorReport {
    pub framework: FrameworkId,
    pub spec: ExecutorSpec,
}

/// The framework of a reported task.
#[derive(Debug, Clone)]
pub struct FrameworkReport {
    pub id: FrameworkId,
    /// The latest FrameworkInfo that the agent received.
    pub spec: FrameworkSpec,
}
