//! A custom executor opens its stream of events, for the first time or again.

use std::collections::BTreeSet;
use std::sync::Arc;

use meros_proto::caller::Caller;
use meros_proto::ids::TaskId;
use meros_proto::time::Now;
use meros_proto::v1::task_status::Reason;

use super::confined::CALL_BYTES_MAX;
use super::talk::{Call, FromExecutor, Refusal, Reported, ToExecutor};
use super::{Executor, ExecutorKey, Kind, Stage};
use crate::dispatch::{Agent, Out};
use crate::effect::{Effect, ToMaster};
use crate::run::dropped_or_lost;
use crate::status::Status;
use crate::task::{Phase, TaskKey};

impl Agent {
    /// Answers a call of an executor, and does what it asks for.
    pub(crate) fn hear_executor(&mut self, now: Now, said: FromExecutor, out: &mut Out) {
        let FromExecutor { caller, from: key, call, answer } = said;
        let admitted = self.admitted(&caller, &key, &call);
        out.effect(Effect::Answer(answer, admitted));
        if admitted.is_err() {
            return;
        }
        match call {
            Call::Subscribe { stream, tasks, updates } => {
                self.subscribe(now, &key, stream, tasks, updates, out);
            }
            Call::Update(reported) => self.take_update(now, &key, reported, out),
            Call::Message(data) => {
                // Best effort: without a master it is lost.
                if let Some(session) = self.link.registered() {
                    let message = ToMaster::ExecutorMessage { executor: key, data };
                    out.effect(Effect::ToMaster { session, message });
                }
            }
        }
    }

    /// In the order of Mesos.
    fn admitted(&self, caller: &Caller, key: &ExecutorKey, call: &Call) -> Result<(), Refusal> {
        // Default executors are the agent itself, and make no calls.
        let custom = |executor: &&Executor| executor.spec.kind == Kind::Custom;
        match self.executors.get(key).filter(custom) {
            None if !self.frameworks.contains_key(&key.framework) => {
                Err(Refusal::FrameworkNotFound)
            }
            None => Err(Refusal::ExecutorNotFound),
            Some(executor)
                if !caller.claims.is_empty()
                    && caller.claims != key.claims(&executor.container) =>
            {
                Err(Refusal::NotItself)
            }
            Some(executor)
                if executor.stream.is_none() && !matches!(call, Call::Subscribe { .. }) =>
            {
                Err(Refusal::NotSubscribed)
            }
            Some(executor)
                if executor.spec.is_confined
                    && matches!(call, Call::Message(data) if data.len() > CALL_BYTES_MAX) =>
            {
                Err(Refusal::TooLarge)
            }
            Some(_) => Ok(()),
        }
    }

    fn subscribe(
        &mut self,
        now: Now,
        key: &ExecutorKey,
        stream: u64,
        tasks: Vec<TaskId>,
        updates: Vec<Reported>,
        out: &mut Out,
    ) {
        if let Some(before) = self.executors.connect(key, Some(stream)) {
            out.effect(Effect::CloseExecutor { stream: before });
        }
        let (Some(executor), Some(framework), Some(agent)) =
            (self.executors.get_mut(key), self.frameworks.get(&key.framework), self.id.clone())
        else {
            return;
        };
        if executor.is_ending() {
            // It missed the word, or hasn't taken it in. What it has to say still counts.
            out.effect(Effect::ToExecutor { stream, event: ToExecutor::Shutdown });
            return updates.into_iter().for_each(|update| self.take_update(now, key, update, out));
        }
        executor.stage = Stage::Ready;
        let event = ToExecutor::Subscribed {
            executor: Arc::clone(&executor.spec),
            framework: Arc::clone(framework),
            agent,
            container: executor.container.clone(),
        };
        out.effect(Effect::ToExecutor { stream, event });
        for update in updates {
            self.take_update(now, key, update, out);
        }
        self.find_what_never_arrived(now, key, &tasks.into_iter().collect(), out);
        self.deliver(now, key, out);
    }

    /// Of the tasks that the executor was given, and never spoke of, it names those that it has. The
    /// others were lost on the way. Kills are asked for again.
    fn find_what_never_arrived(
        &mut self,
        now: Now,
        key: &ExecutorKey,
        named: &BTreeSet<TaskId>,
        out: &mut Out,
    ) {
        let Some(executor) = self.executors.get(key) else { return };
        let aware = self.is_partition_aware(&key.framework);
        let tasks: Vec<TaskKey> = executor.tasks.iter().cloned().collect();
        for task_key in tasks {
            let Some(task) = self.tasks.get(&task_key) else { continue };
            let Phase::Entrusted { kill } = task.phase else { continue };
            if task.updates.said().is_empty() && !named.contains(&task_key.task) {
                let status =
                    Status::of_agent(dropped_or_lost(aware), Reason::AgentRestarted, now.wall)
                        .with_message("The task was lost on its way to the executor");
                self.end(now, &task_key, status, out);
            } else if let Some(stop) = kill {
                let grace = task.grace_in_place_of_its_own(stop);
                let event = ToExecutor::Kill { task: task_key.task, grace };
                self.tell_executor(key, event, out);
            }
        }
    }

    /// A stream broke, or its reader was too slow. The executor may open another.
    pub(crate) fn executor_hung_up(&mut self, stream: u64) {
        if let Some(key) = self.executors.by_stream.get(&stream).cloned() {
            self.executors.connect(&key, None);
        }
    }
}
