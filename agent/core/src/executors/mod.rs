//! Executors: what runs tasks that aren't plain commands, several at a time if it likes.
//!
//! ```text
//! (nothing) ──first task──▶ Awaited ──subscribes, starts──▶ Ready ──told to end──▶ Ending ──ends──▶ (nothing)
//!                              └──────────not in time, told to end───────────────────▲
//! ```
//! One that brings something along is `Preparing` before.
//!
//! A *custom* executor is a program of the framework's: it is handed its tasks over a stream, and says
//! itself what becomes of them. The *default* one is the agent itself: its container is held open by a
//! process that does nothing, and each task has a container inside it, which is started, looked at and
//! ended as that of a command is.
//!
//! Calls and events are in [`talk`]. Tasks come in by `take`, which has a missing executor started
//! by `launch`, and wait until `deliver` hands them over; `connect` and `hear` are the custom executor's
//! side, `host` is the default one's; `end` and `gone` are how
//! each of them goes. `replay` reads them from the log, and `found` is what was left of them.
//!
//! Invariant: a task that has an executor is live only while that executor is there.

mod spec;
pub mod talk;

mod launch;
mod take;

mod deliver;

mod confined;
mod connect;
mod hear;

mod host;

mod end;
mod gone;

mod found;
mod replay;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use meros_proto::ids::{ContainerId, FrameworkId};
use meros_proto::resources::Resources;
use meros_proto::time::Mono;
use meros_proto::v1::task_status::Reason;

use crate::task::TaskKey;

pub use spec::{ExecutorKey, ExecutorSpec, Kind};
pub use take::TasksForExecutor;

/// An executor whose container is there or on its way.
#[derive(Debug)]
pub(crate) struct Executor {
    pub(crate) spec: Arc<ExecutorSpec>,
    pub(crate) container: ContainerId,
    pub(crate) stage: Stage,
    /// Its container's first process, once that runs.
    pub(crate) pid: Option<u32>,
    /// Its container's in the cluster's networks.
    pub(crate) address: Option<std::net::IpAddr>,
    /// Over which a custom one hears events, while it does.
    pub(crate) stream: Option<u64>,
    /// Its live tasks.
    pub(crate) tasks: BTreeSet<TaskKey>,
    /// Those of them that it wasn't given yet, in the order in which they came.
    pub(crate) queue: Vec<TaskKey>,
    /// It was launched in this life of the agent, and never given a task.
    unused: bool,
    /// What its container may use.
    sized: Resources,
    /// Its process has ended.
    gone: Option<gone::Gone>,
}

/// How far an executor is.
#[derive(Debug, Clone, PartialEq)]
pub(crate) enum Stage {
    /// Its container is being prepared.
    Preparing,
    /// It is on its way, or was left by an earlier life of the agent.
    Awaited {
        /// A custom one is given up unless it subscribes by then; `None` until it has started.
        by: Option<Mono>,
    },
    /// It takes tasks: a custom one while its stream holds, a default one always.
    Ready,
    /// It is being shut down.
    Ending {
        /// What is said of the tasks that it takes with it.
        why: Reason,
        /// When its patience with a custom one is over.
        kill_at: Option<Mono>,
    },
}

/// All executors of the agent.
#[derive(Debug, Default)]
pub(crate) struct Executors {
    all: BTreeMap<ExecutorKey, Executor>,
    by_container: BTreeMap<ContainerId, ExecutorKey>,
    by_stream: BTreeMap<u64, ExecutorKey>,
    /// How many groups of tasks were taken in.
    groups: u64,
}

impl Executor {
    fn new(spec: Arc<ExecutorSpec>, container: ContainerId) -> Self {
        let stage =
            if spec.needs_preparation { Stage::Preparing } else { Stage::Awaited { by: None } };
        Self {
            spec,
            container,
            stage,
            pid: None,
            address: None,
            stream: None,
            tasks: BTreeSet::new(),
            queue: Vec::new(),
            unused: false,
            sized: Resources::new(),
            gone: None,
        }
    }

    pub(crate) fn is_ending(&self) -> bool {
        matches!(self.stage, Stage::Ending { .. })
    }
}

impl Executors {
    pub(crate) fn get(&self, key: &ExecutorKey) -> Option<&Executor> {
        self.all.get(key)
    }

    pub(crate) fn get_mut(&mut self, key: &ExecutorKey) -> Option<&mut Executor> {
        self.all.get_mut(key)
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (&ExecutorKey, &Executor)> {
        self.all.iter()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.all.is_empty()
    }

    /// Whether one of them works for this framework.
    pub(crate) fn work_for(&self, framework: &FrameworkId) -> bool {
        self.all.keys().any(|key| key.framework == *framework)
    }

    /// The executor that runs in this container.
    pub(crate) fn in_container(&self, container: &ContainerId) -> Option<ExecutorKey> {
        self.by_container.get(container).cloned()
    }

    pub(crate) fn insert(&mut self, executor: Executor) {
        let key = executor.spec.key.clone();
        self.by_container.insert(executor.container.clone(), key.clone());
        self.all.insert(key, executor);
    }

    pub(crate) fn remove(&mut self, key: &ExecutorKey) -> Option<Executor> {
        let executor = self.all.remove(key)?;
        self.by_container.remove(&executor.container);
        if let Some(stream) = executor.stream {
            self.by_stream.remove(&stream);
        }
        Some(executor)
    }

    /// Notes over which stream an executor hears, and gives the one that it heard over before.
    fn connect(&mut self, key: &ExecutorKey, stream: Option<u64>) -> Option<u64> {
        let executor = self.all.get_mut(key)?;
        let before = std::mem::replace(&mut executor.stream, stream);
        if let Some(before) = before {
            self.by_stream.remove(&before);
        }
        if let Some(stream) = stream {
            self.by_stream.insert(stream, key.clone());
        }
        before
    }

    pub(crate) fn clear(&mut self) {
        *self = Self { groups: self.groups, ..Self::default() };
    }

    /// A number for a group of tasks, none of which had it before.
    pub(crate) fn next_group(&mut self) -> u64 {
        self.groups += 1;
        self.groups
    }
}
