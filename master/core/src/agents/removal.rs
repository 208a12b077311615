//! Limits how fast silent agents are marked unreachable.
//!
//! If many agents are silent at once, the cause is more likely the network or the master itself. A
//! limit (`--agent_removal_rate_limit`) gives operators time to react, and agents time to
//! reconnect. After a restart, the master stops rather than mark more agents unreachable than
//! allowed (`--recovery_agent_removal_limit`).
//!
//! Each lost task is an event for its scheduler, so their rate is always limited: a million at once would overflow its stream.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use meros_proto::ids::AgentId;
use meros_proto::time::{Mono, Now};
use meros_proto::v1;
use meros_proto::wire::{self, Encoding};

use crate::arena::AgentIx;
use crate::model::AgentSpec;
use crate::output::Effect;
use crate::timers::Timer;
use crate::{Master, Out};

/// So many tasks may become unreachable at once, and then in each second. Marathon stores each loss before it
/// answers later requests, and three masters that share two cores store about 6,000 a second.
const LOST_TASKS_MAX: u32 = 2_000;
const SECOND: Duration = Duration::from_secs(1);

/// Silent agents that wait to be marked unreachable.
#[derive(Debug, Default)]
pub(crate) struct RemovalQueue {
    /// In this order. Agents that answered since are no longer in `scheduled`.
    waiting: VecDeque<SilentAgent>,
    scheduled: BTreeSet<SilentAgent>,
    /// The earliest time for the next one.
    next: Mono,
    /// When the tasks that were lost so far would all be lost at the steady rate.
    paced_until: Mono,
    /// The agents that were awaited when it was first needed, by `HOSTNAME:PORT`.
    awaited: Option<BTreeMap<String, AgentId>>,
}

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum SilentAgent {
    /// The agent missed too many pings.
    Registered(AgentIx),
    /// The agent didn't re-register after the master's start.
    Recovered(AgentId),
}

impl Master {
    /// Marks a silent agent unreachable, now or when the rate limit allows it.
    pub(super) fn schedule_unreachable(&mut self, now: Now, silent: SilentAgent, out: &mut Out) {
        if self.removal_queue.scheduled.contains(&silent) {
            return;
        }
        self.counters.agent_unreachable_scheduled += 1;
        if self.removal_queue.waiting.is_empty() && self.removal_queue.next <= now.mono {
            return self.mark_silent_unreachable(now, silent, out);
        }
        self.removal_queue.scheduled.insert(silent.clone());
        self.removal_queue.waiting.push_back(silent);
        self.timers.set(Timer::Removal, self.removal_queue.next.max(now.mono));
    }

    /// Cancels a scheduled removal, because the agent answered.
    pub(super) fn cancel_unreachable(&mut self, index: AgentIx) {
        if self.removal_queue.scheduled.remove(&SilentAgent::Registered(index)) {
            self.counters.agent_unreachable_canceled += 1;
        }
    }

    /// Marks the next scheduled agent unreachable. Skips those that answered in the meantime.
    pub(crate) fn mark_next_unreachable(&mut self, now: Now, out: &mut Out) {
        while let Some(silent) = self.removal_queue.waiting.pop_front() {
            if !self.removal_queue.scheduled.remove(&silent) {
                continue;
            }
            if self.is_silent(&silent) {
                self.mark_silent_unreachable(now, silent, out);
                break;
            }
            self.counters.agent_unreachable_canceled += 1;
        }
        if !self.removal_queue.waiting.is_empty() {
            self.timers.set(Timer::Removal, self.removal_queue.next.max(now.mono));
        }
    }

    /// The time to re-register after the master's start has passed: marks the missing agents
    /// unreachable. If they are more than allowed, the master is probably at fault, and stops.
    pub(crate) fn expire_recovered_agents(&mut self, now: Now, out: &mut Out) {
        let admitted = self.registry.state().admitted();
        let awaited: Vec<_> =
            admitted.keys().filter(|one| self.awaits_agent(one)).cloned().collect();
        let (missing, known) = (awaited.len(), self.known_at_start);
        let limit = self.config.recovery_agent_removal_limit;
        if missing as f64 > known as f64 * limit {
            let reason = format!(
                "{missing} of {known} agents did not register again after the master's start, which \
                 is more than the allowed {}%",
                limit * 100.0
            );
            return out.effect(Effect::Abort { reason });
        }
        for agent in awaited {
            self.schedule_unreachable(now, SilentAgent::Recovered(agent), out);
        }
    }

    /// Stops waiting for the agent that a new one has replaced while another master led. The registry has no
    /// addresses, and names may repeat, so this needs an agent that is named by its address, as after `meros join`.
    pub(super) fn expire_predecessor(&mut self, now: Now, new: &AgentSpec, out: &mut Out) {
        if !self.awaits_agents() || *new.hostname != new.ip_text() {
            return;
        }
        let mut awaited =
            self.removal_queue.awaited.take().unwrap_or_else(|| self.awaited_by_name());
        let predecessor = awaited.remove(&format!("{}:{}", new.hostname, new.port));
        self.removal_queue.awaited = Some(awaited);
        if let Some(agent) = predecessor.filter(|it| self.awaits_agent(it)) {
            self.schedule_unreachable(now, SilentAgent::Recovered(agent), out);
        }
    }

    fn awaited_by_name(&self) -> BTreeMap<String, AgentId> {
        let awaited =
            self.registry.state().admitted().iter().filter(|(id, _)| self.awaits_agent(id));
        let named = awaited.filter_map(|(id, agent)| {
            let info: v1::AgentInfo = wire::decode(Encoding::Protobuf, &agent.info).ok()?;
            Some((format!("{}:{}", info.hostname(), info.port()), id.clone()))
        });
        named.collect()
    }

    fn is_silent(&self, silent: &SilentAgent) -> bool {
        match silent {
            SilentAgent::Registered(index) => self
                .agents
                .get(*index)
                .is_some_and(|agent| agent.pings.missed >= self.config.ping_timeouts),
            SilentAgent::Recovered(agent) => self.awaits_agent(agent),
        }
    }

    /// Sets the earliest time for the agent after this one.
    fn delay_next_removal(&mut self, now: Now, silent: &SilentAgent) {
        let tasks = match silent {
            SilentAgent::Registered(index) => {
                self.agents.get(*index).map_or(0, |it| it.tasks.len())
            }
            SilentAgent::Recovered(_) => 0,
        };
        let (queue, tasks) = (&mut self.removal_queue, u32::try_from(tasks).unwrap_or(u32::MAX));
        queue.paced_until = queue.paced_until.max(now.mono) + SECOND * tasks / LOST_TASKS_MAX;
        let interval = self.config.agent_removal_interval.unwrap_or_default();
        queue.next = (now.mono + interval).max(queue.paced_until - SECOND);
    }

    fn mark_silent_unreachable(&mut self, now: Now, silent: SilentAgent, out: &mut Out) {
        self.delay_next_removal(now, &silent);
        match silent {
            SilentAgent::Registered(index) => self.mark_unreachable(now, index, out),
            SilentAgent::Recovered(agent) => {
                self.counters.agent_removals += 1;
                self.counters.recovered_agent_removals += 1;
                self.record_unreachable(now, agent, out);
            }
        }
    }
}
