//! Ends a container at once, and gives its tasks the reason.
//!
//! The log records only what release 0.3.0 can read. So an agent that restarts between the kill and the container's
//! end reports an exceeded disk or a preemption, without the details.

use meros_proto::ids::ContainerId;
use meros_proto::resources::Name;
use meros_proto::time::Now;
use meros_proto::v1::TaskState;
use meros_proto::v1::task_status::Reason;

use crate::dispatch::{Agent, Out, info};
use crate::kill::Signals;
use crate::status::Status;
use crate::task::{TaskKey, Why};

/// Why a container has to end.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Eviction {
    /// What it uses too much of.
    pub resource: Exhausted,
    /// The reason for people, as a clause about the task.
    pub detail: String,
}

/// A resource whose use is limited.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Exhausted {
    /// Bytes or inodes.
    Disk,
    /// Memory that the kernel can't reclaim.
    Memory,
    /// Processes and threads.
    Processes,
    /// A database in one of its mounts: its server has started without it, or is its second one.
    Database,
}

impl Agent {
    /// Does nothing to a container that is unknown, or whose end has another reason already.
    pub(crate) fn over_limit(
        &mut self,
        now: Now,
        container: ContainerId,
        eviction: Eviction,
        out: &mut Out,
    ) {
        let (why, reason) = match eviction.resource {
            Exhausted::Disk => (Why::OverDisk, Reason::ContainerLimitationDisk),
            _ => (Why::Preempted, Reason::ContainerPreempted),
        };
        if let Some(key) = self.executors.in_container(&container) {
            if self.executors.get(&key).is_none_or(|it| it.is_ending()) {
                return;
            }
            info(out, format!("evicting executor {key}: {}", eviction.detail));
            self.give_up_executor(&key, reason, out);
        } else if let Some(key) = self.containers.get(&container).cloned() {
            if !self.end_container(now, &key, why, Signals::default(), out) {
                return;
            }
            info(out, format!("evicting task {key}: {}", eviction.detail));
        } else {
            return;
        }
        let (of_tasks, executors) = (&self.containers, &self.executors);
        self.evictions
            .retain(|it, _| of_tasks.contains_key(it) || executors.in_container(it).is_some());
        self.evictions.insert(container, eviction);
    }

    /// Gives the last status of an evicted task its reason.
    pub(crate) fn as_evicted(&self, key: &TaskKey, status: Status) -> Status {
        let is_forced = [Reason::ContainerLimitationDisk, Reason::ContainerPreempted]
            .iter()
            .any(|it| status.reason == Some(*it));
        let Some(task) = self.tasks.get(key).filter(|_| is_forced) else { return status };
        let Some(eviction) = self.evictions.get(&task.container.root()) else { return status };
        let (reason, name) = match eviction.resource {
            Exhausted::Disk => (Reason::ContainerLimitationDisk, Some(Name::Disk)),
            Exhausted::Memory => (Reason::ContainerLimitationMemory, Some(Name::Mem)),
            Exhausted::Processes | Exhausted::Database => (Reason::ContainerLimitation, None),
        };
        let failed = Status::of_agent(TaskState::TaskFailed, reason, status.timestamp);
        Status {
            limitation: name.map(|it| task.spec.resources.named(&it)),
            ..failed.with_message(format!("Task {} was evicted: {}", key.task, eviction.detail))
        }
    }
}
