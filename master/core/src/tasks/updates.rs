//! Status updates from agents to schedulers, and their acknowledgements.
//!
//! The master forwards each update at once. The agent repeats it until it is acknowledged; the
//! master doesn't. Updates also contain the latest state that the agent knows: if it is terminal,
//! the task's resources are freed even while earlier updates wait.

use bytes::Bytes;
use meros_proto::ids::{AgentId, ExecutorId, FrameworkId, TaskId};
use meros_proto::task_state::is_terminal;
use meros_proto::time::Now;
use meros_proto::v1::TaskState;

use crate::arena::{AgentIx, FrameworkIx};
use crate::input::LinkRef;
use crate::model::{Status, StatusReport, Uuid};
use crate::output::{AgentMessage, Effect, Notice, SchedulerEvent};
use crate::tasks::Archive;
use crate::{Master, Out};

impl Master {
    pub(crate) fn update(
        &mut self,
        now: Now,
        link: LinkRef,
        from: &FrameworkId,
        report: StatusReport,
        latest: TaskState,
        out: &mut Out,
    ) {
        let Some((on, _)) = self.agents.on_link(link) else {
            self.counters.invalid_status_updates += 1;
            return self.drop_agent_message(
                link,
                "StatusUpdate",
                "its link is not registered",
                out,
            );
        };
        let Some((index, framework)) = self.frameworks.find(from) else {
            self.counters.invalid_status_updates += 1;
            self.shut_down_if_removed(on, from, out);
            return drop_update(from, &report.task, "the framework is unknown", out);
        };
        let event = SchedulerEvent::Update(Status::Forwarded {
            state: report.state,
            timestamp: report.timestamp,
            raw: report.raw.clone(),
        });
        match framework.stream() {
            Some(_) => framework.send(event, out),
            None => drop_update(from, &report.task, "the framework is not connected", out),
        }
        // The task may have been launched again elsewhere after this agent became unreachable.
        let is_there = framework.tasks.get(&report.task).is_some_and(|live| live.agent == on);
        if let Some(framework) = self.frameworks.all.get_mut(index) {
            framework.has_missed_updates |= framework.stream().is_none();
        }
        match is_there {
            true => {
                self.counters.valid_status_updates += 1;
                self.apply(now, index, &report, latest, out);
            }
            // It is forwarded nevertheless: agents are the authority on their tasks, and this one
            // repeats the update until the scheduler acknowledges it.
            false => self.counters.invalid_status_updates += 1,
        }
    }

    /// Tells an agent to remove a framework that was removed here. Its updates will never be
    /// acknowledged, so the agent would repeat them for ever.
    pub(crate) fn shut_down_if_removed(&mut self, on: AgentIx, from: &FrameworkId, out: &mut Out) {
        if self.registry.state().is_removed(from) {
            self.agents.send(on, AgentMessage::ShutdownFramework { framework: from.clone() }, out);
        }
    }

    fn apply(
        &mut self,
        now: Now,
        index: FrameworkIx,
        report: &StatusReport,
        latest: TaskState,
        out: &mut Out,
    ) {
        let Some(framework) = self.frameworks.all.get_mut(index) else { return };
        let Some(live) = framework.tasks.get_mut(&report.task) else { return };
        let forwarded = report.uuid.map(|uuid| (report.state, uuid));
        // The agent repeats unacknowledged updates, but watchers get each only once.
        let is_news = forwarded.is_none() || live.forwarded != forwarded;
        live.forwarded = forwarded;
        std::sync::Arc::make_mut(&mut live.task).add_status(Status::Forwarded {
            state: report.state,
            timestamp: report.timestamp,
            // Copied, so that data that lives long isn't scattered in memory among the buffers of
            // messages that were freed since.
            raw: Bytes::copy_from_slice(&report.kept),
        });
        let state = if is_terminal(report.state) { report.state } else { latest };
        if is_news {
            self.set_task_state(now, index, &report.task, state);
            let status = || Status::Forwarded {
                state: report.state,
                timestamp: report.timestamp,
                raw: report.raw.clone(),
            };
            self.publish_live_status(index, &report.task, status, out);
        } else {
            self.learn_task_state(now, index, &report.task, state, out);
        }
        // Updates without a uuid aren't acknowledged.
        if is_terminal(report.state) && report.uuid.is_none() {
            self.archive_task(now, index, &report.task, Archive::Completed);
        }
    }

    /// ACKNOWLEDGE: forwards it to the agent. If it is for a terminal update, the task is
    /// completed.
    pub(crate) fn acknowledge(
        &mut self,
        now: Now,
        index: FrameworkIx,
        agent: &AgentId,
        task: TaskId,
        uuid: Uuid,
        out: &mut Out,
    ) {
        let Some(on) = self.agents.connected(agent) else {
            self.counters.invalid_acknowledgements += 1;
            return self.drop_call(
                index,
                "ACKNOWLEDGE",
                format!("agent {agent} is not connected"),
                out,
            );
        };
        self.counters.valid_acknowledgements += 1;
        let Some(framework) = self.frameworks.all.get(index) else { return };
        let ends = framework.tasks.get(&task).is_some_and(|live| {
            live.agent == on
                && live.forwarded.is_some_and(|(state, last)| last == uuid && is_terminal(state))
        });
        let framework = framework.id.clone();
        let message = AgentMessage::AcknowledgeUpdate { framework, task: task.clone(), uuid };
        self.agents.send(on, message, out);
        if ends {
            self.archive_task(now, index, &task, Archive::Completed);
        }
    }

    /// Forwards data from an executor to its scheduler.
    pub(crate) fn executor_message(
        &mut self,
        link: LinkRef,
        framework: &FrameworkId,
        executor: ExecutorId,
        data: Bytes,
        out: &mut Out,
    ) {
        let Some((_, agent)) = self.agents.on_link(link) else {
            return self.drop_agent_message(
                link,
                "ExecutorMessage",
                "its link is not registered",
                out,
            );
        };
        // No agent may pass for the master.
        let is_forged = meros_proto::extension::is_sender(&agent.id, &executor);
        match self.frameworks.find(framework) {
            Some((_, framework)) if framework.stream().is_some() && !is_forged => {
                let agent = agent.id.clone();
                framework.send(SchedulerEvent::Message { agent, executor, data }, out);
                self.counters.valid_executor_messages += 1;
            }
            _ => self.counters.invalid_executor_messages += 1,
        }
    }

    /// An executor exited.
    pub(crate) fn executor_exited(
        &mut self,
        now: Now,
        link: LinkRef,
        framework: &FrameworkId,
        executor: ExecutorId,
        wait_status: i32,
        out: &mut Out,
    ) {
        let Some((on, agent)) = self.agents.on_link(link) else {
            return self.drop_agent_message(
                link,
                "ExecutorExited",
                "its link is not registered",
                out,
            );
        };
        if let Some((index, framework)) = self.frameworks.find(framework) {
            framework.send(
                SchedulerEvent::Failure {
                    agent: agent.id.clone(),
                    executor: Some(executor.clone()),
                    wait_status: Some(wait_status),
                },
                out,
            );
            self.remove_executor(now, index, on, &executor);
        }
    }
}

fn drop_update(framework: &FrameworkId, task: &TaskId, reason: &'static str, out: &mut Out) {
    let (framework, task) = (framework.clone(), task.clone());
    out.effect(Effect::Notice(Notice::UpdateDropped { framework, task, reason }));
}
