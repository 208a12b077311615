//! Registration of agents: new ones, re-registration with running tasks, and refusal.
//!
//! Agents are the authority on their tasks: reported tasks are added, tasks that aren't reported
//! any more are dropped, and kills are repeated.

use std::collections::BTreeSet;
use std::sync::Arc;

use meros_proto::ids::{AgentId, FrameworkId, TaskId};
use meros_proto::resources::{Resources, Role};
use meros_proto::task_state::is_terminal;
use meros_proto::time::Now;
use meros_proto::v1::task_status::{Reason, Source};
use meros_proto::v1::{OperationState, TaskState};

use crate::agents::{Agent, Pings};
use crate::allocator::AllocatorInput;
use crate::arena::{AgentIx, FrameworkIx};
use crate::frameworks::Framework;
use crate::input::{AgentRegister, FrameworkReport, LinkRef, OperationReport, TaskReport};
use crate::model::{AgentSpec, GeneratedStatus, Status, Task};
use crate::output::{AgentMessage, Effect, Notice, SchedulerEvent};
use crate::registry::ops::{AgentAdmitted, AgentReachable};
use crate::tasks::{Archive, LiveTask, MasterUpdate};
use crate::timers::Timer;
use crate::{Master, Out};

const UNKNOWN_TASK: &str = "Task is unknown to the agent that registered again";

/// A registration in progress.
struct Registration {
    index: AgentIx,
    id: AgentId,
    /// The agent was known before.
    again: bool,
    was_unreachable: bool,
}

/// Why an agent is refused.
struct Rejection {
    reason: String,
    /// The agent's id is no longer valid, so it must kill its tasks.
    must_shut_down: bool,
}

impl Master {
    pub(crate) fn register_agent(&mut self, now: Now, register: AgentRegister, out: &mut Out) {
        let AgentRegister {
            caller,
            link,
            agent_id,
            spec,
            boot_id,
            tasks,
            frameworks,
            operations,
            executors,
            ..
        } = register;
        if self.agents.on_link(link).is_some() {
            self.drop_agent_message(link, "Register", "the link is registered already", out);
            return;
        }
        if let Some(rejection) = self.rejection(agent_id.as_ref(), &spec) {
            return refuse(link, &spec, rejection, out);
        }
        let rival = (&*boot_id, caller.peer.map(|peer| peer.ip()));
        if let Some(reason) =
            agent_id.as_ref().and_then(|id| self.duplicate_error(now, id, rival, out))
        {
            return refuse(link, &spec, Rejection { reason, must_shut_down: false }, out);
        }
        let settlement = agent_id.as_ref().and_then(|id| self.settlement_of(id));
        let registration = match agent_id {
            Some(id) => self.reregister(now, id, spec, link, out),
            None => self.new_agent(now, spec, link, out),
        };
        if let Some(agent) = self.agents.get_mut(registration.index) {
            // The one that was refused may be the one that registers now.
            agent.duplicate.take_if(|_| agent.boot_id != boot_id);
            agent.boot_id = boot_id;
        }
        self.bind_agent(&registration.id, out);
        self.agents.dead_hosts.remove(&registration.id);
        self.timers.set(Timer::Ping(registration.index), now.mono + self.config.ping_interval);

        let removed_frameworks = self.removed_among(&tasks, &frameworks, &operations);
        out.effect(Effect::ToAgent {
            link,
            message: AgentMessage::Registered {
                agent: registration.id.clone(),
                master: self.config.master_id.clone(),
                ping_interval: self.config.ping_interval,
                ping_timeouts: self.config.ping_timeouts,
                removed_frameworks,
            },
        });
        self.kill_lost_tasks(registration.index, &tasks, &executors, out);
        for report in frameworks {
            self.add_reported_framework(now, registration.index, report, out);
        }
        self.add_reported_operations(registration.index, operations);
        self.reconcile_tasks(now, &registration, tasks, out);
        settlement.into_iter().for_each(|effect| out.effect(effect));
        self.reconcile_executors(now, registration.index, executors, out);
        self.offer_if_active(now, registration.index);
        self.agent_feed.mark(&registration.id);
        self.begin_drain(now, registration.index, out);
        self.update_unavailability(registration.index);
        self.log_registration(&registration, out);
    }

    /// Why the registration is refused; `None`: it isn't.
    fn rejection(&self, id: Option<&AgentId>, spec: &AgentSpec) -> Option<Rejection> {
        let registry = self.registry.state();
        if let Some(id) = id.filter(|id| registry.is_gone(id)) {
            return Some(Rejection {
                reason: format!("agent {id} was marked gone"),
                must_shut_down: true,
            });
        }
        if let Some(id) = id.filter(|id| self.is_foreign_id(id, spec)) {
            let reason = format!(
                "agent {id} has registered with another certificate: if that is lost, \
                 `meros agent remove {id}` lets the host start as a new agent"
            );
            return Some(Rejection { reason, must_shut_down: false });
        }
        if let Some(reason) = self.domain_error(spec) {
            return Some(Rejection { reason: reason.to_owned(), must_shut_down: false });
        }
        // An agent that was registered, and may run tasks that were declared lost, must kill them.
        // A new agent waits until the machine is up.
        let is_down = registry.maintenance().is_down(&spec.hostname, &spec.ip_text());
        let reason = "its machine is down for maintenance".to_owned();
        is_down.then_some(Rejection { reason, must_shut_down: id.is_some() })
    }

    fn log_registration(&mut self, registration: &Registration, out: &mut Out) {
        let again = registration.again || registration.was_unreachable;
        match again {
            true => self.counters.agent_reregistrations += 1,
            false => self.counters.agent_registrations += 1,
        }
        let Some(agent) = self.agents.get(registration.index) else { return };
        out.effect(Effect::Notice(Notice::AgentRegistered {
            agent: registration.id.clone(),
            hostname: Arc::clone(&agent.spec.hostname),
            again,
        }));
    }

    /// Registers an agent without an id. If a disconnected agent had the same address, this is the
    /// same agent after it lost its work directory, and its tasks are lost.
    fn new_agent(
        &mut self,
        now: Now,
        spec: AgentSpec,
        link: LinkRef,
        out: &mut Out,
    ) -> Registration {
        if let Some(index) = self.agents.disconnected_at(&spec) {
            self.remove_agent(now, index, "a new agent registered at its address", out);
        }
        self.expire_predecessor(now, &spec, out);
        let mut id = self.registry.new_agent_id(out);
        // An agent may have registered with an id that nobody gave it.
        while self.registry.state().holders().of(&id).is_some() {
            id = self.registry.new_agent_id(out);
        }
        self.record(AgentAdmitted { agent: id.clone(), info: spec.raw.clone() }, out);
        self.add_agent(now, id, spec, link, out)
    }

    /// Re-registers an agent that got its id from this or an earlier master.
    fn reregister(
        &mut self,
        now: Now,
        id: AgentId,
        spec: AgentSpec,
        link: LinkRef,
        out: &mut Out,
    ) -> Registration {
        let spec = spec.labelled(self.registry.state().labels(&id));
        let Some(index) = self.agents.by_id.get(&id).copied() else {
            let again = self.awaits_agent(&id);
            let was_unreachable = self.registry.state().unreachable_since(&id).is_some();
            self.readmit(&id, &spec, out);
            let registration = self.add_agent(now, id, spec, link, out);
            return Registration { again, was_unreachable, ..registration };
        };
        self.readmit(&id, &spec, out);
        // We may not have noticed yet that the old link is broken.
        self.disconnect_agent(now, index, out);
        if let Some(agent) = self.agents.get_mut(index) {
            let changed =
                agent.spec.resources != spec.resources || agent.spec.attributes != spec.attributes;
            if changed {
                let total = spec.resources.clone();
                self.allocator.handle(now, AllocatorInput::AgentChanged { agent: index, total });
            }
            agent.spec = Arc::new(spec);
            agent.reregistered = Some(now.wall);
            agent.pings = Pings::default();
        }
        self.describe_agent(now, index);
        self.agents.set_link(index, Some(link));
        self.publish_agent(index, out);
        Registration { index, id, again: true, was_unreachable: false }
    }

    /// Updates the registry for a returning agent. An unchanged agent needs no write, so that a new
    /// leading master doesn't write down the whole cluster again.
    fn readmit(&mut self, id: &AgentId, spec: &AgentSpec, out: &mut Out) {
        let registry = self.registry.state();
        let (agent, info) = (id.clone(), spec.own_info().clone());
        if registry.unreachable_since(id).is_some() {
            self.record(AgentReachable { agent, info }, out);
        } else if registry.admitted().get(id).is_none_or(|known| known.info != info) {
            self.record(AgentAdmitted { agent, info }, out);
        }
    }

    /// Adds an admitted agent that isn't registered.
    fn add_agent(
        &mut self,
        now: Now,
        id: AgentId,
        spec: AgentSpec,
        link: LinkRef,
        out: &mut Out,
    ) -> Registration {
        let added = (spec.resources.clone(), spec.can("MULTI_ROLE"), spec.can("HIERARCHICAL_ROLE"));
        let (total, multi_role, hierarchical_role) = added;
        let index = self.agents.insert(Agent::new(id.clone(), spec, link, now.wall));
        self.allocator.handle(
            now,
            AllocatorInput::AgentAdded { agent: index, total, multi_role, hierarchical_role },
        );
        self.describe_agent(now, index);
        self.publish_agent(index, out);
        Registration { index, id, again: false, was_unreachable: false }
    }

    fn removed_among(
        &self,
        tasks: &[TaskReport],
        frameworks: &[FrameworkReport],
        operations: &[OperationReport],
    ) -> Vec<FrameworkId> {
        let reported: BTreeSet<_> = tasks
            .iter()
            .map(|task| &task.framework)
            .chain(frameworks.iter().map(|one| &one.id))
            .chain(operations.iter().map(|one| &one.framework))
            .collect();
        reported.into_iter().filter(|id| self.registry.state().is_removed(id)).cloned().collect()
    }

    /// Adds an unknown framework as recovered: it may still subscribe. If a known one has changed,
    /// the agent gets the new FrameworkInfo.
    fn add_reported_framework(
        &mut self,
        now: Now,
        agent: AgentIx,
        report: FrameworkReport,
        out: &mut Out,
    ) {
        let FrameworkReport { id, mut spec } = report;
        if self.registry.state().is_removed(&id) {
            return;
        }
        match self.frameworks.find(&id) {
            Some((_, known)) if known.spec.raw != spec.raw => {
                let framework_info = known.spec.raw.clone();
                let message = AgentMessage::UpdateFramework { framework: id, framework_info };
                self.agents.send(agent, message, out);
            }
            Some(_) => {}
            None => {
                spec.set_id(&id);
                let index = self.add_framework(now, Framework::new(id, spec, now.wall));
                self.publish_framework(index, true, out);
            }
        }
    }

    fn reconcile_tasks(
        &mut self,
        now: Now,
        registration: &Registration,
        reports: Vec<TaskReport>,
        out: &mut Out,
    ) {
        let Some(agent) = self.agents.get(registration.index) else { return };
        let mut missing = agent.tasks.clone();
        for report in reports {
            let Some((index, _)) = self.frameworks.find(&report.framework) else {
                // The framework was removed, and the agent knows it by now; or it reported
                // tasks without their framework.
                continue;
            };
            match missing.remove(&(index, report.id.clone())) {
                true => self.confirm_task(now, index, &report, out),
                false => self.add_reported_task(now, registration, index, report, out),
            }
        }
        let has_left_tasks =
            registration.was_unreachable && !self.unreachable_tasks_of(&registration.id).is_empty();
        let Some(agent) = self.agents.get_mut(registration.index) else { return };
        agent.unconfirmed_tasks = missing;
        agent.has_unconfirmed_return |= has_left_tasks;
        if !agent.unconfirmed_tasks.is_empty()
            || !agent.unconfirmed_operations.is_empty()
            || agent.has_unconfirmed_return
        {
            self.ping(now, registration.index, out);
        }
    }

    /// The agent has answered a ping on the link on which it registered, so its registration was
    /// current: what it didn't report is lost.
    ///
    /// The registration alone doesn't prove that. It may be an old attempt of the agent, or of its
    /// previous process, that the network delivered late.
    pub(crate) fn confirm_registration(&mut self, now: Now, agent: AgentIx, out: &mut Out) {
        let Some(known) = self.agents.get(agent) else { return };
        let is_confirmed = known.unconfirmed_tasks.is_empty()
            && known.unconfirmed_operations.is_empty()
            && known.unconfirmed_executors.is_empty()
            && !known.has_unconfirmed_return;
        self.agents.queue_drain_check(agent);
        if is_confirmed {
            return;
        }
        let Some(known) = self.agents.get_mut(agent) else { return };
        let operations = std::mem::take(&mut known.unconfirmed_operations);
        let returned = std::mem::take(&mut known.has_unconfirmed_return).then(|| known.id.clone());
        for (index, task) in std::mem::take(&mut known.unconfirmed_tasks) {
            self.drop_missing_task(now, index, &task, out);
        }
        if let Some(id) = returned {
            // As a reconciliation would answer.
            let made = MasterUpdate {
                state: TaskState::TaskGone,
                reason: Reason::Reconciliation,
                message: UNKNOWN_TASK,
            };
            self.end_unreachable_tasks(now, &id, &made, out);
        }
        let message = "Operation is unknown to the agent that registered again";
        self.lose_operations(operations, OperationState::OperationDropped, message, out);
        self.remove_unconfirmed_executors(now, agent);
    }

    /// The agent reported a known task: updates its state, and repeats a pending kill.
    fn confirm_task(&mut self, now: Now, index: FrameworkIx, report: &TaskReport, out: &mut Out) {
        self.learn_task_state(now, index, &report.id, report.state, out);
        self.resend_kill(index, &report.id, out);
    }

    /// The agent doesn't have the task. The message that started or ended it was lost with the
    /// link.
    fn drop_missing_task(&mut self, now: Now, index: FrameworkIx, task: &TaskId, out: &mut Out) {
        let made = MasterUpdate {
            state: TaskState::TaskDropped,
            reason: Reason::Reconciliation,
            message: UNKNOWN_TASK,
        };
        self.end_task(now, index, task, &made, out);
        self.archive_task(now, index, task, Archive::Completed);
    }

    /// Adds a task that the master doesn't know: it is from before the master's start, or its agent
    /// was unreachable.
    fn add_reported_task(
        &mut self,
        now: Now,
        registration: &Registration,
        index: FrameworkIx,
        report: TaskReport,
        out: &mut Out,
    ) {
        let Some(framework) = self.frameworks.all.get_mut(index) else { return };
        if framework.tasks.contains_key(&report.id) {
            // The task was launched again elsewhere while this agent was disconnected. The later
            // launch counts.
            out.effect(Effect::Notice(Notice::AgentMessageDropped {
                agent: Some(registration.id.clone()),
                message: "Register",
                reason: format!("task {} runs on another agent", report.id),
            }));
            return;
        }
        let returned = framework.take_unreachable(&report.id);
        let role = role_of(&report.resources, framework);
        let mut statuses = returned.map_or_else(Vec::new, |task| task.statuses.clone());
        statuses.reserve_exact(1);
        statuses.extend(report.status.map(|status| Status::Forwarded {
            state: status.state,
            timestamp: status.timestamp,
            raw: status.kept,
        }));
        let task = Task {
            info: self.patterns.pack(&report.name, &report.raw),
            id: report.id,
            name: report.name,
            framework: report.framework,
            agent: registration.id.clone(),
            executor: report.executor,
            resources: report.resources.allocated_to(&role),
            role,
            state: report.state,
            statuses,
            started: report.started,
        };
        if registration.was_unreachable && !is_terminal(task.state) {
            let status = reregistered_status(now, &task);
            framework.send(SchedulerEvent::Update(Status::Generated(Arc::new(status))), out);
        }
        let live = LiveTask::new(task, &report.raw, registration.index);
        if live.uses_resources {
            self.allocator.handle(
                now,
                AllocatorInput::Claimed {
                    framework: index,
                    role: live.task.role.clone(),
                    agent: registration.index,
                    resources: live.task.resources.non_shared(),
                },
            );
        }
        self.add_task(index, live, out);
    }

    /// Repeats a kill that may have been lost with the link.
    fn resend_kill(&self, index: FrameworkIx, task: &TaskId, out: &mut Out) {
        let Some(framework) = self.frameworks.all.get(index) else { return };
        let Some(live) = framework.tasks.get(task) else { return };
        let Some(kill) = live.kill.filter(|_| !is_terminal(live.task.state)) else { return };
        let message = AgentMessage::KillTask {
            framework: framework.id.clone(),
            task: task.clone(),
            grace: kill.grace,
        };
        self.agents.send(live.agent, message, out);
    }
}

/// Refuses the registration, and closes the link.
fn refuse(link: LinkRef, spec: &AgentSpec, rejection: Rejection, out: &mut Out) {
    let Rejection { reason, must_shut_down } = rejection;
    let hostname = Arc::clone(&spec.hostname);
    out.effect(Effect::Notice(Notice::AgentRefused { hostname, reason: reason.clone() }));
    let message = match must_shut_down {
        true => AgentMessage::Shutdown { reason },
        false => AgentMessage::Refused { reason, fatal: false },
    };
    out.effect(Effect::ToAgent { link, message });
    out.effect(Effect::CloseLink { link });
}

/// The role of a task's allocation. Every launched task has one.
fn role_of(resources: &Resources, framework: &Framework) -> Role {
    let allocated = resources.iter().find_map(|one| one.allocation_role());
    allocated.or(framework.spec.roles.first()).cloned().unwrap_or_else(Role::star)
}

/// The status update for a task whose unreachable agent re-registered.
fn reregistered_status(now: Now, task: &Task) -> GeneratedStatus {
    GeneratedStatus {
        task: Arc::from(task.id.as_str()),
        agent: Some(task.agent.clone()),
        executor: task.executor.clone(),
        state: task.state,
        source: Source::Master,
        reason: Some(Reason::AgentReregistered),
        message: "Unreachable agent re-registered".to_owned(),
        timestamp: now.wall,
        unreachable_time: None,
        details: task.last_forwarded(),
    }
}
