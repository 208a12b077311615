//! Draining: an operator wants the agent empty, and its tasks are killed with that reason.
//!
//! The master gives the agent nothing to run while it is drained, and says that it is to be drained
//! again whenever the agent registers: nothing of it has to be on record here but why each task is
//! being ended.

use std::time::Duration;

use meros_proto::ids::{ContainerId, FrameworkId};
use meros_proto::time::{Now, Timestamp};
use meros_proto::v1::TaskState;
use meros_proto::v1::task_status::Reason;

use crate::clients::Requests;
use crate::dispatch::{Agent, Out, info};
use crate::kill::Signals;
use crate::status::Status;
use crate::task::{Phase, Stop, Task, TaskKey, Why};

/// How the agent is being drained.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Draining {
    /// The longest grace that a task has.
    pub max_grace: Option<Duration>,
    /// The agent won't be back.
    pub for_good: bool,
    /// When it began, near enough.
    pub since: Timestamp,
}

impl Agent {
    /// Ends all tasks, or those of `only`, each within its own grace or `max_grace`, whichever is shorter.
    pub(crate) fn drain(
        &mut self,
        now: Now,
        only: Option<&FrameworkId>,
        max_grace: Option<Duration>,
        for_good: bool,
        out: &mut Out,
    ) {
        // The start of the first end, should this be said again.
        let since = self.tasks.values().filter_map(drained_since).min().unwrap_or(now.wall);
        if only.is_none() {
            self.draining = Some(Draining { max_grace, for_good, since });
        }
        let live = self.tasks.iter().filter(|(_, task)| task.is_live());
        let live = live.filter(|(key, _)| only.is_none_or(|only| key.framework == *only));
        let live: Vec<TaskKey> = live.map(|(key, _)| key.clone()).collect();
        if live.is_empty() {
            return;
        }
        info(out, format!("draining; ending {} tasks", live.len()));
        self.end_as_drained(now, live, max_grace, for_good, Requests::Await, out);
    }

    /// Ends the tasks in these containers, each with its own grace, and an executor that has none left.
    pub(crate) fn evict(
        &mut self,
        now: Now,
        containers: &[ContainerId],
        requests: Requests,
        out: &mut Out,
    ) {
        for container in containers {
            let is_inside = |task: &Task| {
                task.container == *container || task.container.parent().as_ref() == Some(container)
            };
            let live = self.tasks.iter().filter(|(_, task)| task.is_live() && is_inside(task));
            let live: Vec<TaskKey> = live.map(|(key, _)| key.clone()).collect();
            let executor = self.executors.iter().find(|(_, it)| it.container == *container);
            let idle = executor.filter(|(_, it)| live.is_empty() && !it.is_ending());
            if let Some(key) = idle.map(|(key, _)| key.clone()) {
                self.shut_down_executor(now, &key, Reason::ExecutorTerminated, out);
            }
            self.end_as_drained(now, live, None, false, requests, out);
        }
    }

    fn end_as_drained(
        &mut self,
        now: Now,
        tasks: Vec<TaskKey>,
        max_grace: Option<Duration>,
        for_good: bool,
        requests: Requests,
        out: &mut Out,
    ) {
        for key in tasks {
            let Some(task) = self.tasks.get(&key) else { continue };
            let why = Why::Drained { for_good };
            let own = task.spec.kill_grace;
            let grace = max_grace.map_or(own, |max| own.min(max));
            if task.has_container() {
                let delay = max_grace.unwrap_or(Duration::MAX) - grace;
                self.stop_after_clients(now, &key, why, Signals { delay, grace }, requests, out);
            } else {
                self.kill_in_executor(now, &key, why, Some(grace), out);
            }
        }
    }

    /// How it is being emptied. `None`: it isn't, or it is empty.
    pub(crate) fn draining(&self) -> Option<Draining> {
        self.draining.filter(|_| !self.is_empty())
    }

    /// Whether nothing is left that draining would wait for.
    pub(crate) fn is_empty(&self) -> bool {
        self.tasks.is_empty()
            && self.operations.is_empty()
            && self.executors.iter().next().is_none()
    }

    /// The status of a task that draining killed has that reason, and the state for a lost agent where
    /// it is that, to frameworks that know such a state (Mesos: `DrainConfig.mark_gone`).
    pub(crate) fn as_drained(&self, key: &TaskKey, status: Status) -> Status {
        let Some(stop) = self.tasks.get(key).and_then(stop_of) else { return status };
        let Why::Drained { for_good } = stop.why else { return status };
        let aware = self.is_partition_aware(&key.framework);
        let state = match status.state {
            TaskState::TaskKilled if for_good && aware => TaskState::TaskGoneByOperator,
            TaskState::TaskKilled | TaskState::TaskKilling => status.state,
            _ => return status,
        };
        Status { state, ..status.with_reason(Reason::AgentDraining) }
    }
}

fn stop_of(task: &Task) -> Option<Stop> {
    match task.phase {
        Phase::Stopping { stop, .. } | Phase::Entrusted { kill: Some(stop) } => Some(stop),
        _ => None,
    }
}

fn drained_since(task: &Task) -> Option<Timestamp> {
    let stop = stop_of(task).filter(|stop| matches!(stop.why, Why::Drained { .. }));
    stop.map(|stop| stop.since)
}
