//! What the core asks for. The shell carries it out in order, after the records before it are durable.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use meros_proto::extension::KeepVolumes;
use meros_proto::ids::{AgentId, ContainerId, ExecutorId, FrameworkId};
use meros_proto::resources::{Resource, Resources};
use meros_proto::time::Timestamp;
use meros_proto::v1::TaskState;

use crate::checks::Probe;
use crate::executors::talk::{Answer, Refusal, ToExecutor};
use crate::executors::{ExecutorKey, ExecutorSpec};
use crate::exit::Exit;
use crate::input::Reply;
use crate::operations::{Mark, OperationEnd};
use crate::status::Update;
use crate::task::{FrameworkSpec, TaskKey, TaskSpec};
use crate::view::View;

/// What the shell is asked to do.
#[derive(Debug)]
pub enum Effect {
    /// Send over the stream `session`; dropped when that stream is gone.
    ToMaster {
        /// The stream that it is for.
        session: u64,
        /// What to send.
        message: ToMaster,
    },
    /// Give up the stream `session` and connect again.
    Disconnect {
        /// The stream.
        session: u64,
        /// Why, for the log.
        reason: String,
    },
    /// Prepare what a container needs beside its runtime. A kill of the container ends that; the
    /// answer is `Prepared` or `LaunchFailed`.
    Prepare(Launch),
    /// The same for an executor.
    PrepareExecutor(Box<LaunchExecutor>),
    /// Start a container.
    Launch(Launch),
    /// Start an executor's container.
    LaunchExecutor(Box<LaunchExecutor>),
    /// Give an executor's container what its tasks need: limits and volumes. Before the events behind it.
    UpdateExecutor(Box<UpdateExecutor>),
    /// Send to an executor; dropped when its stream is gone.
    ToExecutor {
        /// The stream that it is for.
        stream: u64,
        /// What to send.
        event: ToExecutor,
    },
    /// End an executor's stream after the events before it.
    CloseExecutor {
        /// The stream.
        stream: u64,
    },
    /// Answer an executor's call.
    Answer(Answer, Result<(), Refusal>),
    /// End a container: ask it to (SIGTERM), and end it (SIGKILL) after `grace`.
    Kill {
        /// Which.
        container: ContainerId,
        /// How long it is asked. A second kill may shorten what is left, never lengthen it.
        grace: Duration,
    },
    /// Look at a running task, and say what was seen by [`Input::Checked`](crate::Input::Checked).
    Check(Probe),
    /// A task's container has ended. Find out what its last status is to say, and answer with `Concluded`.
    Conclude(Launch),
    /// The end of a container is on record, or was never asked for: its runtime need not keep it, and what
    /// was prepared for it is released.
    Forget(ContainerId),
    /// A framework says whether the volumes of an image have to last.
    KeepVolumes {
        /// The id of this agent.
        agent: AgentId,
        /// The framework.
        framework: FrameworkId,
        /// Which volumes, and whether they have to last.
        order: KeepVolumes,
    },
    /// Whether the tasks of a member of the cluster's networks run and are healthy. It may be no news.
    Readiness {
        /// The container of a task or of its executor.
        container: ContainerId,
        /// Whether they do.
        is_ready: bool,
    },
    /// Make the directory of a volume, empty whatever was there. Before the launches behind it.
    CreateVolume {
        /// Which.
        volume: Resource,
        /// What its directory is to bear.
        mark: Mark,
    },
    /// Remove a volume with its data. What comes behind it must not find it there.
    DestroyVolume(Resource),
    /// Answer a question.
    Reply(Reply, Box<View>),
    /// Write to the log.
    Log(Level, String),
    /// All is ended: let the process go, with an error when it had to.
    Stopped(Result<(), String>),
}

/// How much a person should care.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Level {
    /// The state changed.
    Info,
    /// Something went wrong, and the agent went on.
    Warn,
}

/// What the agent says to the master.
#[derive(Debug, Clone, PartialEq)]
pub enum ToMaster {
    /// Who it is and what it holds.
    Register(Registration),
    /// News of a task.
    Update(StatusUpdate),
    /// How an operation ended.
    Operation {
        /// This agent.
        agent: AgentId,
        /// What is said.
        end: Arc<OperationEnd>,
    },
    /// What it is good for from now on.
    Lending {
        /// The revocable resources that it lends, in use or not.
        revocable: Resources,
        /// It starts nothing until there is room.
        disk_full: bool,
        /// Its Docker daemon doesn't answer.
        docker_down: bool,
        /// What that daemon has.
        docker_inventory: Vec<String>,
    },
    /// It is alive.
    Pong {
        /// As in the ping.
        sequence: u64,
    },
    /// Data of an executor for its scheduler.
    ExecutorMessage {
        /// Which one.
        executor: ExecutorKey,
        /// Not looked into.
        data: Bytes,
    },
    /// An executor is gone.
    ExecutorExited {
        /// Which one.
        executor: ExecutorKey,
        /// How it ended.
        exit: Exit,
    },
    /// It leaves for good.
    Unregister {
        /// Why.
        reason: String,
    },
}

/// All that the agent holds. The shell adds what it knows of the host.
#[derive(Debug, Clone, PartialEq, Default)]
pub struct Registration {
    /// The id from an earlier registration.
    pub agent: Option<AgentId>,
    /// Tasks that are live or whose end isn't acknowledged.
    pub tasks: Vec<TaskReport>,
    /// Executors that are there or on their way.
    pub executors: Vec<Arc<ExecutorSpec>>,
    /// The frameworks of those.
    pub frameworks: Vec<Arc<FrameworkSpec>>,
    /// What it has, as operations have left it, and what it lends.
    pub resources: Resources,
    /// Operations whose end isn't acknowledged.
    pub operations: Vec<Arc<OperationEnd>>,
    /// It starts nothing until there is room.
    pub disk_full: bool,
    /// Its Docker daemon doesn't answer.
    pub docker_down: bool,
    /// What that daemon has.
    pub docker_inventory: Vec<String>,
}

/// A task as it stands.
#[derive(Debug, Clone, PartialEq)]
pub struct TaskReport {
    /// What was asked for.
    pub spec: Arc<TaskSpec>,
    /// Where it runs.
    pub container: ContainerId,
    /// What was said of it last; `None` while it is staging.
    pub latest: Option<Arc<Update>>,
    /// The time of its first status, which a new master has no other way to learn.
    pub started: Option<Timestamp>,
}

/// The head of a task's updates.
#[derive(Debug, Clone, PartialEq)]
pub struct StatusUpdate {
    /// This agent.
    pub agent: AgentId,
    /// The task.
    pub task: TaskKey,
    /// Who runs it; `None`: a command.
    pub executor: Option<ExecutorId>,
    /// Where it runs.
    pub container: ContainerId,
    /// What is said.
    pub update: Arc<Update>,
    /// The latest state, which may be ahead of `update`.
    pub latest: TaskState,
}

/// A container that is to be started.
#[derive(Debug, Clone, PartialEq)]
pub struct Launch {
    /// Its id, never used before.
    pub container: ContainerId,
    /// The agent, whose id is part of the sandbox's path.
    pub agent: AgentId,
    /// What to run.
    pub task: Arc<TaskSpec>,
    /// Its framework.
    pub framework: Arc<FrameworkSpec>,
}

/// An executor that is to be started: a program of the framework's, or what holds the container of a
/// default one open.
#[derive(Debug, Clone, PartialEq)]
pub struct LaunchExecutor {
    /// Its tasks, whose limits add up to its own.
    pub tasks: Vec<Arc<TaskSpec>>,
    /// The id of its container, never used before.
    pub container: ContainerId,
    /// The agent, whose id is part of the sandbox's path.
    pub agent: AgentId,
    /// Who it is.
    pub executor: Arc<ExecutorSpec>,
    /// Its framework.
    pub framework: Arc<FrameworkSpec>,
    /// What it and its first tasks may use.
    pub resources: Resources,
}

/// An executor's container holds more or less than before.
#[derive(Debug, Clone, PartialEq)]
pub struct UpdateExecutor {
    /// Its tasks, whose limits add up to its own.
    pub tasks: Vec<Arc<TaskSpec>>,
    /// Which.
    pub container: ContainerId,
    /// The agent, whose id is part of the sandbox's path.
    pub agent: AgentId,
    /// Who runs in it.
    pub executor: ExecutorKey,
    /// What it and its tasks could use until now.
    pub before: Resources,
    /// What they may use from now on.
    pub resources: Resources,
}
