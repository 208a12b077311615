//! All demands, in the order in which they are served: by priority, and then in turns.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use meros_proto::resources::Role;
use meros_proto::time::Mono;

use crate::arena::{AgentIx, FrameworkIx};
use crate::demand::Demand;
use crate::demand::classes::Priority;

/// A framework that is above the share of another one that wants offers takes one of this many
/// chances for a hold, unless its demand has a priority above the default.
const CHANCES_PER_HOLD: u32 = 10;
/// After the offer of a hold, the count is outdated until the framework reports it, or this long.
const REPORT_WAIT: Duration = Duration::from_secs(1);
/// After each offer of a hold that is declined, a demand pauses twice as long, up to this.
const PAUSE_MAX: Duration = Duration::from_secs(600);
/// How many agents on which it declined are remembered for a demand.
const DECLINED_MAX: usize = 16;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct DemandId(u64);

#[derive(Debug)]
pub(super) struct Entry {
    pub(super) framework: FrameworkIx,
    pub(super) name: Arc<str>,
    pub(super) demand: Demand,
    priority: Priority,
    turn: u64,
    /// Since when it has waited in its current form.
    pub(super) since: Mono,
    /// Tasks with a greater number have overtaken it.
    pub(super) last_task: u64,
    /// Offers weren't enough, so it gets holds.
    pub(super) is_blocked: bool,
    pub(super) searched: Mono,
    /// It gets no new hold before.
    pub(super) paused_until: Mono,
    pub(super) awaits_report: bool,
    /// The agents of the last offers that were declined, which the framework can't seem to use.
    declined: Vec<AgentIx>,
    /// The agents of the outstanding offers of its holds, by the offer's number.
    pub(super) offers: BTreeMap<u64, AgentIx>,
}

impl Entry {
    pub(super) fn priority(&self) -> Priority {
        self.priority
    }

    /// Lower values are served first.
    pub(super) fn position(&self) -> (Reverse<i32>, u64) {
        (Reverse(self.priority.value), self.turn)
    }

    pub(super) fn start_over(&mut self, now: Mono, last_task: u64) {
        (self.since, self.last_task, self.paused_until) = (now, last_task, now);
        self.is_blocked = false;
        self.declined.clear();
    }

    pub(super) fn reported(&mut self) {
        if std::mem::take(&mut self.awaits_report) {
            self.paused_until = Mono::default();
        }
    }

    /// The offer of a hold is no longer outstanding, and may have been used.
    pub(super) fn offer_ended(&mut self, now: Mono) {
        if self.paused_until <= now || self.awaits_report {
            (self.paused_until, self.awaits_report) = (now + REPORT_WAIT, true);
        }
    }

    /// The framework declined the offer of a hold. If the master's idea of the demand is wrong, this
    /// keeps it from holding and preempting on one agent after the other.
    pub(super) fn offer_declined(&mut self, now: Mono, agent: AgentIx) {
        let pause = REPORT_WAIT.saturating_mul(1 << self.declined.len()).min(PAUSE_MAX);
        (self.paused_until, self.awaits_report) = (now + pause, false);
        if self.declined.len() == DECLINED_MAX {
            self.declined.remove(0);
        }
        self.declined.push(agent);
    }

    pub(super) fn has_declined(&self, agent: AgentIx) -> bool {
        self.declined.contains(&agent)
    }
}

/// The demands of one framework.
#[derive(Debug, Default)]
struct Reporter {
    ids: BTreeMap<Arc<str>, DemandId>,
    named_agents: usize,
    /// Chances for a hold that were left to others, by role.
    passed: BTreeMap<Role, u32>,
}

#[derive(Debug, Default)]
pub(super) struct Queue {
    entries: BTreeMap<DemandId, Entry>,
    order: BTreeSet<((Reverse<i32>, u64), DemandId)>,
    reporters: BTreeMap<FrameworkIx, Reporter>,
    last_turn: u64,
}

impl Queue {
    pub(super) fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    pub(super) fn get(&self, id: DemandId) -> Option<&Entry> {
        self.entries.get(&id)
    }

    pub(super) fn get_mut(&mut self, id: DemandId) -> Option<&mut Entry> {
        self.entries.get_mut(&id)
    }

    pub(super) fn find(&self, framework: FrameworkIx, name: &str) -> Option<DemandId> {
        self.reporters.get(&framework)?.ids.get(name).copied()
    }

    /// A framework's demands, by name.
    pub(super) fn of(&self, framework: FrameworkIx) -> Vec<DemandId> {
        self.reporters.get(&framework).iter().flat_map(|it| it.ids.values()).copied().collect()
    }

    /// Iterates in the order of service.
    pub(super) fn iter(&self) -> impl Iterator<Item = (DemandId, &Entry)> {
        self.order.iter().filter_map(|(_, id)| Some((*id, self.entries.get(id)?)))
    }

    /// The number of a framework's other demands, and of the agents that they name.
    pub(super) fn size_without(
        &self,
        framework: FrameworkIx,
        id: Option<DemandId>,
    ) -> (usize, usize) {
        let all = self.reporters.get(&framework).map(|it| (it.ids.len(), it.named_agents));
        let own = id.and_then(|id| self.get(id)).map(|it| (1, it.demand.agents.len()));
        let (all, own) = (all.unwrap_or_default(), own.unwrap_or_default());
        (all.0 - own.0, all.1 - own.1)
    }

    pub(super) fn add(
        &mut self,
        framework: FrameworkIx,
        name: Arc<str>,
        demand: Demand,
        priority: Priority,
        now: Mono,
        last_task: u64,
    ) -> DemandId {
        self.last_turn += 1;
        let id = DemandId(self.last_turn);
        let reporter = self.reporters.entry(framework).or_default();
        reporter.ids.insert(Arc::clone(&name), id);
        reporter.named_agents += demand.agents.len();
        let entry = Entry {
            framework,
            name,
            demand,
            priority,
            turn: self.last_turn,
            since: now,
            last_task,
            is_blocked: false,
            searched: now,
            paused_until: now,
            awaits_report: false,
            declined: Vec::new(),
            offers: BTreeMap::new(),
        };
        self.order.insert((entry.position(), id));
        self.entries.insert(id, entry);
        id
    }

    /// Returns the previous demand.
    pub(super) fn replace(&mut self, id: DemandId, demand: Demand) -> Option<Demand> {
        let entry = self.entries.get_mut(&id)?;
        let reporter = self.reporters.get_mut(&entry.framework)?;
        reporter.named_agents += demand.agents.len();
        reporter.named_agents -= entry.demand.agents.len();
        if demand.count < entry.demand.count {
            // The framework has launched something, so its demand is real.
            entry.declined.clear();
        }
        Some(std::mem::replace(&mut entry.demand, demand))
    }

    pub(super) fn remove(&mut self, id: DemandId) {
        let Some(entry) = self.entries.remove(&id) else { return };
        self.order.remove(&(entry.position(), id));
        if let Some(reporter) = self.reporters.get_mut(&entry.framework) {
            reporter.ids.remove(&entry.name);
            reporter.named_agents -= entry.demand.agents.len();
        }
    }

    /// Call this after the framework's demands were removed.
    pub(super) fn forget(&mut self, framework: FrameworkIx) {
        self.reporters.remove(&framework);
    }

    /// Returns whether it has changed.
    pub(super) fn set_priority(&mut self, id: DemandId, priority: Priority) -> bool {
        let has_changed = self.get(id).is_some_and(|entry| entry.priority != priority);
        self.reorder(id, |entry| entry.priority = priority);
        has_changed
    }

    /// Moves a demand behind the others of its priority.
    pub(super) fn end_turn(&mut self, id: DemandId) {
        self.last_turn += 1;
        let turn = self.last_turn;
        self.reorder(id, |entry| entry.turn = turn);
    }

    /// Counts a chance for a hold of a framework that isn't next by fair share. Returns whether it
    /// may take this one.
    pub(super) fn take_chance(&mut self, framework: FrameworkIx, role: &Role) -> bool {
        let Some(reporter) = self.reporters.get_mut(&framework) else { return false };
        let passed = reporter.passed.entry(role.clone()).or_default();
        *passed = (*passed + 1) % CHANCES_PER_HOLD;
        *passed == 0
    }

    fn reorder(&mut self, id: DemandId, change: impl FnOnce(&mut Entry)) {
        let Some(entry) = self.entries.get_mut(&id) else { return };
        self.order.remove(&(entry.position(), id));
        change(entry);
        self.order.insert((entry.position(), id));
    }
}
