//! Requests to frameworks to end tasks themselves, and their answers.
//!
//! Drains and preemption make the requests, and decide what happens at the deadline. This component
//! delivers them: at the end of each round, and again after each subscription. A request ends with
//! its task. Only frameworks that have opted in may be asked.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use meros_proto::extension::eviction::Reason;
use meros_proto::extension::{self, event};
use meros_proto::ids::TaskId;
use meros_proto::time::Mono;

use crate::Out;
use crate::arena::FrameworkIx;
use crate::frameworks::Frameworks;
use crate::output::SchedulerEvent;

/// A framework's answer for one task.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct EvictionAnswer {
    /// The framework won't end the task.
    pub refused: bool,
    /// What the task waits for, or why it has to stay.
    pub message: Arc<str>,
}

#[derive(Debug)]
struct Request {
    reason: Reason,
    deadline: Mono,
    message: String,
    answer: Option<EvictionAnswer>,
}

#[derive(Debug, Default)]
pub(crate) struct Evictions {
    open: BTreeMap<FrameworkIx, BTreeMap<TaskId, Request>>,
    /// Tasks whose request was made or withdrawn since the last round.
    unsent: BTreeMap<FrameworkIx, BTreeSet<TaskId>>,
    /// Preemptions that were refused, and inquiries that were answered, since they were last taken.
    decisions: Vec<(FrameworkIx, TaskId)>,
}

impl Evictions {
    /// Asks that a task ends by `deadline`. Replaces an earlier request, except that a preemption
    /// doesn't replace a drain.
    pub(crate) fn request(
        &mut self,
        framework: FrameworkIx,
        task: &TaskId,
        reason: Reason,
        message: String,
        deadline: Mono,
    ) {
        let open = self.open.entry(framework).or_default();
        let earlier = open.get(task);
        if earlier.is_some_and(|it| it.reason == Reason::Drain && reason != Reason::Drain) {
            return;
        }
        let answer = earlier.filter(|it| it.reason == reason).and_then(|it| it.answer.clone());
        open.insert(task.clone(), Request { reason, deadline, message, answer });
        self.unsent.entry(framework).or_default().insert(task.clone());
    }

    /// Withdraws the task's request, if it has this reason.
    pub(crate) fn withdraw(&mut self, framework: FrameworkIx, task: &TaskId, reason: Reason) {
        if self.reason_of(framework, task) == Some(reason) {
            self.forget(framework, task);
            self.unsent.entry(framework).or_default().insert(task.clone());
        }
    }

    /// The reason of the task's open request.
    pub(crate) fn reason_of(&self, framework: FrameworkIx, task: &TaskId) -> Option<Reason> {
        Some(self.open.get(&framework)?.get(task)?.reason)
    }

    /// The framework's latest answer to the task's open request.
    pub(crate) fn answer_of(
        &self,
        framework: FrameworkIx,
        task: &TaskId,
    ) -> Option<&EvictionAnswer> {
        self.open.get(&framework)?.get(task)?.answer.as_ref()
    }

    /// The tasks whose preemption was refused, or whose inquiry was answered, since the last call.
    /// Their requests are still open.
    pub(crate) fn take_decisions(&mut self) -> Vec<(FrameworkIx, TaskId)> {
        std::mem::take(&mut self.decisions)
    }

    /// Ignores an answer without an open request: it may have crossed the withdrawal.
    pub(super) fn answer(&mut self, framework: FrameworkIx, task: TaskId, answer: EvictionAnswer) {
        let request = self.open.get_mut(&framework).and_then(|open| open.get_mut(&task));
        let Some(request) = request else { return };
        let is_new = request.answer.as_ref().map(|it| it.refused) != Some(answer.refused);
        let decides = match request.reason {
            Reason::Preemption => answer.refused,
            Reason::PreemptionInquiry => true,
            Reason::Drain | Reason::Unspecified => false,
        };
        if is_new && decides {
            self.decisions.push((framework, task));
        }
        request.answer = Some(answer);
    }

    /// The task has left the master's tables.
    pub(crate) fn forget(&mut self, framework: FrameworkIx, task: &TaskId) {
        if let Some(open) = self.open.get_mut(&framework) {
            open.remove(task);
            if open.is_empty() {
                self.open.remove(&framework);
            }
        }
    }

    /// The framework has subscribed. It may be a new process, which has to answer anew.
    pub(super) fn repeat_to(&mut self, framework: FrameworkIx) {
        let Some(open) = self.open.get_mut(&framework) else { return };
        open.values_mut().for_each(|request| request.answer = None);
        self.unsent.entry(framework).or_default().extend(open.keys().cloned());
    }

    /// Sends what has changed.
    pub(crate) fn flush(&mut self, now: Mono, frameworks: &Frameworks, out: &mut Out) {
        for (index, tasks) in std::mem::take(&mut self.unsent) {
            let framework = frameworks.all.get(index);
            let Some(framework) = framework.filter(|it| it.spec.capabilities.evictions) else {
                continue;
            };
            let mut evictions = extension::Evictions::default();
            for task in tasks {
                let Some(live) = framework.tasks.get(&task) else { continue };
                match self.open.get(&index).and_then(|open| open.get(&task)) {
                    Some(request) => evictions.requested.push(extension::Eviction {
                        task_id: task.to_string(),
                        agent_id: live.task.agent.to_string(),
                        reason: request.reason.into(),
                        remaining_ms: u64::try_from(request.deadline.since(now).as_millis())
                            .unwrap_or(u64::MAX),
                        message: request.message.clone(),
                    }),
                    None => evictions.withdrawn.push(task.to_string()),
                }
            }
            if evictions != extension::Evictions::default() {
                let event = SchedulerEvent::Extension(event::Message::Evictions(evictions));
                framework.send(event, out);
            }
        }
    }
}
