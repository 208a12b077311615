//! Calls that a core asks its shell to send.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use meros_proto::ids::{AgentId, OfferId, TaskId};
use meros_proto::{extension, v1};

/// A call to the master.
#[derive(Debug, Clone, PartialEq)]
pub enum Call {
    /// Launches tasks on an offer. What is left of it is refused for `refuse`.
    Accept {
        /// The offer.
        offer: OfferId,
        /// What is launched: at least one task.
        launches: Vec<Arc<v1::TaskInfo>>,
        /// How long the rest isn't wanted. `None`: Mesos's default.
        refuse: Option<Duration>,
    },
    /// The same with any operations: task groups, reservations, volumes.
    Operate {
        /// The offer.
        offer: OfferId,
        /// In order; at least one.
        operations: Vec<v1::offer::Operation>,
        /// How long the rest isn't wanted. `None`: Mesos's default.
        refuse: Option<Duration>,
    },
    /// Refuses offers.
    Decline {
        /// Which.
        offers: Vec<OfferId>,
        /// For how long. `None`: Mesos's default.
        refuse: Option<Duration>,
    },
    /// Ends a task.
    Kill {
        /// Which.
        task: TaskId,
        /// Where it runs, when that is known.
        agent: Option<AgentId>,
        /// From SIGTERM to SIGKILL, instead of the task's own period.
        grace: Option<Duration>,
    },
    /// Says that a status was taken in.
    Acknowledge {
        /// The task.
        task: TaskId,
        /// Its agent.
        agent: AgentId,
        /// The status's id.
        uuid: Bytes,
    },
    /// Wants offers for these roles again, refused ones too.
    Revive {
        /// The roles; never empty.
        roles: Vec<String>,
    },
    /// Wants no offers for these roles.
    Suppress {
        /// The roles; never empty.
        roles: Vec<String>,
    },
    /// Subscribes to other roles than before: now, and whenever the connection is made again.
    ChangeRoles {
        /// All roles from now on.
        roles: Vec<String>,
        /// Those of them that want no offers.
        suppressed: Vec<String>,
    },
    /// Says whether load balancers may send connections to tasks.
    ReportReadiness {
        /// Each task, and whether it is ready.
        tasks: Vec<(TaskId, bool)>,
    },
    /// A call of Meros's extension. Masters that lack it ignore the call.
    Extension(extension::call::Message),
    /// Has a command run in a task. The call or its answer may get lost.
    RunCommand {
        /// The task's agent.
        agent: AgentId,
        /// What to run, and in which task.
        command: extension::RunCommand,
    },
    /// Tells an agent whether the volumes of an image have to last. The call may get lost.
    KeepVolumes {
        /// The agent that has them.
        agent: AgentId,
        /// Which volumes, and whether they have to last.
        order: extension::KeepVolumes,
    },
    /// Writes or removes a claim on secrets.
    Claim(crate::ClaimWrite),
    /// Asks for the latest status of tasks; of all that the master knows when none is named.
    Reconcile {
        /// Tasks and where they are thought to be.
        tasks: Vec<(TaskId, Option<AgentId>)>,
    },
}

impl Call {
    /// The tasks that it launches.
    pub fn tasks(&self) -> Vec<&v1::TaskInfo> {
        match self {
            Self::Accept { launches, .. } => launches.iter().map(Arc::as_ref).collect(),
            Self::Operate { operations, .. } => operations.iter().flat_map(tasks_of).collect(),
            _ => Vec::new(),
        }
    }
}

/// The tasks that an operation launches, singly or as a group.
pub fn tasks_of(operation: &v1::offer::Operation) -> impl Iterator<Item = &v1::TaskInfo> {
    let group =
        operation.launch_group.iter().flat_map(|it| &it.task_group).flat_map(|it| &it.tasks);
    operation.launch.iter().flat_map(|it| &it.task_infos).chain(group)
}
