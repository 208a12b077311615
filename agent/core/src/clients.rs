//! The time between a task's TASK_KILLING and its SIGTERM, in which its clients leave.
//!
//! Load balancers get a fixed delay to withdraw the task. If gateways have open requests for it, the delay lasts
//! until the master says that they have ended, or up to a limit. A restart of the agent ends it.
//!
//! Nothing waits for the requests of a task that is unhealthy or not ready, has lost its volume, or
//! is killed with a grace period of 0. A drain's grace period includes the wait.

use std::collections::BTreeMap;
use std::time::Duration;

use meros_proto::time::{Mono, Now};

use crate::dispatch::{Agent, Out};
use crate::kill::Signals;
use crate::task::{Task, TaskKey, Why};

/// What the master has said of gateways' requests, and the kills that wait for them.
#[derive(Debug, Default)]
pub(crate) struct OpenRequests {
    /// The tasks that may have some, each with the gateways' timeout.
    routed: BTreeMap<TaskKey, Duration>,
    /// Each with the end of its fixed delay.
    waiting: BTreeMap<TaskKey, Mono>,
}

/// What a stop does about a task's open requests.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Requests {
    Await,
    /// The task must not go on using its volume.
    Ignore,
}

impl OpenRequests {
    pub(crate) fn forget(&mut self, key: &TaskKey) {
        self.routed.remove(key);
        self.waiting.remove(key);
    }
}

impl Agent {
    /// Stops a task once its clients have left, but not later than after `most.delay`.
    pub(crate) fn stop_after_clients(
        &mut self,
        now: Now,
        key: &TaskKey,
        why: Why,
        most: Signals,
        requests: Requests,
        out: &mut Out,
    ) {
        let fixed = self.longest_in_group(key, Self::kill_delay).min(most.delay);
        let limit = match requests {
            Requests::Await => self.longest_in_group(key, Self::request_limit).min(most.delay),
            Requests::Ignore => Duration::ZERO,
        };
        if limit > fixed {
            self.open_requests.waiting.entry(key.clone()).or_insert(now.mono + fixed);
        }
        self.stop_task_after(now, key, why, Signals { delay: limit.max(fixed), ..most }, out);
    }

    /// Takes the master's list, and brings the signals of the tasks forward that it no longer holds back.
    pub(crate) fn set_routed_tasks(
        &mut self,
        now: Now,
        tasks: Vec<(TaskKey, Duration)>,
        is_complete: bool,
        out: &mut Out,
    ) {
        if is_complete {
            self.open_requests.routed.clear();
        }
        let known = tasks.into_iter().filter(|(key, _)| self.tasks.contains_key(key));
        self.open_requests.routed.extend(known);
        for (key, earliest) in std::mem::take(&mut self.open_requests.waiting) {
            if self.longest_in_group(&key, Self::request_limit).is_zero() {
                // A task that is being stopped keeps its reason, and its grace if that is shorter.
                let signals = Signals { delay: earliest.since(now.mono), grace: Duration::MAX };
                self.end_container(now, &key, Why::Killed, signals, out);
            } else {
                self.open_requests.waiting.insert(key, earliest);
            }
        }
    }

    /// The end of one task of a group ends the others, so each waits for the clients of all.
    fn longest_in_group(
        &self,
        key: &TaskKey,
        time: fn(&Self, &Task) -> Option<Duration>,
    ) -> Duration {
        let Some(task) = self.tasks.get(key).filter(|task| task.pid().is_some()) else {
            return Duration::ZERO;
        };
        let group = self.group_of(key);
        let tasks = group.iter().filter_map(|key| self.tasks.get(key)).chain([task]);
        tasks.filter_map(|task| time(self, task)).max().unwrap_or_default()
    }

    /// The time that load balancers get to withdraw a task.
    fn kill_delay(&self, task: &Task) -> Option<Duration> {
        let has_clients = task.spec.has_ports || task.is_reached_by_name();
        task.spec.kill_delay.or(has_clients.then_some(self.config.kill_delay))
    }

    /// The time that a task's open requests get at most.
    fn request_limit(&self, task: &Task) -> Option<Duration> {
        let timeout = *self.open_requests.routed.get(&task.spec.key)?;
        // Without TASK_KILLING, gateways would go on sending requests.
        let framework = self.frameworks.get(&task.spec.key.framework)?;
        framework.killing_state.then(|| task.spec.kill_delay_max.unwrap_or(timeout))
    }
}
