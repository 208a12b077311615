//! Timers of the master.

use std::collections::{BTreeMap, BTreeSet};

use meros_proto::time::Mono;

use crate::arena::{AgentIx, FrameworkIx};

/// Each timer is set at most once at a time.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Timer {
    /// The next heartbeat on a scheduler's stream.
    Heartbeat(FrameworkIx),
    /// The failover timeout of a disconnected framework.
    Failover(FrameworkIx),
    /// A connected framework has to have answered its offers, or its pause ends.
    Silence(FrameworkIx),
    /// An additional heartbeat, after offers.
    Reminder(FrameworkIx),
    /// The next ping of an agent, which also detects missed ones.
    Ping(AgentIx),
    /// The time that a disconnected agent has to reconnect before tasks without checkpointing are
    /// lost.
    Reconnect(AgentIx),
    /// The filter of an answered inverse offer expires, or an unanswered one times out.
    InverseOffer(AgentIx, FrameworkIx),
    /// The deadline of a drain. Set exactly while the agent has tasks that may still move.
    DrainDeadline(AgentIx),
    /// The next silent agent may be marked unreachable.
    Removal,
    /// The time that agents have to re-register after the master's start.
    RecoveredAgents,
    /// The next check of fair shares.
    Reclaim,
    /// The next garbage collection of the registry.
    RegistryGc,
}

/// The master's timers, or those of a component with a type of its own.
#[derive(Debug)]
pub(crate) struct Timers<T = Timer> {
    queue: BTreeSet<(Mono, T)>,
    set: BTreeMap<T, Mono>,
}

impl<T> Default for Timers<T> {
    fn default() -> Self {
        Self { queue: BTreeSet::new(), set: BTreeMap::new() }
    }
}

impl<T: Copy + Ord> Timers<T> {
    /// When `timer` is due, if it is set.
    pub(crate) fn get(&self, timer: T) -> Option<Mono> {
        self.set.get(&timer).copied()
    }

    /// Sets `timer`, and replaces an earlier setting.
    pub(crate) fn set(&mut self, timer: T, at: Mono) {
        self.cancel(timer);
        self.set.insert(timer, at);
        self.queue.insert((at, timer));
    }

    pub(crate) fn cancel(&mut self, timer: T) {
        if let Some(at) = self.set.remove(&timer) {
            self.queue.remove(&(at, timer));
        }
    }

    pub(crate) fn is_set(&self, timer: T) -> bool {
        self.set.contains_key(&timer)
    }

    /// Removes and returns one timer that is due.
    pub(crate) fn pop_due(&mut self, now: Mono) -> Option<T> {
        let (_, timer) = *self.queue.first().filter(|(at, _)| *at <= now)?;
        self.cancel(timer);
        Some(timer)
    }

    /// The time of the next timer.
    pub(crate) fn next_due(&self) -> Option<Mono> {
        self.queue.first().map(|(at, _)| *at)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::arena::Dense;

    #[test]
    fn timers_are_due_in_order_and_only_as_last_set() {
        let at = Mono::from_nanos;
        let (first, second) = (Timer::Ping(AgentIx::of(1)), Timer::Ping(AgentIx::of(2)));
        let mut timers = Timers::default();
        timers.set(first, at(30));
        timers.set(second, at(20));
        timers.set(first, at(10));
        timers.set(Timer::RecoveredAgents, at(15));
        timers.cancel(Timer::RecoveredAgents);
        assert_eq!(timers.next_due(), Some(at(10)));
        assert_eq!(timers.pop_due(at(9)), None);
        assert_eq!(timers.pop_due(at(20)), Some(first));
        assert_eq!(timers.pop_due(at(20)), Some(second));
        assert_eq!(timers.pop_due(at(99)), None);
        assert_eq!(timers.next_due(), None);
    }
}
