//! Since when agents are active, and which are expected back after an outage.
//!
//! When all hosts restart, the first agent that returns would get all instances. So the agents that
//! went down with it, or that a new master still awaits, are expected for a while.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use meros_proto::ids::AgentId;
use meros_proto::time::{Mono, Now, Timestamp};
use meros_service_core::{AgentFeed, AgentState};

/// How long the other agents are expected after the first one has returned.
const RETURN_WAIT: Duration = Duration::from_secs(15);
/// Agents that are lost within this time before the last one belong to the same outage.
const LOST_TOGETHER: Duration = Duration::from_secs(120);

#[derive(Debug, Default)]
pub(super) struct Presence {
    active_since: BTreeMap<AgentId, Mono>,
    /// Agents that may come back, and when they were lost.
    lost: BTreeMap<AgentId, Mono>,
    recovery: Option<Recovery>,
}

/// The time after an outage.
#[derive(Debug)]
pub(super) struct Recovery {
    pub(super) began: Timestamp,
    pub(super) until: Mono,
    pub(super) expected: BTreeSet<AgentId>,
}

impl Presence {
    /// Takes in the `changed` agents of the feed.
    pub(super) fn update(&mut self, now: Now, feed: &AgentFeed, changed: &[AgentId]) {
        let was_down = self.active_since.is_empty();
        let mut recovered = BTreeSet::new();
        for id in changed {
            let state = feed.get(id).map(|known| known.state);
            let active_since = self.active_since.remove(id);
            match state {
                Some(AgentState::Recovered) => {
                    self.lost.insert(id.clone(), now.mono);
                    recovered.insert(id.clone());
                }
                Some(AgentState::Disconnected | AgentState::Unreachable) => {
                    self.lost.extend(active_since.map(|_| (id.clone(), now.mono)));
                }
                _ => {
                    self.lost.remove(id);
                    self.recovery.iter_mut().for_each(|it| _ = it.expected.remove(id));
                }
            }
            if state == Some(AgentState::Active) {
                self.active_since.insert(id.clone(), active_since.unwrap_or(now.mono));
            }
        }
        let expected = match (was_down, self.active_since.is_empty()) {
            (false, true) => return self.lost.retain(|_, at| now.mono.since(*at) < LOST_TOGETHER),
            (true, true) => return,
            (true, false) => self.lost.keys().cloned().collect(),
            (false, false) => recovered,
        };
        if !expected.is_empty() {
            self.recovery =
                Some(Recovery { began: now.wall, until: now.mono + RETURN_WAIT, expected });
        }
    }

    pub(super) fn active_since(&self, agent: &AgentId) -> Option<Mono> {
        self.active_since.get(agent).copied()
    }

    pub(super) fn active_count(&self) -> usize {
        self.active_since.len()
    }

    /// The recovery that is under way.
    pub(super) fn recovery(&self, now: Mono) -> Option<&Recovery> {
        self.recovery.as_ref().filter(|recovery| now < recovery.until)
    }
}
