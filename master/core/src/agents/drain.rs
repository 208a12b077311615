//! Draining: an agent gets no new tasks, its tasks end, and then it is drained.
//!
//! ```text
//! order ─▶ tasks move ──deadline, or all have moved──▶ the agent kills the rest
//!                        last task ended and acknowledged ─▶ drained ──if asked for──▶ gone
//! ```
//! Only frameworks that have opted in to evictions get time to move their tasks. The agent kills
//! those of all others at once, as with Mesos's DRAIN_AGENT.
//!
//! The registry stores the order with its deadline, and everything else follows from that each time
//! the agent registers. An agent counts as drained only after it has answered a ping on its current
//! link, since a registration may have been sent before a task was launched.
//!
//! An agent that is marked gone, or whose machine goes down for maintenance, ends its tasks and exits, and starts
//! as a new agent.

use std::collections::BTreeSet;
use std::time::Duration;

use meros_proto::extension::eviction::Reason;
use meros_proto::ids::{AgentId, TaskId};
use meros_proto::task_state::is_terminal;
use meros_proto::time::{Mono, Now, Timestamp};

use crate::agents::Agent;
use crate::arena::{AgentIx, FrameworkIx};
use crate::frameworks::Frameworks;
use crate::output::{AgentMessage, Effect, Notice, Refusal};
use crate::registry::ops::{DrainFinished, DrainStarted, DrainStartedUntil, DrainStopped};
use crate::registry::{Activity, DrainConfig, State};
use crate::timers::Timer;
use crate::{Master, Out};

/// The time that tasks get to move, unless the operator names another.
const MOVE_SECONDS: u64 = 600;
/// The most that an operator can name: 30 days.
const MOVE_SECONDS_MAX: u64 = 2_592_000;

/// An operator's order to drain an agent.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct DrainOrder {
    /// Maximum grace period for a task that the agent kills.
    pub max_grace: Option<Duration>,
    /// Whether to mark the agent gone once it is drained.
    pub mark_gone: bool,
    /// The time that frameworks get to move their tasks; `None`: the master chooses.
    pub move_within: Option<Duration>,
}

impl DrainOrder {
    /// When the agent kills what hasn't moved; `None`: at once.
    fn deadline(&self, now: Timestamp, agent: &AgentId, registry: &State) -> Option<Timestamp> {
        let mut others = registry.admitted().iter().filter(|(other, _)| *other != agent);
        let time = match (self.move_within, self.max_grace, registry.activity(agent)) {
            (Some(time), ..) => time,
            (None, None, Some(Activity::Draining(earlier))) => return earlier.deadline,
            // Waiting would only delay the last agent's drain.
            _ if !others.any(|(_, other)| other.activity.is_active()) => Duration::ZERO,
            // An operator who limits the grace period is short of time.
            (None, Some(grace), _) => grace.min(Duration::from_secs(MOVE_SECONDS_MAX)),
            (None, None, _) => Duration::from_secs(MOVE_SECONDS),
        };
        (!time.is_zero()).then(|| now + time)
    }
}

impl Master {
    /// DRAIN_AGENT. A repeated call continues with the new options.
    pub(super) fn drain_agent(
        &mut self,
        now: Now,
        id: &AgentId,
        order: DrainOrder,
        out: &mut Out,
    ) -> Result<(), Refusal> {
        self.known_activity(id)?;
        if order.move_within > Some(Duration::from_secs(MOVE_SECONDS_MAX)) {
            let message = format!("The deadline can be at most {MOVE_SECONDS_MAX} seconds away");
            return Err(Refusal::Invalid(message));
        }
        let DrainOrder { max_grace, mark_gone, .. } = order;
        let config = DrainConfig { max_grace, mark_gone, deadline: None };
        let at_once = DrainStarted { agent: id.clone(), config };
        let until = |deadline| DrainStartedUntil { agent: id.clone(), config, deadline };
        let deadline = order.deadline(now.wall, id, self.registry.state());
        match deadline.map(|deadline| self.registry.propose(until(deadline), out)) {
            Some(Ok(())) => self.agent_feed.mark(id),
            Some(Err(rejected)) => return Err(Refusal::Conflict(rejected.to_string())),
            None => self.record(at_once, out),
        }
        out.effect(Effect::Notice(Notice::AgentDraining { agent: id.clone() }));
        if let Some(index) = self.agents.by_id.get(id).copied() {
            self.stop_offering(now, index, out);
            self.begin_drain(now, index, out);
        }
        Ok(())
    }

    /// Ends a drain, and offers the agent again. Tasks that are being killed still end.
    pub(super) fn cancel_drain(
        &mut self,
        now: Now,
        id: &AgentId,
        out: &mut Out,
    ) -> Result<(), Refusal> {
        if !matches!(self.known_activity(id)?, Activity::Draining(_)) {
            return Err(Refusal::Conflict(format!("Agent {id} is not draining")));
        }
        self.record(DrainStopped { agent: id.clone() }, out);
        let index = self.agents.by_id.get(id).copied();
        if let Some((index, agent)) = index.and_then(|it| Some((it, self.agents.get(it)?))) {
            self.timers.cancel(Timer::DrainDeadline(index));
            for (framework, task) in &agent.tasks {
                self.evictions.withdraw(*framework, task, Reason::Drain);
            }
        }
        self.reactivate_agent(now, id, out)
    }

    /// Has the tasks of a registered agent moved or killed, if it is being drained.
    pub(super) fn begin_drain(&mut self, now: Now, index: AgentIx, out: &mut Out) {
        let Some(config) = self.drain_config(index) else { return };
        let Some(agent) = self.agents.get_mut(index) else { return };
        agent.draining_since.get_or_insert(now.wall);
        let asked = agent.pings.unanswered || agent.pings.confirmed;
        let has_movable = agent.movable_tasks(&self.frameworks).next().is_some();
        match config.time_left(now.wall).filter(|_| has_movable) {
            Some(left) => self.request_moves(index, config, now.mono + left, out),
            // A drained agent has nothing to kill, unless one of its tasks was wrongly considered
            // lost.
            None => self.kill_remaining_tasks(index, out),
        }
        if !asked {
            self.ping(now, index, out);
        }
        self.agents.drain_checks.push(index);
    }

    /// Asks the frameworks that can to move their tasks, and has the agent kill those of the others.
    fn request_moves(&mut self, index: AgentIx, config: DrainConfig, until: Mono, out: &mut Out) {
        let Some(agent) = self.agents.get(index) else { return };
        self.timers.set(Timer::DrainDeadline(index), until);
        let message = format!("agent {} is being drained", agent.spec.hostname);
        for (framework, task) in agent.movable_tasks(&self.frameworks) {
            self.evictions.request(*framework, task, Reason::Drain, message.clone(), until);
        }
        let present: BTreeSet<_> = agent.tasks.iter().map(|(framework, _)| *framework).collect();
        let present = present.into_iter().filter_map(|it| self.frameworks.all.get(it));
        for framework in present.filter(|it| !it.spec.capabilities.evictions) {
            let DrainConfig { max_grace, mark_gone, .. } = config;
            let framework = framework.id.clone();
            let message = AgentMessage::DrainFramework { framework, max_grace, mark_gone };
            self.agents.send(index, message, out);
        }
    }

    /// The deadline has come, or nothing is left that could move.
    pub(crate) fn kill_remaining_tasks(&mut self, index: AgentIx, out: &mut Out) {
        self.timers.cancel(Timer::DrainDeadline(index));
        if let Some(DrainConfig { max_grace, mark_gone, .. }) = self.drain_config(index) {
            self.agents.send(index, AgentMessage::Drain { max_grace, mark_gone }, out);
        }
    }

    /// Marks agents as drained. Checks only those whose last task or operation may have ended.
    pub(crate) fn finish_drains(&mut self, now: Now, out: &mut Out) {
        for index in std::mem::take(&mut self.agents.drain_checks) {
            let Some(agent) = self.agents.get(index) else { continue };
            let (id, is_empty) = (agent.id.clone(), agent.is_confirmed_empty());
            if self.timers.is_set(Timer::DrainDeadline(index))
                && agent.movable_tasks(&self.frameworks).next().is_none()
            {
                self.kill_remaining_tasks(index, out);
            }
            if !is_empty || self.operations.are_on(&id) {
                continue;
            }
            let activity = self.registry.state().activity(&id);
            let Some(Activity::Draining(config)) = activity else { continue };
            self.record(DrainFinished { agent: id.clone() }, out);
            // Invalidates the agent's cached view.
            self.agents.get_mut(index);
            out.effect(Effect::Notice(Notice::AgentDrained { agent: id.clone() }));
            if config.mark_gone {
                let gone = self.mark_gone(now, &id, out);
                debug_assert_eq!(gone, Ok(()), "a drained agent is known");
            }
        }
    }

    fn drain_config(&self, index: AgentIx) -> Option<DrainConfig> {
        match self.registry.state().activity(&self.agents.get(index)?.id)? {
            Activity::Draining(config) | Activity::Drained(config) => Some(config),
            Activity::Active | Activity::Deactivated => None,
        }
    }
}

impl Agent {
    /// Whether the agent has confirmed that it has no tasks.
    fn is_confirmed_empty(&self) -> bool {
        self.link.is_some() && self.pings.confirmed && self.tasks.is_empty()
    }

    /// The live tasks of frameworks that have opted in to evictions.
    fn movable_tasks<'a>(
        &'a self,
        frameworks: &'a Frameworks,
    ) -> impl Iterator<Item = &'a (FrameworkIx, TaskId)> {
        self.tasks.iter().filter(|(framework, task)| {
            let framework = frameworks.all.get(*framework);
            let framework = framework.filter(|it| it.spec.capabilities.evictions);
            let live = framework.and_then(|framework| framework.tasks.get(task));
            live.is_some_and(|live| !is_terminal(live.task.state))
        })
    }
}
