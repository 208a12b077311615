//! Agents that miss pings, disconnect or unregister.
//!
//! ```text
//! connected ──link closed──▶ disconnected ──missed pings──▶ unreachable
//!     └───────────────missed pings──────────────────────────────┘
//! ```
//! When an agent disconnects, its offers are rescinded. Its tasks stay as they are, except those of
//! frameworks without checkpointing: see [`super::checkpoints`]. It becomes unreachable after as
//! many ping intervals as a silent one. A suspect agent isn't offered until it answers a ping.
//! One that is cut off only from this master doesn't become unreachable, because its tasks still serve.

use meros_proto::ids::{AgentId, TaskId};
use meros_proto::task_state::is_terminal;
use meros_proto::time::Now;
use meros_proto::v1::TaskState;
use meros_proto::v1::task_status::Reason;

use crate::agents::checkpoints::RECONNECT_TIMEOUT;
use crate::agents::removal::SilentAgent;
use crate::allocator::AllocatorInput;
use crate::arena::{AgentIx, FrameworkIx};
use crate::input::LinkRef;
use crate::output::{AgentMessage, Effect, Notice, SchedulerEvent};
use crate::registry::ops::{AgentRemoved, AgentUnreachable, CertificateRevoked};
use crate::tasks::{Archive, MasterUpdate};
use crate::timers::Timer;
use crate::watch::Change;
use crate::{Master, Out};

impl Master {
    /// An agent disconnected.
    pub(crate) fn link_closed(&mut self, now: Now, link: LinkRef, out: &mut Out) {
        // The link was replaced, or never registered.
        let Some((index, agent)) = self.agents.on_link(link) else { return };
        let agent = agent.id.clone();
        out.effect(Effect::Notice(Notice::AgentDisconnected { agent }));
        self.agents.set_link(index, None);
        self.deactivate(now, index, out);
        self.timers.set(Timer::Reconnect(index), now.mono + RECONNECT_TIMEOUT);
        self.timers.set(Timer::Ping(index), now.mono + self.config.ping_interval);
    }

    /// Closes the agent's link, because it registered on a new one or must do so.
    pub(crate) fn disconnect_agent(&mut self, now: Now, index: AgentIx, out: &mut Out) {
        if let Some(link) = self.agents.set_link(index, None) {
            out.effect(Effect::CloseLink { link });
        }
        self.deactivate(now, index, out);
    }

    fn deactivate(&mut self, now: Now, index: AgentIx, out: &mut Out) {
        if let Some(pings) = self.agents.pings_mut(index) {
            pings.unanswered = true;
        }
        self.stop_offering(now, index, out);
        self.rescind_inverse_offers_of(index, out);
    }

    /// Sends the next ping, and detects that too many were missed.
    pub(crate) fn ping(&mut self, now: Now, index: AgentIx, out: &mut Out) {
        let Some(pings) = self.agents.pings_mut(index) else { return };
        let (missed, is_cut_off) = (pings.missed + u32::from(pings.unanswered), pings.is_cut_off);
        self.agents.set_missed_pings(index, missed, is_cut_off);
        if missed == self.config.ping_timeouts {
            self.schedule_unreachable(now, SilentAgent::Registered(index), out);
        }
        // The agent may still have to wait for the rate limit, so pings continue.
        let Some(pings) = self.agents.pings_mut(index) else { return };
        pings.unanswered = true;
        pings.sequence += 1;
        let message = AgentMessage::Ping { sequence: pings.sequence };
        self.agents.send(index, message, out);
        self.timers.set(Timer::Ping(index), now.mono + self.config.ping_interval);
    }

    /// A task that was launched there would wait until the agent is unreachable. The further ping
    /// doesn't count as missed, so a false suspicion costs one round trip.
    pub(crate) fn suspect(&mut self, now: Now, agent: &AgentId, out: &mut Out) {
        let Some(index) = self.agents.connected(agent) else { return };
        let Some(pings) = self.agents.pings_mut(index) else { return };
        pings.is_suspect = true;
        let message = AgentMessage::Ping { sequence: pings.sequence };
        self.agents.send(index, message, out);
        self.stop_offering(now, index, out);
    }

    /// Begins to count missed pings anew. An answer since the probe prevails.
    pub(crate) fn excuse_missed_pings(&mut self, now: Now, agent: &AgentId, out: &mut Out) {
        let Some(index) = self.agents.by_id.get(agent).copied() else { return };
        if self.agents.get(index).is_none_or(|known| known.pings.missed == 0) {
            return;
        }
        self.agents.set_missed_pings(index, 0, true);
        self.cancel_unreachable(index);
        self.suspect(now, agent, out);
    }

    /// Tells frameworks that they needn't wait until the agent is unreachable. An answer since the probe prevails.
    pub(crate) fn presume_host_dead(&mut self, agent: AgentId, out: &mut Out) {
        let is_silent = match self.agents.by_id.get(&agent).and_then(|it| self.agents.get(*it)) {
            Some(known) => known.link.is_none() || known.pings.is_suspect,
            None => self.awaits_agent(&agent),
        };
        if is_silent && self.agents.dead_hosts.insert(agent.clone()) {
            self.agent_feed.mark(&agent);
            out.effect(Effect::Notice(Notice::AgentHostDead { agent }));
        }
    }

    /// An agent answered a ping. A late answer to an earlier ping is a sign of life too.
    pub(crate) fn pong(&mut self, now: Now, link: LinkRef, sequence: u64, out: &mut Out) {
        let Some((index, agent)) = self.agents.on_link(link) else {
            return self.drop_agent_message(link, "Pong", "its link is not registered", out);
        };
        let suspect = agent.pings.is_suspect.then(|| agent.id.clone());
        let challenge = agent.pings.challenge;
        self.cancel_unreachable(index);
        if let Some((challenge, agent)) =
            challenge.and_then(|it| Some((it, self.agents.get_mut(index)?)))
        {
            (agent.duplicate, agent.pings.challenge) = (Some(challenge.rival), None);
        }
        self.agents.set_missed_pings(index, 0, false);
        if let Some(pings) = self.agents.pings_mut(index) {
            pings.unanswered = sequence < pings.sequence;
            pings.confirmed = true;
            pings.is_suspect = false;
        }
        if let Some(id) = suspect {
            self.agents.dead_hosts.remove(&id);
            self.agent_feed.mark(&id);
            self.offer_if_active(now, index);
        }
        self.confirm_registration(now, index, out);
    }

    /// An agent shuts down for good.
    pub(crate) fn unregister(&mut self, now: Now, link: LinkRef, reason: String, out: &mut Out) {
        let Some((index, agent)) = self.agents.on_link(link) else {
            return self.drop_agent_message(link, "Unregister", "its link is not registered", out);
        };
        out.effect(Effect::Notice(Notice::AgentUnregistered { agent: agent.id.clone(), reason }));
        // The agent has ended its tasks, and starts none whose launch has crossed its message. After TASK_LOST, a
        // framework couldn't rule out that such a task runs.
        let is_staging = |(framework, task): &&(FrameworkIx, TaskId)| {
            let live = self.frameworks.all.get(*framework).and_then(|it| it.tasks.get(task));
            live.is_some_and(|it| it.task.state == TaskState::TaskStaging)
        };
        let dropped = MasterUpdate {
            state: TaskState::TaskDropped,
            reason: Reason::AgentRemoved,
            message: "Agent was removed: the agent unregistered while the task was staging",
        };
        for (framework, task) in Vec::from_iter(agent.tasks.iter().filter(is_staging).cloned()) {
            self.lose_task(now, framework, &task, &dropped, out);
        }
        self.revoke_certificate(now, index, out);
        self.remove_agent(now, index, "the agent unregistered", out);
    }

    pub(super) fn mark_unreachable(&mut self, now: Now, index: AgentIx, out: &mut Out) {
        let Some(agent) = self.agents.get(index) else { return };
        let id = agent.id.clone();
        self.record_unreachable(now, id, out);
        let update = MasterUpdate {
            state: TaskState::TaskUnreachable,
            reason: Reason::AgentRemoved,
            message: "Agent became unreachable: it did not answer pings",
        };
        self.lose_agent(now, index, &update, out);
    }

    pub(super) fn record_unreachable(&mut self, now: Now, agent: AgentId, out: &mut Out) {
        self.settlement_of(&agent).into_iter().for_each(|effect| out.effect(effect));
        self.agents.dead_hosts.remove(&agent);
        self.record(AgentUnreachable { agent: agent.clone(), since: now.wall }, out);
        out.effect(Effect::Notice(Notice::AgentUnreachable { agent }));
        self.counters.agent_unreachable += 1;
    }

    /// Makes a copy of a departed agent's disk useless. Its host needs a join token to come back.
    fn revoke_certificate(&mut self, now: Now, index: AgentIx, out: &mut Out) {
        let Some(agent) = self.agents.get(index) else { return };
        if self.registry.state().holders().of(&agent.id).is_some() {
            let revoked = CertificateRevoked { agent: agent.id.clone(), at: now.wall };
            // The registry rejects it until the upgrade is finalized.
            let _ = self.registry.propose(revoked, out);
        }
    }

    /// Removes an agent that won't re-register with this id.
    pub(crate) fn remove_agent(&mut self, now: Now, index: AgentIx, why: &str, out: &mut Out) {
        let Some(agent) = self.agents.get(index) else { return };
        self.record(AgentRemoved { agent: agent.id.clone() }, out);
        // TASK_LOST even for partition-aware frameworks, as in Mesos.
        let message = format!("Agent was removed: {why}");
        let update = MasterUpdate {
            state: TaskState::TaskLost,
            reason: Reason::AgentRemoved,
            message: &message,
        };
        self.lose_agent(now, index, &update, out);
    }

    /// Removes an agent: rescinds its offers, ends its tasks or marks them unreachable, and informs
    /// all frameworks.
    pub(super) fn lose_agent(
        &mut self,
        now: Now,
        index: AgentIx,
        update: &MasterUpdate<'_>,
        out: &mut Out,
    ) {
        self.counters.agent_removals += 1;
        self.disconnect_agent(now, index, out);
        let tasks = self.agents.get(index).map(|agent| agent.tasks.clone());
        for (framework, task) in tasks.into_iter().flatten() {
            self.lose_task(now, framework, &task, update, out);
        }
        self.forget_inverse_offers_of(index, out);
        self.lose_operations_on(index, update.state, update.message, out);
        self.remove_executors_on(now, index);
        self.timers.cancel(Timer::Ping(index));
        self.timers.cancel(Timer::Reconnect(index));
        self.timers.cancel(Timer::DrainDeadline(index));
        self.allocator.handle(now, AllocatorInput::AgentRemoved { agent: index });
        let Some(agent) = self.agents.remove(index) else { return };
        self.publish(|| Change::AgentRemoved(agent.id.clone()), out);
        for (_, framework) in self.frameworks.all.iter() {
            let agent = agent.id.clone();
            let event = SchedulerEvent::Failure { agent, executor: None, wait_status: None };
            framework.send(event, out);
        }
    }

    fn lose_task(
        &mut self,
        now: Now,
        index: FrameworkIx,
        task: &TaskId,
        update: &MasterUpdate<'_>,
        out: &mut Out,
    ) {
        let live = self.frameworks.all.get(index).and_then(|framework| framework.tasks.get(task));
        let Some(live) = live else { return };
        // A task that only waited for the acknowledgement of its terminal update is completed.
        let may_return =
            update.state == TaskState::TaskUnreachable && !is_terminal(live.task.state);
        self.end_task(now, index, task, update, out);
        let archive = if may_return { Archive::Unreachable } else { Archive::Completed };
        self.archive_task(now, index, task, archive);
    }

    /// Logs that a message from an agent has no effect.
    pub(crate) fn drop_agent_message(
        &self,
        link: LinkRef,
        message: &'static str,
        reason: &str,
        out: &mut Out,
    ) {
        let agent = self.agents.on_link(link).map(|(_, agent)| agent.id.clone());
        let reason = reason.to_owned();
        out.effect(Effect::Notice(Notice::AgentMessageDropped { agent, message, reason }));
    }
}
