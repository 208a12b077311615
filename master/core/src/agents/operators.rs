//! Operator calls for agents: deactivate, drain, reactivate, mark gone.
//!
//! Each is in the registry before it takes effect or is answered, so that it survives failures of
//! the master and the agent. Draining is in [`super::drain`].

use std::sync::Arc;

use meros_proto::ids::{AgentId, TaskId};
use meros_proto::time::Now;
use meros_proto::v1::TaskState;
use meros_proto::v1::task_status::Reason;

use crate::allocator::AllocatorInput;
use crate::arena::{AgentIx, FrameworkIx};
use crate::input::{AgentOrder, ReplyTo};
use crate::model::Status;
use crate::output::{AgentMessage, Answer, Effect, Notice, Refusal, SchedulerEvent};
use crate::registry::Activity;
use crate::registry::ops::{AgentDeactivated, AgentGone, AgentReactivated};
use crate::tasks::MasterUpdate;
use crate::{Master, Out};

/// The status of tasks on an agent that was marked gone.
const GONE: MasterUpdate<'_> = MasterUpdate {
    state: TaskState::TaskGoneByOperator,
    reason: Reason::AgentRemovedByOperator,
    message: "Agent has been marked gone",
};

impl Master {
    pub(crate) fn order_agent(
        &mut self,
        now: Now,
        reply: ReplyTo,
        agent: &AgentId,
        order: AgentOrder,
        out: &mut Out,
    ) {
        let done = match order {
            AgentOrder::Deactivate => self.deactivate_agent(now, agent, out),
            AgentOrder::Reactivate => self.reactivate_agent(now, agent, out),
            AgentOrder::Drain(order) => self.drain_agent(now, agent, order, out),
            AgentOrder::CancelDrain => self.cancel_drain(now, agent, out),
            AgentOrder::Label(changes) => self.label_agent(now, agent, changes, out),
            AgentOrder::MarkGone => self.mark_gone(now, agent, out),
        };
        let answer = match done {
            Ok(()) => Answer::Done,
            Err(refusal) => Answer::Refused(refusal),
        };
        out.effect(Effect::Reply { to: reply, answer });
    }

    /// DEACTIVATE_AGENT: the agent isn't offered any more; its tasks keep running. Agents that are
    /// deactivated, draining or drained stay as they are.
    fn deactivate_agent(&mut self, now: Now, id: &AgentId, out: &mut Out) -> Result<(), Refusal> {
        if self.known_activity(id)? == Activity::Active {
            self.record(AgentDeactivated { agent: id.clone() }, out);
            if let Some(index) = self.agents.by_id.get(id).copied() {
                self.stop_offering(now, index, out);
            }
        }
        Ok(())
    }

    /// REACTIVATE_AGENT: the agent is offered again, unless it is still draining.
    pub(super) fn reactivate_agent(
        &mut self,
        now: Now,
        id: &AgentId,
        out: &mut Out,
    ) -> Result<(), Refusal> {
        let refusal = match self.known_activity(id)? {
            Activity::Active => format!("Agent {id} is not deactivated"),
            Activity::Draining(_) => format!("Agent {id} is still in the DRAINING state"),
            Activity::Deactivated | Activity::Drained(_) => {
                self.record(AgentReactivated { agent: id.clone() }, out);
                self.offer_again(now, id);
                return Ok(());
            }
        };
        Err(Refusal::Invalid(refusal))
    }

    fn offer_again(&mut self, now: Now, id: &AgentId) {
        let Some(index) = self.agents.by_id.get(id).copied() else { return };
        let Some(agent) = self.agents.get_mut(index) else { return };
        agent.draining_since = None;
        self.offer_if_active(now, index);
    }

    /// Activates the agent in the allocator, if it may be offered.
    pub(super) fn offer_if_active(&mut self, now: Now, index: AgentIx) {
        let registry = self.registry.state();
        if self.agents.get(index).is_some_and(|it| it.is_active(registry) && !it.pings.is_suspect) {
            self.allocator.handle(now, AllocatorInput::AgentActivated { agent: index });
        }
    }

    /// MARK_AGENT_GONE: the agent's id becomes invalid, its tasks end, and the agent must shut down
    /// now or when it registers again. A repeated call does nothing.
    pub(crate) fn mark_gone(
        &mut self,
        now: Now,
        id: &AgentId,
        out: &mut Out,
    ) -> Result<(), Refusal> {
        let registry = self.registry.state();
        if registry.is_gone(id) {
            return Ok(());
        }
        if registry.activity(id).is_none() {
            return Err(Refusal::NoSuchAgent);
        }
        self.settlement_of(id).into_iter().for_each(|effect| out.effect(effect));
        self.agents.dead_hosts.remove(id);
        self.record(AgentGone { agent: id.clone(), at: now.wall }, out);
        out.effect(Effect::Notice(Notice::AgentGone { agent: id.clone() }));
        match self.agents.by_id.get(id).copied() {
            Some(index) => {
                let reason = format!("agent {id} was marked gone");
                self.agents.send(index, AgentMessage::Shutdown { reason }, out);
                self.lose_agent(now, index, &GONE, out);
            }
            None => self.end_unreachable_tasks(now, id, &GONE, out),
        }
        Ok(())
    }

    /// The activity of an admitted or unreachable agent. An error for agents that are gone or
    /// unknown.
    pub(super) fn known_activity(&self, id: &AgentId) -> Result<Activity, Refusal> {
        let activity = self.registry.state().activity(id);
        activity.ok_or_else(|| Refusal::Invalid("Unknown agent".to_owned()))
    }

    /// Deactivates the agent in the allocator, and rescinds its offers.
    pub(super) fn stop_offering(&mut self, now: Now, index: AgentIx, out: &mut Out) {
        // Invalidates the agent's cached view, also if it has no offers.
        if let Some(agent) = self.agents.get_mut(index) {
            self.agent_feed.mark(&agent.id);
        }
        self.allocator.handle(now, AllocatorInput::AgentDeactivated { agent: index });
        self.rescind_offers_of(now, index, out);
    }

    pub(super) fn unreachable_tasks_of(&self, agent: &AgentId) -> Vec<(FrameworkIx, TaskId)> {
        let lost = |(index, framework): (FrameworkIx, &crate::frameworks::Framework)| {
            let tasks = framework.unreachable.iter().filter(|(_, task)| task.agent == *agent);
            tasks.map(|(id, _)| (index, id.clone())).collect::<Vec<_>>()
        };
        self.frameworks.all.iter().flat_map(lost).collect()
    }

    /// Ends the unreachable tasks of an agent that was marked gone, or has returned without them.
    pub(super) fn end_unreachable_tasks(
        &mut self,
        now: Now,
        agent: &AgentId,
        update: &MasterUpdate<'_>,
        out: &mut Out,
    ) {
        for (index, task) in self.unreachable_tasks_of(agent) {
            let max = self.config.max_completed_tasks_per_framework;
            let Some(framework) = self.frameworks.all.get_mut(index) else { continue };
            let Some(mut task) = framework.take_unreachable(&task) else { continue };
            let status =
                Arc::new(task.generated_status(now, update, framework.is_partition_aware()));
            let known = Arc::make_mut(&mut task);
            known.state = status.state;
            known.add_status(Status::Generated(Arc::clone(&status)));
            self.counters.count_end(status.state);
            framework.send(SchedulerEvent::Update(Status::Generated(Arc::clone(&status))), out);
            framework.complete(Arc::clone(&task), max);
            self.publish_status(index, &task, || Status::Generated(status), out);
        }
    }
}
