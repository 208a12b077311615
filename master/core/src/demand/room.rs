//! What a demand can have of one agent: now, and once certain tasks have ended.
//!
//! A demand can take over the holds of a lower priority. It takes over places only if its class preempts.

use std::time::Duration;

use meros_proto::ids::ExecutorId;
use meros_proto::resources::Resources;

use crate::allocator::HoldId;
use crate::arena::{AgentIx, FrameworkIx};
use crate::demand::holds::HoldRecord;
use crate::demand::queue::{DemandId, Entry};
use crate::demand::{Cluster, Demands};
use crate::tasks::LiveTask;

/// From this time before its maintenance on, an agent gets no holds but places.
const MAINTENANCE_LEAD: Duration = Duration::from_secs(600);

/// An agent, whichever demand asks.
#[derive(Debug)]
pub(super) struct Room {
    pub(super) agent: AgentIx,
    /// Resources that are free, held, in ordinary offers, or used by victims.
    pub(super) idle: Resources,
}

/// An agent as one demand sees it.
#[derive(Debug)]
pub(super) struct Space<'a> {
    entry: &'a Entry,
    idle: Resources,
    /// What the holds want that the demand has to respect.
    firm: Resources,
    /// The part of it that is for gangs that wait.
    for_gangs: Resources,
    /// The other holds, which have a lower priority, and what they want.
    yielding: (Vec<HoldId>, Resources),
}

impl Space<'_> {
    /// The resources for one task, if it fits once `coming` is free.
    pub(super) fn select(&self, coming: &Resources) -> Option<Resources> {
        let demand = &self.entry.demand;
        let preferred = self.idle.clone() - &self.firm - &self.yielding.1;
        demand.shape.select(&demand.role, &self.available(coming), &preferred)
    }

    /// The holds that have to end so that the demand gets `wanted`.
    pub(super) fn displaced(self, coming: &Resources, wanted: &Resources) -> Vec<HoldId> {
        match (self.available(coming) - &self.yielding.1).contains(wanted) {
            true => Vec::new(),
            false => self.yielding.0,
        }
    }

    pub(super) fn has_waiting_gangs(&self) -> bool {
        !self.for_gangs.is_empty()
    }

    /// Lets the demand have all but `kept` of what gangs wait for.
    pub(super) fn keep_for_gangs(&mut self, kept: &Resources) {
        self.firm -= &self.for_gangs;
        self.firm += kept;
    }

    pub(super) fn available(&self, coming: &Resources) -> Resources {
        self.idle.clone() + coming - &self.firm
    }
}

impl Demands {
    pub(super) fn room(&self, cluster: &Cluster<'_>, index: AgentIx) -> Option<Room> {
        let agent = cluster.agents.get(index)?;
        let mut taken = agent.used.unallocated() - &self.used_by_victims(cluster, index);
        for number in agent.offers.iter().filter(|number| self.offers.contains_key(number)) {
            taken += cluster.offers.get(*number)?.offer.resources.unallocated();
        }
        Some(Room { agent: index, idle: agent.spec.resources.clone() - &taken })
    }

    /// `own` is a hold that the demand is about to take over.
    pub(super) fn space<'a>(
        &self,
        cluster: &Cluster<'_>,
        room: &Room,
        entry: &'a Entry,
        own: Option<HoldId>,
    ) -> Space<'a> {
        let withheld = cluster.allocator.withheld_from(&entry.demand.role, room.agent);
        let idle = room.idle.clone() - &withheld.unwrap_or_default();
        let mut space = Space {
            entry,
            idle,
            firm: Resources::new(),
            for_gangs: Resources::new(),
            yielding: Default::default(),
        };
        let priority = entry.priority();
        for (id, record) in self.holds.on(room.agent).filter(|(id, _)| Some(*id) != own) {
            let yields = (record.priority < priority.value || self.lets_pass(record, entry))
                && own.is_none()
                && (priority.preempts || !record.is_place());
            if yields {
                space.yielding.0.push(id);
                space.yielding.1 += &record.wanted;
            } else {
                space.firm += &record.wanted;
                if self.is_waiting_gangs(record) {
                    space.for_gangs += &record.wanted;
                }
            }
        }
        space
    }

    /// Whether a demand that isn't a gang may have a hold on an agent, beside its holds other than `own`.
    pub(super) fn may_use(
        &self,
        cluster: &Cluster<'_>,
        demand: DemandId,
        index: AgentIx,
        own: Option<HoldId>,
    ) -> bool {
        let (Some(entry), Some(agent)) = (self.queue.get(demand), cluster.agents.get(index)) else {
            return false;
        };
        let is_other = |(id, record): &(HoldId, &HoldRecord)| {
            Some(*id) != own && record.demand() == Some(demand)
        };
        let offers = agent.offers.iter().filter(|number| entry.offers.contains_key(number));
        entry.demand.gang.is_none()
            && entry.demand.qualifies(&agent.id)
            && (own.is_some() || !cluster.leaves_soon(index))
            && !entry.has_declined(index)
            && self.holds.on(index).filter(is_other).count() + offers.count()
                < entry.demand.max_per_agent
            && cluster.allocator.may_hold(entry.framework, &entry.demand.role, index)
    }

    /// The tasks of an agent that can be expected to end: neither services nor victims, which count
    /// as idle already.
    pub(super) fn transient_tasks<'a>(
        &self,
        cluster: &Cluster<'a>,
        agent: AgentIx,
    ) -> impl Iterator<Item = &'a LiveTask> {
        let tasks = cluster.tasks_on(agent).filter(move |(framework, live)| {
            !self.runs_services(*framework) && !self.preemptions.is_victim(*framework, live)
        });
        tasks.map(|(_, live)| live)
    }

    /// The resources of an agent's transient tasks with a number above `last_task`.
    pub(super) fn overtakers(
        &self,
        cluster: &Cluster<'_>,
        agent: AgentIx,
        last_task: u64,
    ) -> Resources {
        let tasks = self.transient_tasks(cluster, agent).filter(|live| live.number > last_task);
        tasks.map(|live| &live.task.resources).sum::<Resources>().unallocated()
    }
}

impl<'a> Cluster<'a> {
    /// Frameworks decline such an agent, so victims there would die for nothing.
    pub(super) fn leaves_soon(&self, agent: AgentIx) -> bool {
        let (now, window) =
            (self.now.wall, self.agents.get(agent).and_then(|it| it.unavailability));
        window.is_some_and(|window| {
            window.start <= now + MAINTENANCE_LEAD
                && window.duration.is_none_or(|duration| now < window.start + duration)
        })
    }

    /// The tasks that use resources of an agent.
    pub(super) fn tasks_on(
        &self,
        agent: AgentIx,
    ) -> impl Iterator<Item = (FrameworkIx, &'a LiveTask)> + use<'a> {
        let frameworks = self.frameworks;
        let tasks = self.agents.get(agent).into_iter().flat_map(|agent| &agent.tasks);
        tasks.filter_map(move |(framework, task)| {
            let live = frameworks.all.get(*framework)?.tasks.get(task)?;
            live.uses_resources.then_some((*framework, live))
        })
    }

    /// The resources of an executor and its tasks.
    pub(super) fn used_by_executor(
        &self,
        framework: FrameworkIx,
        agent: AgentIx,
        executor: &ExecutorId,
    ) -> Resources {
        let tasks = self.tasks_on(agent).filter(|(owner, live)| {
            *owner == framework && live.task.executor.as_ref() == Some(executor)
        });
        let known = self.frameworks.all.get(framework);
        let own = known.and_then(|known| known.executors.get(&(agent, executor.clone())));
        let all = tasks.map(|(_, live)| &live.task.resources).chain(own.map(|it| &it.resources));
        all.sum::<Resources>().unallocated()
    }
}
