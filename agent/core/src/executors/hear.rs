//! What a custom executor says of its tasks, and what the framework wants of them.

use std::time::Duration;

use bytes::Bytes;
use meros_proto::task_state::is_terminal;
use meros_proto::time::Now;
use meros_proto::v1::task_status::Reason;

use super::talk::{Reported, ToExecutor};
use super::{ExecutorKey, Kind, confined};
use crate::containers::killed_during_launch;
use crate::dispatch::{Agent, Out, info};
use crate::record::Record;
use crate::status::Update;
use crate::task::{Phase, Stop, TaskKey, Why};

impl Agent {
    /// Takes in an update, and says so once it is on record.
    pub(super) fn take_update(
        &mut self,
        now: Now,
        from: &ExecutorKey,
        reported: Reported,
        out: &mut Out,
    ) {
        let Reported { task, update } = reported;
        let key = TaskKey { framework: from.framework.clone(), task };
        let event = ToExecutor::Acknowledged { task: key.task.clone(), uuid: update.uuid };
        let is_news = self.tasks.get(&key).is_some_and(|task| {
            let is_its_own = task.spec.executor.as_ref().is_some_and(|one| one.key == *from);
            let has_it = matches!(task.phase, Phase::Entrusted { .. });
            is_its_own && has_it && task.updates.said().iter().all(|one| one.uuid != update.uuid)
        });
        // Otherwise it is said for the second time, or of a task that is over: what is on record
        // stands, and the executor is to put its mind at rest.
        if !is_news {
            info(
                out,
                format!("executor {from} repeats itself, or speaks of a task that it hasn't"),
            );
        } else if let Some(update) = self.permitted(now, from, &key, update, out) {
            let status = self.as_drained(&key, update.status);
            let update = Update { status, ..update };
            match is_terminal(update.status.state) {
                true => self.end_with(now, &key, update, out),
                false => self.report_update(now, &key, update, out),
            }
        }
        self.tell_executor(from, event, out);
    }

    /// What counts of an update. A confined executor that goes beyond its limits is shut down.
    fn permitted(
        &mut self,
        now: Now,
        from: &ExecutorKey,
        key: &TaskKey,
        update: Update,
        out: &mut Out,
    ) -> Option<Update> {
        if !self.executors.get(from)?.spec.is_confined {
            return Some(update);
        }
        let restricted = confined::restrict(self.tasks.get(key)?, update);
        if let Err(why) = restricted {
            info(out, format!("executor {from} {why}"));
            self.shut_down_executor(now, from, Reason::ContainerLimitation, out);
        }
        restricted.ok()
    }

    /// The framework has data for an executor. Lost when that doesn't listen.
    pub(crate) fn pass_message(&mut self, to: &ExecutorKey, data: Bytes, out: &mut Out) {
        match self.executors.get(to) {
            Some(executor) if executor.stream.is_some() => {
                self.counters.messages += 1;
                self.tell_executor(to, ToExecutor::Message(data), out);
            }
            _ => {
                self.counters.lost_messages += 1;
                info(out, format!("a message for executor {to} is lost: it does not listen"));
            }
        }
    }

    /// Ends a task that has an executor, if that is to be asked or the task still waits for it.
    /// `false`: it is to be ended as others are.
    pub(crate) fn kill_in_executor(
        &mut self,
        now: Now,
        key: &TaskKey,
        why: Why,
        grace: Option<Duration>,
        out: &mut Out,
    ) -> bool {
        let Some(task) = self.tasks.get_mut(key) else { return false };
        let Some(executor) = task.spec.executor.clone() else { return false };
        match &mut task.phase {
            Phase::Queued => {
                let group = task.group;
                self.withdraw(now, &executor.key, key, group, out);
                true
            }
            Phase::Entrusted { kill } => {
                // On record for an executor that is away, and in case that the agent goes.
                let why = kill.map_or(why, |before| before.why);
                let stop =
                    Stop { why, since: now.wall, grace: grace.unwrap_or(task.spec.kill_grace) };
                if kill.is_none_or(|before| before.grace != stop.grace) {
                    out.persist(Record::Stopping { task: key.clone(), stop });
                }
                *kill = Some(stop);
                let event = ToExecutor::Kill { task: key.task.clone(), grace };
                self.tell_executor(&executor.key, event, out);
                true
            }
            // Mesos's default executor doesn't hear of a second kill.
            Phase::Stopping { .. } => executor.kind == Kind::Default,
            Phase::Preparing | Phase::Launching | Phase::Running { .. } | Phase::Ended => false,
        }
    }

    /// Ends a task that never reached its executor, and with it all of its group.
    fn withdraw(
        &mut self,
        now: Now,
        executor: &ExecutorKey,
        key: &TaskKey,
        group: Option<u64>,
        out: &mut Out,
    ) {
        let mut keys = vec![key.clone()];
        if let (Some(_), Some(executor)) = (group, self.executors.get(executor)) {
            let of_group = |key: &&TaskKey| self.tasks.get(*key).is_some_and(|t| t.group == group);
            keys = executor.queue.iter().filter(of_group).cloned().collect();
        }
        for key in keys {
            self.end(now, &key, killed_during_launch(now), out);
        }
    }
}
