//! Writes the master's decisions to the registry, and removes old entries from it.

use meros_proto::ids::AgentId;
use meros_proto::time::{Now, Timestamp};

use crate::output::{Effect, Notice};
use crate::registry::Op;
use crate::registry::ops::{GoneTrimmed, RemovedFrameworksTrimmed, UnreachableTrimmed};
use crate::timers::Timer;
use crate::{Master, Out};

/// How many removed frameworks the registry stores, regardless of their age.
const REMOVED_FRAMEWORKS_MAX: u32 = 100_000;

impl Master {
    /// Records a decision in the registry. The caller has checked it against the registry's state;
    /// if the registry rejects it nevertheless, that is logged, and the decision holds until the
    /// master restarts.
    pub(crate) fn record(&mut self, op: impl Into<Op>, out: &mut Out) {
        let op = op.into();
        if let Some(agent) = op.agent() {
            self.agent_feed.mark(agent);
        }
        if let Err(rejected) = self.registry.propose(op, out) {
            let reason = rejected.to_string();
            out.effect(Effect::Notice(Notice::OperationRejected { reason }));
        }
    }

    /// Whether agents that were admitted before the master's start haven't re-registered yet.
    ///
    /// All registered agents are admitted, so comparing the counts is enough.
    pub(crate) fn awaits_agents(&self) -> bool {
        self.registry.state().admitted().len() > self.agents.by_id.len()
    }

    /// Whether this agent was admitted before the master's start and hasn't re-registered yet.
    pub(crate) fn awaits_agent(&self, agent: &AgentId) -> bool {
        self.registry.state().admitted().contains_key(agent)
            && !self.agents.by_id.contains_key(agent)
    }

    /// Removes old and excess entries from the registry.
    pub(crate) fn collect_registry_garbage(&mut self, now: Now, out: &mut Out) {
        let age = self.config.registry_max_agent_age;
        let (before, keep) = (now.wall - age, self.config.registry_max_agent_count);
        let always = Timestamp::default();
        let removed = RemovedFrameworksTrimmed { before: always, keep: REMOVED_FRAMEWORKS_MAX };
        for op in [
            Op::from(UnreachableTrimmed { before, keep }),
            Op::from(GoneTrimmed { before, keep }),
            Op::from(removed),
        ] {
            // Usually nothing is old, and then nothing needs to be written.
            if op.check(self.registry.state()).is_ok() {
                let registry = self.registry.state();
                let absent = registry.unreachable().chain(registry.gone());
                let absent: Vec<_> = absent.map(|(agent, _)| agent.clone()).collect();
                self.record(op, out);
                let registry = self.registry.state();
                let is_trimmed =
                    |it: &&AgentId| registry.activity(it).is_none() && !registry.is_gone(it);
                absent.iter().filter(is_trimmed).for_each(|agent| self.agent_feed.mark(agent));
            }
        }
        let registry = self.registry.state();
        self.agents.lost_frameworks.retain(|agent| {
            registry.admitted().contains_key(agent) || registry.unreachable_since(agent).is_some()
        });
        self.timers.set(Timer::RegistryGc, now.mono + self.config.registry_gc_interval);
    }
}
