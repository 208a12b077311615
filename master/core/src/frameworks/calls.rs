//! Scheduler calls other than SUBSCRIBE: checks and effects.
//!
//! The answer 202 only means that the call was accepted. Later errors are reported on the event
//! stream, or not at all, as in Mesos.

use std::time::Duration;

use bytes::Bytes;
use meros_proto::ids::{AgentId, ExecutorId, TaskId};
use meros_proto::time::Now;

use crate::allocator::AllocatorInput;
use crate::arena::FrameworkIx;
use crate::frameworks::Connection;
use crate::input::{Call, SchedulerCall};
use crate::output::{AgentMessage, Answer, Effect, Notice, Refusal};
use crate::tasks::Kill;
use crate::{Master, Out};

impl Master {
    pub(crate) fn call(&mut self, now: Now, call: Call, out: &mut Out) {
        let to = call.reply;
        let reply = |answer, out: &mut Out| {
            if let Some(to) = to {
                out.effect(Effect::Reply { to, answer });
            }
        };
        match self.check_call(&call) {
            Ok(index) => {
                self.counters.calls.count(&call.call);
                if let SchedulerCall::UpdateFramework { framework } = call.call {
                    let answer = match self.update_framework(now, index, framework, out) {
                        Ok(()) => Answer::Done,
                        Err(refusal) => Answer::Refused(refusal),
                    };
                    return reply(answer, out);
                }
                reply(Answer::Accepted, out);
                self.execute_call(now, index, call, out);
            }
            Err(refusal) => reply(Answer::Refused(refusal), out),
        }
    }

    /// Does the checks that need the master's state, in Mesos's order.
    fn check_call(&self, call: &Call) -> Result<FrameworkIx, Refusal> {
        let Some((index, framework)) = self.frameworks.find(&call.framework) else {
            return Err(Refusal::FrameworkNotFound);
        };
        if let Some(caller) = &call.caller.principal
            && Some(caller) != framework.spec.principal.as_ref()
        {
            return Err(Refusal::PrincipalMismatch {
                caller: caller.clone(),
                framework: framework.spec.principal.clone().unwrap_or_default(),
            });
        }
        let Connection::Connected { stream_id, .. } = &framework.connection else {
            return Err(Refusal::NotSubscribed);
        };
        match &call.stream_id {
            None => Err(Refusal::StreamIdMissing),
            Some(given) if given != stream_id.as_str() => Err(Refusal::StreamIdMismatch {
                given: given.clone(),
                framework: call.framework.clone(),
            }),
            Some(_) => match &call.call {
                SchedulerCall::Unsupported { name } => Err(Refusal::NotImplemented(name)),
                _ => Ok(index),
            },
        }
    }

    fn execute_call(&mut self, now: Now, index: FrameworkIx, call: Call, out: &mut Out) {
        use SchedulerCall as Kind;
        if let Kind::Accept { .. }
        | Kind::Decline { .. }
        | Kind::Revive { .. }
        | Kind::Suppress { .. } = call.call
        {
            self.note_answer(now, index);
        }
        match call.call {
            Kind::Accept { offers, operations, filters } => {
                self.accept(now, index, &offers, operations, filters, out);
            }
            Kind::Decline { offers, filters } => {
                self.decline(now, &call.framework, &offers, filters);
            }
            Kind::AnswerInverseOffers { accepted, offers, filters } => {
                self.answer_inverse_offers(now, index, &offers, accepted, filters);
            }
            Kind::Revive { roles } => self.revive(now, index, &roles, out),
            Kind::Suppress { roles } => self.suppress(now, index, &roles, out),
            Kind::Kill { task, agent, grace } => {
                self.kill(now, index, &task, agent.as_ref(), grace, out);
            }
            Kind::Acknowledge { agent, task, uuid } => {
                self.acknowledge(now, index, &agent, task, uuid, out);
            }
            Kind::Reconcile { tasks } => self.reconcile(now, index, tasks, out),
            Kind::AcknowledgeOperation { agent, operation, uuid } => {
                self.acknowledge_operation(index, &agent, operation, uuid, out);
            }
            Kind::ReconcileOperations { operations } => {
                self.reconcile_operations(index, operations, out);
            }
            Kind::Teardown => {
                self.remove_framework(now, index, "its scheduler tore it down", out);
            }
            Kind::Shutdown { executor, agent } => {
                self.shutdown(now, index, &executor, &agent, out);
            }
            Kind::Message { agent, executor, data } => {
                self.message(index, &agent, executor, data, out);
            }
            // Ignored, as by Mesos's built-in allocator.
            Kind::Request => {}
            Kind::Extension(call) => self.extension_call(now, index, *call, out),
            // Already answered.
            Kind::UpdateFramework { .. } | Kind::Unsupported { .. } => {}
        }
    }

    /// REVIVE: the framework wants offers again, and its filters are removed.
    fn revive(&mut self, now: Now, index: FrameworkIx, roles: &[String], out: &mut Out) {
        self.for_roles(now, index, roles, "REVIVE", out, |framework, role| {
            AllocatorInput::Revived { framework, role }
        });
        self.revive_inverse_offers_to(index);
    }

    /// SUPPRESS: the framework wants no more offers. Outstanding ones stay valid.
    fn suppress(&mut self, now: Now, index: FrameworkIx, roles: &[String], out: &mut Out) {
        self.for_roles(now, index, roles, "SUPPRESS", out, |framework, role| {
            AllocatorInput::Suppressed { framework, role }
        });
    }

    /// Passes an input to the allocator for each of the roles, or for all roles if none is named.
    /// If the framework isn't subscribed to one of them, the whole call is dropped without an
    /// error.
    fn for_roles(
        &mut self,
        now: Now,
        index: FrameworkIx,
        names: &[String],
        call: &'static str,
        out: &mut Out,
        input: impl Fn(FrameworkIx, meros_proto::resources::Role) -> AllocatorInput,
    ) {
        let Some(framework) = self.frameworks.all.get(index) else { return };
        let subscribed = &framework.spec.roles;
        let mut roles = Vec::new();
        for name in names {
            match subscribed.iter().find(|role| role.as_str() == name) {
                Some(role) => roles.push(role.clone()),
                None => {
                    let reason = format!("it is not subscribed to role '{name}'");
                    return self.drop_call(index, call, reason, out);
                }
            }
        }
        if names.is_empty() {
            roles.clone_from(subscribed);
        }
        for role in roles {
            self.allocator.handle(now, input(index, role));
        }
    }

    /// KILL: forwards the kill to the agent, and stores it until the task ends, since the message
    /// may be lost with the link. For an unknown task, the scheduler gets its status as in a
    /// reconciliation.
    fn kill(
        &mut self,
        now: Now,
        index: FrameworkIx,
        task: &TaskId,
        agent: Option<&AgentId>,
        grace: Option<Duration>,
        out: &mut Out,
    ) {
        let Some(framework) = self.frameworks.all.get_mut(index) else { return };
        let Some(live) = framework.tasks.get_mut(task) else {
            return self.reconcile_one(now, index, task, agent, out);
        };
        if let Some(agent) = agent
            && *agent != live.task.agent
        {
            let reason = format!("task {task} is on agent {}, not {agent}", live.task.agent);
            return self.drop_call(index, "KILL", reason, out);
        }
        live.kill = Some(Kill { grace });
        let message =
            AgentMessage::KillTask { framework: framework.id.clone(), task: task.clone(), grace };
        self.agents.send(live.agent, message, out);
    }

    /// SHUTDOWN: forwards it to the agent. The executor of a command task has the task's id, and is
    /// ended by killing the task.
    fn shutdown(
        &mut self,
        now: Now,
        index: FrameworkIx,
        executor: &ExecutorId,
        agent: &AgentId,
        out: &mut Out,
    ) {
        let framework = self.frameworks.all.get(index);
        if let (Some(framework), Some(on)) = (framework, self.agents.by_id.get(agent))
            && framework.executors.contains_key(&(*on, executor.clone()))
        {
            let message = AgentMessage::ShutdownExecutor {
                framework: framework.id.clone(),
                executor: executor.clone(),
            };
            return self.agents.send(*on, message, out);
        }
        let task = framework
            .and_then(|framework| framework.tasks.get(executor.as_str()))
            .filter(|live| live.task.executor.is_none() && live.task.agent == *agent)
            .map(|live| live.task.id.clone());
        match task {
            Some(task) => self.kill(now, index, &task, Some(agent), None, out),
            None => {
                let reason = format!("executor {executor} is unknown on agent {agent}");
                self.drop_call(index, "SHUTDOWN", reason, out);
            }
        }
    }

    /// MESSAGE: forwards it to the agent if that is connected.
    fn message(
        &mut self,
        index: FrameworkIx,
        agent: &AgentId,
        executor: ExecutorId,
        data: Bytes,
        out: &mut Out,
    ) {
        let Some(framework) = self.frameworks.all.get(index) else { return };
        match self.agents.connected(agent) {
            Some(on) => {
                self.counters.valid_framework_messages += 1;
                let framework = framework.id.clone();
                let message = AgentMessage::ExecutorMessage { framework, executor, data };
                self.agents.send(on, message, out);
            }
            None => {
                self.counters.invalid_framework_messages += 1;
                self.drop_call(index, "MESSAGE", format!("agent {agent} is not connected"), out);
            }
        }
    }

    /// Logs that an accepted call has no effect.
    pub(crate) fn drop_call(
        &self,
        index: FrameworkIx,
        call: &'static str,
        reason: String,
        out: &mut Out,
    ) {
        let Some(framework) = self.frameworks.all.get(index) else { return };
        let framework = framework.id.clone();
        out.effect(Effect::Notice(Notice::CallDropped { framework, call, reason }));
    }
}
