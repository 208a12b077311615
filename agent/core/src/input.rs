//! Everything that can make the agent's core move.

use std::fmt;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use meros_proto::caller::Caller;
use meros_proto::containers::{Capabilities, RuntimeKind};
use meros_proto::ids::{AgentId, ContainerId, FrameworkId};
use meros_proto::resources::Resources;

use crate::checks::{Answer, ProbeId};
use crate::executors::talk::FromExecutor;
use crate::executors::{ExecutorKey, TasksForExecutor};
use crate::exit::Exit;
use crate::operations::{Operation, OperationKey};
use crate::task::{FrameworkSpec, TaskKey, TaskSpec};
use crate::view::View;

/// Everything that changes the core's state.
#[derive(Debug)]
pub enum Input {
    /// What is left of the containers of an earlier life. The first input, once.
    Start {
        /// Changes with each boot of the host, which no container outlives.
        boot_id: String,
        /// What runs, and what ended and was not forgotten. What isn't among these is gone.
        found: Vec<(ContainerId, Found)>,
    },
    /// A stream to a master is open. Sessions count up; what comes under an old one is ignored.
    LinkUp {
        /// Names the stream.
        session: u64,
    },
    /// The stream is gone.
    LinkDown {
        /// Names the stream.
        session: u64,
    },
    /// The master said something.
    FromMaster {
        /// The stream that it came over.
        session: u64,
        /// What it said.
        message: FromMaster,
    },
    /// Something happened to a container.
    Container(ContainerId, ContainerEvent),
    /// A task was looked at, as [`Effect::Check`](crate::Effect::Check) asked for.
    Checked {
        /// Which look.
        probe: ProbeId,
        /// What was seen.
        answer: Answer,
    },
    /// An executor calls.
    Executor(Box<FromExecutor>),
    /// An executor's stream of events is gone.
    ExecutorStreamClosed {
        /// Its number.
        stream: u64,
    },
    /// What a container runtime can do from now on.
    Capabilities {
        /// Which runtime.
        runtime: RuntimeKind,
        /// All that it can do.
        capabilities: Capabilities,
    },
    /// A runtime's daemon has stopped or begun to answer.
    Availability {
        /// Which runtime.
        runtime: RuntimeKind,
        /// Whether it answers now.
        is_available: bool,
    },
    /// What the Docker daemon has now, as entries of the agent's list of runtimes.
    DockerInventory(Vec<String>),
    /// The entry of that list that says why no container can join the cluster's networks. `None`: they can again.
    NetworkOutage(Option<String>),
    /// The entries of that list for the CSI drivers that work.
    CsiDrivers(Vec<String>),
    /// Whether one of the disks that tasks write to is nearly full has changed.
    DiskLow(bool),
    /// The built-in runtime can neither start nor watch containers any more.
    LauncherLost {
        /// What is known of it.
        reason: String,
    },
    /// How much room the log has, when that has changed.
    Disk(Room),
    /// So much can be lent beside what the agent has: revocable resources, all of them, in use or not.
    Lend(Resources),
    /// The host needs what was lent: what runs on it is to end.
    Preempt {
        /// For the log.
        why: String,
    },
    /// End all tasks, say goodbye, and stop.
    Stop,
    /// End all that an earlier life left, and stop. The next life is that of a new agent.
    CleanUp,
    /// The host shuts down: ends all tasks, each within its own grace period. The agent keeps its id.
    StopForHost,
    /// A container takes up more of the disk than it asked for.
    OverDisk {
        /// Which.
        container: ContainerId,
        /// So much is in one of its directories.
        used_bytes: u64,
    },
    /// An outermost container uses more than it may, or than the host can spare.
    OverLimit(ContainerId, crate::limits::Eviction),
    /// The tasks of these containers are to end as in a drain, since a volume of theirs has lost its claim or its mount.
    Evict(Vec<ContainerId>),
    /// The same for a volume that moves. Nothing is at risk, so open requests may end first.
    EvictForMove(Vec<ContainerId>),
    /// A request for the state.
    View {
        /// Who.
        caller: Caller,
        /// Where the answer goes.
        reply: Reply,
    },
}

/// What the master says.
#[derive(Debug, Clone)]
pub enum FromMaster {
    /// The agent is part of the cluster.
    Registered {
        /// Under this id.
        agent: AgentId,
        /// The master's id.
        master: String,
        /// The agent connects again after so long without a word.
        silence: Duration,
        /// Frameworks that were removed meanwhile.
        removed: Vec<FrameworkId>,
    },
    /// The agent may not take part.
    Refused {
        /// Why.
        reason: String,
        /// Not to come back.
        is_final: bool,
    },
    /// The agent is no longer part of the cluster, as an operator said: its tasks are to end, and
    /// it with them. What starts in its place is a new agent.
    Shutdown {
        /// Why.
        reason: String,
    },
    /// End all tasks: an operator wants the agent empty.
    Drain {
        /// The longest grace that a task may have.
        max_grace: Option<Duration>,
        /// The agent won't be back.
        for_good: bool,
    },
    /// The same for one framework's tasks. Those of others get time to move.
    DrainFramework {
        /// Whose tasks.
        framework: FrameworkId,
        /// The longest grace that a task may have.
        max_grace: Option<Duration>,
        /// The agent won't be back.
        for_good: bool,
    },
    /// Run a task.
    Run {
        /// The task's framework.
        framework: FrameworkSpec,
        /// What.
        task: Arc<TaskSpec>,
    },
    /// Run tasks in an executor.
    RunInExecutor(Box<TasksForExecutor>),
    /// End an executor.
    ShutdownExecutor(ExecutorKey),
    /// Data for an executor.
    ExecutorMessage {
        /// Which.
        executor: ExecutorKey,
        /// Not looked into.
        data: Bytes,
    },
    /// End a task.
    Kill {
        /// Which.
        task: TaskKey,
        /// In place of the task's own grace.
        grace: Option<Duration>,
    },
    /// The tasks at which gateways may have open requests.
    RoutedTasks {
        /// Each with the longest time for which gateways wait for one of its answers.
        tasks: Vec<(TaskKey, Duration)>,
        /// Otherwise the tasks of earlier lists stay.
        is_complete: bool,
    },
    /// End a task, since others need what it holds.
    Preempt {
        /// Which.
        task: TaskKey,
    },
    /// An update was heard.
    Acknowledge {
        /// Of which task.
        task: TaskKey,
        /// Which; 16 bytes when it is one of ours.
        uuid: Bytes,
    },
    /// Make other resources of some.
    Apply(Operation),
    /// The end of an operation was heard.
    AcknowledgeOperation {
        /// Which operation.
        operation: OperationKey,
        /// Which end; 16 bytes when it is one of ours.
        uuid: Bytes,
    },
    /// Are you there?
    Ping {
        /// To be sent back.
        sequence: u64,
    },
    /// A framework changed.
    UpdateFramework(FrameworkSpec),
    /// A framework is gone: end its tasks, and report nothing.
    ShutdownFramework(FrameworkId),
}

/// What happens to a container.
#[derive(Debug, Clone, PartialEq)]
pub enum ContainerEvent {
    /// It can be started, as [`Effect::Prepare`](crate::Effect::Prepare)
    /// asked for.
    Prepared,
    /// It has addresses of its own. Comes before `Started`.
    Connected {
        /// Its addresses.
        addresses: Vec<IpAddr>,
    },
    /// The same for its CNI networks.
    Attached {
        /// Its addresses in each, in the order in which it names them.
        networks: Vec<Vec<IpAddr>>,
    },
    /// The same for its address in the cluster's networks.
    Joined {
        /// That address.
        address: IpAddr,
    },
    /// Its image has a health check. Comes before `Started`.
    ImageCheck(Box<meros_proto::image_check::ImageCheck>),
    /// The volumes of its image are kept for a successor. Comes before `Started` and `Exited`.
    ImageVolumes {
        /// The value of the label that tells its framework so.
        paths: String,
    },
    /// It runs.
    Started {
        /// Its first process.
        pid: u32,
    },
    /// It could not be started, and nothing of it is left.
    LaunchFailed {
        /// Why.
        message: String,
    },
    /// It ended, with all its processes.
    Exited {
        /// How its first process ended.
        exit: Exit,
        /// The limit that ended it, if one did.
        overrun: Option<Overrun>,
    },
    /// The answer to [`Effect::Conclude`](crate::Effect::Conclude).
    Concluded {
        /// The value of the label `MEROS_ENDING`.
        ending: String,
    },
    /// Its runtime has no trace of it: it was never started, or everything about it was lost.
    Lost,
    /// It could not be given what [`Effect::UpdateExecutor`](crate::Effect::UpdateExecutor) asked for.
    UpdateFailed {
        /// Why.
        message: String,
    },
}

/// What became of a container while no agent was there.
#[derive(Debug, Clone, PartialEq)]
pub enum Found {
    /// It runs: its end will come as [`ContainerEvent::Exited`].
    Running {
        /// Its first process.
        pid: u32,
    },
    /// As [`ContainerEvent::Exited`].
    Exited {
        /// How its first process ended.
        exit: Exit,
        /// The limit that ended it, if one did.
        overrun: Option<Overrun>,
    },
    /// As [`ContainerEvent::LaunchFailed`].
    LaunchFailed {
        /// Why.
        message: String,
    },
    /// Its runtime doesn't know yet, since its daemon is away. Events follow once it does.
    Unknown,
}

/// Whether the log can grow.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Room {
    /// It can.
    #[default]
    Plenty,
    /// The disk is full: what was set aside is left for the ends of what runs.
    Reserve,
}

/// A container took more than it may.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Overrun {
    /// Of memory: the kernel killed a process of it.
    Memory {
        /// The most that it held at once, where that was counted.
        peak_bytes: Option<u64>,
    },
}

/// Where the answer to a question goes: opaque to the core, which hands it back with the answer.
pub struct Reply(Box<dyn FnOnce(View) + Send>);

impl Reply {
    /// An answer that `take` takes. It must not block.
    pub fn new(take: impl FnOnce(View) + Send + 'static) -> Self {
        Self(Box::new(take))
    }

    /// Hands the answer over. For the shell.
    pub fn send(self, view: View) {
        (self.0)(view);
    }
}

impl fmt::Debug for Reply {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Reply")
    }
}
