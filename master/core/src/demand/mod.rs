//! What frameworks wait for, and the holds and preemptions that make room for it (not in Mesos).
//!
//! Offers alone starve a large task beside a stream of small ones, and give the resources of a task
//! that restarts to whichever framework is next. So a framework may report its [`Demand`], and the
//! master then *holds* resources for it. There are four kinds of holds:
//!
//! - A *place*: the resources of a task that has ended, for its successor ([`places`]).
//! - A hold for demand that is being *overtaken*: it would fit on an agent once the tasks have
//!   ended that were launched after it began to wait ([`planner`]). Older tasks may never end, and
//!   waiting for them would keep resources idle for nothing.
//! - A hold that waits for *victims*: tasks with a lower priority, which their framework is asked
//!   to evict ([`proposals`], [`victims`], [`preemption`]).
//! - The holds of a *gang*, which are offered together ([`gangs`]).
//!
//! Start at [`Demands`], which [`wiring`] connects to the master. The allocator does the collecting.
//!
//! Nothing here is stored: demand ends with its framework's subscription, and only places outlast that.
//! So after a failover nothing is held or preempted until it is reported again.
//!
//! Cost: all agents are searched when a demand changes, and one agent when a task ends there.
//! Without demand there is no work, and with demand that fits nowhere none while nothing happens.
//!
//! Places need no race to be won: the master holds a task's resources from its end on, and the framework claims or
//! releases them in the round in which it learns of the end.
//!
//! Victims are ended by their frameworks, which may refuse. So several victims of one hold first get an inquiry,
//! which ends nothing.
//!
//! `frameworks/service/core/src/demand.rs` reports for Marathon and the batch framework. `docs/reference/sharing.md` has
//! the rules.

mod report;
mod shape;

mod holds;
mod queue;

mod gangs;
mod places;
mod planner;
mod preemption;
mod proposals;
mod quota_use;
mod room;
mod victims;

mod classes;
mod explain;
mod invariants;
mod unmet;
mod wiring;

use std::collections::{BTreeMap, BTreeSet};

use meros_proto::extension::KeepPlaces;
use meros_proto::time::{Mono, Now};

pub(crate) use classes::class_of;
pub use explain::{DemandExplanation, DemandState, HoldExplanation, HoldReason};
pub use gangs::{Gang, GangStanding};
pub(crate) use places::Ended;
pub use preemption::{Preemption, PreemptionOutcome};
pub use report::{Demand, DemandReport};
pub use shape::Shape;
pub use unmet::UnmetDemand;

use crate::agents::Agents;
use crate::allocator::{Allocator, AllocatorInput, HoldId};
use crate::arena::{AgentIx, FrameworkIx};
use crate::extension::Evictions;
use crate::frameworks::Frameworks;
use crate::offers::Offers;
use crate::registry::State;
use crate::timers::Timers;
use gangs::Gangs;
use holds::HoldTable;
use preemption::{Preemptions, VictimId};
use queue::{DemandId, Queue};

/// All reported demand, with its holds and victims.
#[derive(Debug, Default)]
pub(crate) struct Demands {
    /// The subscribed frameworks that report demand.
    keep_places: BTreeMap<FrameworkIx, KeepPlaces>,
    /// Those that have lost their connection and not reported since, each with the end of its places.
    absent: BTreeMap<FrameworkIx, (KeepPlaces, Mono)>,
    queue: Queue,
    holds: HoldTable,
    preemptions: Preemptions,
    gangs: Gangs,
    /// Outstanding offers of complete holds, by number.
    offers: BTreeMap<u64, DemandId>,
    /// Agents on which something became free or was taken since the last round.
    changed: BTreeSet<AgentIx>,
    /// Agents on which tasks were launched beside holds since the last round.
    crowded: BTreeSet<AgentIx>,
    /// Agents whose held offer a demand has declined since the last round.
    declined: BTreeSet<(DemandId, AgentIx)>,
    timers: Timers<Due>,
    /// The number of tasks that this master has seen.
    tasks: u64,
    /// When this master started.
    started: Mono,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Due {
    /// A hold has reached its time limit.
    Expiry(HoldId),
    /// Offers that have what a hold lacks weren't returned in time.
    Rescission(HoldId),
    /// A victim's framework had to answer, or the victim had to end.
    Victim(VictimId),
    /// All agents are searched for a demand.
    Search(DemandId),
    /// The gangs are planned.
    Gangs,
}

/// The parts of the master that [`Demands`] reads or directs.
struct Cluster<'a> {
    now: Now,
    agents: &'a Agents,
    frameworks: &'a Frameworks,
    offers: &'a Offers,
    registry: &'a State,
    allocator: &'a mut Allocator,
    evictions: &'a mut Evictions,
    /// Until then agents that the master awaits may bring room, so nothing is preempted.
    recovers_until: Option<Mono>,
}

impl Cluster<'_> {
    fn tell(&mut self, input: AllocatorInput) {
        self.allocator.handle(self.now, input);
    }
}

impl Demands {
    pub(crate) fn new(now: Mono) -> Self {
        Self { started: now, ..Self::default() }
    }

    pub(crate) fn deadline(&self) -> Option<Mono> {
        self.timers.next_due()
    }

    /// Call this for each new task. Returns a number that is greater for later ones.
    pub(crate) fn count_task(&mut self, agent: AgentIx) -> u64 {
        if self.holds.on(agent).next().is_some() {
            self.crowded.insert(agent);
        }
        self.tasks += 1;
        self.tasks
    }

    /// Whether a framework gives the resources of all its tasks to their successors, so that
    /// waiting for their end is of no use.
    fn runs_services(&self, framework: FrameworkIx) -> bool {
        let absent = self.absent.get(&framework).map(|(keeps, _)| keeps);
        self.keep_places.get(&framework).or(absent) == Some(&KeepPlaces::All)
    }
}
