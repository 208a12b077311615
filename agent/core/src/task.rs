//! A task on this agent: what was asked for, and how far it has come.
//!
//! ```text
//!            accepted            Started
//! (nothing) ----------> Launching -------> Running
//!                           |   \            |
//!                      kill |    \ failed    | kill, time is up, framework gone, agent stops
//!                           v     \          v
//!                        Stopping  \      Stopping
//!                           |       \        |
//!                           +------> Ended <-+ exited     Ended is left once all was acknowledged.
//! ```
//! A task with URIs or secrets is `Preparing` until its container can be asked for.
//! A task that has an executor is `Queued` before: until the executor can take it. A custom one is then
//! `Entrusted` with it, and says itself when it is `Ended`.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use meros_proto::containers::RuntimeKind;
use meros_proto::ids::{ContainerId, FrameworkId, TaskId};
use meros_proto::resources::Resources;
use meros_proto::time::{Mono, Now, Timestamp};
use meros_proto::v1::TaskState;

use crate::checks::Terms;
use crate::executors::ExecutorSpec;
use crate::needs::Needs;
use crate::network::Network;
use crate::updates::Updates;

/// Names one task: task ids are unique within a framework only.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct TaskKey {
    /// Whose task it is.
    pub framework: FrameworkId,
    /// Which of its tasks.
    pub task: TaskId,
}

impl fmt::Display for TaskKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} of framework {}", self.task, self.framework)
    }
}

/// Followed by a plugin's name: the label with which a task asks for that plugin's steps.
pub const PLUGIN_LABEL: &str = "meros.plugin.";

/// What the agent has to know of a framework to run its tasks.
#[derive(Debug, Clone, PartialEq)]
pub struct FrameworkSpec {
    /// Its id.
    pub id: FrameworkId,
    /// It gets DROPPED and GONE; others get LOST.
    pub partition_aware: bool,
    /// It gets KILLING when a kill begins.
    pub killing_state: bool,
    /// The `mesos.v1.FrameworkInfo`, encoded, as it came.
    pub encoded: Bytes,
}

/// What was asked for: the parts of a `mesos.v1.TaskInfo` that the core decides on.
#[derive(Debug, Clone, PartialEq)]
pub struct TaskSpec {
    /// Its name.
    pub key: TaskKey,
    /// What it occupies in the books.
    pub resources: Resources,
    /// From SIGTERM to SIGKILL (Mesos: `KillPolicy.grace_period`, 3 s by default).
    pub kill_grace: Duration,
    /// From a kill to SIGTERM, by the label `MEROS_KILL_DELAY`. `None`: the agent's default.
    pub kill_delay: Option<Duration>,
    /// The limit of that time while it has open requests, by `MEROS_KILL_DELAY_MAX`. `None`: the gateways' timeout.
    pub kill_delay_max: Option<Duration>,
    /// Whether it has ports on the host or announces some, and so may have clients.
    pub has_ports: bool,
    /// Its label `MEROS_APP` names a job, and no app or pod.
    pub is_job: bool,
    /// It fails when it runs for longer.
    pub max_completion: Option<Duration>,
    /// What is looked at while it runs, if anything is.
    pub checks: Option<Box<Terms>>,
    /// Its container has to be prepared before it is started.
    pub needs_preparation: bool,
    /// Its last status is to say what it has used, and where its outputs are.
    pub wants_ending: bool,
    /// The principal whose Unix user it runs as.
    pub owner: Option<String>,
    /// Who runs it; `None`: a command, which the agent starts by itself.
    pub executor: Option<Arc<ExecutorSpec>>,
    /// What it needs of a container runtime.
    pub needs: Needs,
    /// Why no runtime of this agent can run it; such a task is never started.
    pub problem: Option<String>,
    /// The TaskInfo, encoded, as it came.
    pub encoded: Bytes,
}

/// A task that is live, or whose end was not acknowledged yet.
#[derive(Debug)]
pub(crate) struct Task {
    pub(crate) spec: Arc<TaskSpec>,
    /// Its own, or that of its custom executor.
    pub(crate) container: ContainerId,
    /// Its container's, once that is known to have addresses of its own.
    pub(crate) network: Option<Network>,
    /// The paths of the volumes of its image, if the agent keeps files for a successor.
    pub(crate) image_volumes: Option<String>,
    /// Its container has ended so, and the shell is concluding it.
    pub(crate) last_status: Option<Box<crate::status::Status>>,
    /// Those of its number start all or none.
    pub(crate) group: Option<u64>,
    pub(crate) phase: Phase,
    pub(crate) updates: Updates,
    /// Its framework was removed: nothing more is reported.
    pub(crate) silent: bool,
    /// Whether the log knows it. A task that came while the disk was full is not written down: it
    /// was turned away at once, and losing it loses an answer that the master can give as well.
    pub(crate) recorded: bool,
}

#[derive(Debug, Clone, Copy)]
pub(crate) enum Phase {
    /// It waits for its executor.
    Queued,
    /// A custom executor has it.
    Entrusted {
        /// An end that was asked for.
        kill: Option<Stop>,
    },
    /// Its container is being prepared.
    Preparing,
    /// Its container was asked for.
    Launching,
    Running {
        pid: u32,
        complete_by: Option<Mono>,
    },
    /// Its container is being killed.
    Stopping {
        stop: Stop,
        /// Of its first process, once it runs.
        pid: Option<u32>,
        /// The times of SIGTERM and SIGKILL; after a replay only once the agent
        /// has started, since no such clock outlives a process.
        since: Mono,
        kill_at: Mono,
    },
    /// Its container is gone, or there never was one.
    Ended,
}

/// That a container is to end, in words that outlive the agent.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Stop {
    /// Why.
    pub why: Why,
    /// When it was first asked for.
    pub since: Timestamp,
    /// From then until SIGKILL, including a delay before SIGTERM.
    pub grace: Duration,
}

/// Why a container is being ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Why {
    /// A kill was asked for, or the framework or the agent goes.
    Killed,
    /// It ran for longer than it may.
    TooLong,
    /// Its health check failed too often.
    Unhealthy,
    /// The host needs what the task was lent.
    Preempted,
    /// It took up more of the disk than it asked for.
    OverDisk,
    /// An operator wants the agent empty.
    Drained {
        /// The agent won't be back.
        for_good: bool,
    },
}

impl Phase {
    /// How a task begins that the agent starts itself.
    pub(crate) fn first(spec: &TaskSpec) -> Self {
        if spec.needs_preparation { Self::Preparing } else { Self::Launching }
    }
}

impl Task {
    pub(crate) fn new(spec: Arc<TaskSpec>, container: ContainerId) -> Self {
        let updates = Updates::default();
        let phase = if spec.executor.is_some() { Phase::Queued } else { Phase::first(&spec) };
        let (network, group) = (None, None);
        Self {
            spec,
            container,
            network,
            image_volumes: None,
            last_status: None,
            group,
            phase,
            updates,
            silent: false,
            recorded: true,
        }
    }

    /// Whether it is not over yet.
    pub(crate) fn is_live(&self) -> bool {
        !matches!(self.phase, Phase::Ended)
    }

    /// Whether a container of its own is there or on its way.
    pub(crate) fn has_container(&self) -> bool {
        self.is_live() && !matches!(self.phase, Phase::Queued | Phase::Entrusted { .. })
    }

    /// Whether its container may have been asked for, and has not ended.
    pub(crate) fn expects_container(&self) -> bool {
        self.has_container() && !matches!(self.phase, Phase::Preparing)
    }

    /// The container runtime that it selects.
    pub(crate) fn runtime(&self) -> RuntimeKind {
        self.spec.needs.runtime
    }

    /// Whether its container is known to have run, in this life of the agent or an earlier one.
    pub(crate) fn has_run(&self) -> bool {
        self.pid().is_some() || self.updates.has_said(TaskState::TaskRunning)
    }

    /// The grace in a KILL event: only where it isn't the task's own.
    pub(crate) fn grace_in_place_of_its_own(&self, stop: Stop) -> Option<Duration> {
        (stop.grace != self.spec.kill_grace).then_some(stop.grace)
    }

    pub(crate) fn pid(&self) -> Option<u32> {
        match self.phase {
            Phase::Running { pid, .. } => Some(pid),
            Phase::Stopping { pid, .. } => pid,
            Phase::Queued
            | Phase::Entrusted { .. }
            | Phase::Preparing
            | Phase::Launching
            | Phase::Ended => None,
        }
    }
}

impl Stop {
    /// What is left of the grace. A wall clock that was set back makes it longer, up to the whole.
    pub(crate) fn left(&self, now: Now) -> Duration {
        self.grace.saturating_sub(passed(self.since, now))
    }
}

/// How long ago `since` was by the wall clock, the only one that goes on between two lives.
pub(crate) fn passed(since: Timestamp, now: Now) -> Duration {
    Duration::from_nanos(now.wall.as_nanos().saturating_sub(since.as_nanos()))
}
