//! The executor API in the core's types: calls, answers and events.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use meros_proto::caller::Caller;
use meros_proto::ids::{AgentId, ContainerId, TaskId};

use super::spec::{ExecutorKey, ExecutorSpec};
use crate::status::Update;
use crate::task::{FrameworkSpec, TaskSpec};

/// A call of an executor.
#[derive(Debug)]
pub struct FromExecutor {
    /// What is proved about who calls.
    pub caller: Caller,
    /// Who it says that it is.
    pub from: ExecutorKey,
    /// What.
    pub call: Call,
    /// Where the answer goes.
    pub answer: Answer,
}

/// What an executor can ask for.
#[derive(Debug)]
pub enum Call {
    /// It wants to hear events.
    Subscribe {
        /// Over this stream, which the shell has opened. Never the number of an earlier one.
        stream: u64,
        /// Tasks that it was given and of which no update was acknowledged.
        tasks: Vec<TaskId>,
        /// Updates that were not acknowledged, oldest first.
        updates: Vec<Reported>,
    },
    /// It has news of a task.
    Update(Reported),
    /// It has data for its scheduler.
    Message(Bytes),
}

/// What an executor says of a task.
#[derive(Debug, Clone, PartialEq)]
pub struct Reported {
    /// Which.
    pub task: TaskId,
    /// What, under a uuid of the executor's making.
    pub update: Update,
}

/// Why a call was refused. `Display` is the body's text.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    /// Nothing of that framework is here.
    #[error("Framework cannot be found")]
    FrameworkNotFound,
    /// It has no such executor here.
    #[error("Executor cannot be found")]
    ExecutorNotFound,
    /// The executor has no stream.
    #[error("Executor is not subscribed")]
    NotSubscribed,
    /// It has the token of another one.
    #[error("The token is of another executor")]
    NotItself,
    /// It is confined, and has sent too much.
    #[error("The message of a namespace's executor can have at most 1 MiB")]
    TooLarge,
}

/// What an executor hears.
#[derive(Debug, Clone, PartialEq)]
pub enum ToExecutor {
    /// The subscription holds.
    Subscribed {
        /// Who it is.
        executor: Arc<ExecutorSpec>,
        /// Its framework.
        framework: Arc<FrameworkSpec>,
        /// Where it is.
        agent: AgentId,
        /// What it runs in.
        container: ContainerId,
    },
    /// Run this task.
    Launch(Arc<TaskSpec>),
    /// Run all of these or none.
    LaunchGroup(Vec<Arc<TaskSpec>>),
    /// End this task.
    Kill {
        /// Which.
        task: TaskId,
        /// In place of the task's own grace.
        grace: Option<Duration>,
    },
    /// An update is on record here.
    Acknowledged {
        /// Of which task.
        task: TaskId,
        /// Which.
        uuid: [u8; 16],
    },
    /// Data of the scheduler.
    Message(Bytes),
    /// End your tasks and yourself.
    Shutdown,
}

/// Where the answer to a call goes: opaque to the core.
pub struct Answer(Box<dyn FnOnce(Result<(), Refusal>) + Send>);

impl Answer {
    /// An answer that `take` takes. It must not block.
    pub fn new(take: impl FnOnce(Result<(), Refusal>) + Send + 'static) -> Self {
        Self(Box::new(take))
    }

    /// Hands the answer over. For the shell.
    pub fn send(self, result: Result<(), Refusal>) {
        (self.0)(result);
    }
}

impl fmt::Debug for Answer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Answer")
    }
}
