//! Places: the resources of a task that has ended, held for its successor.
//!
//! The master holds them before the framework knows of the end, so no other framework can be
//! offered them in between. The framework then claims the place for a demand, or releases it. The
//! tasks of one executor share a place with it.
//!
//! Places outlast their framework's connection, so that its restart costs no service its resources.
//!
//! A place that nobody claims ends after 5 s. Places outlast the connection by 2 minutes, and after
//! a new subscription a demand with the same id gets them back.

use std::sync::Arc;
use std::time::Duration;

use meros_proto::extension::KeepPlaces;
use meros_proto::ids::{ExecutorId, TaskId};
use meros_proto::resources::{Resources, Role};
use meros_proto::v1::TaskState;

use crate::allocator::HoldId;
use crate::arena::{AgentIx, FrameworkIx};
use crate::demand::holds::{HoldRecord, Purpose};
use crate::demand::planner::OFFER_GRACE;
use crate::demand::queue::DemandId;
use crate::demand::shape::is_ordinary;
use crate::demand::{Cluster, Demands, Due};

/// How long a place waits for its framework's claim.
const UNCLAIMED_MAX: Duration = Duration::from_secs(5);
/// How long a claimed place waits for its task, which may be in back-off.
const PLACE_MAX: Duration = Duration::from_secs(600);
/// How long places wait for a framework that has lost its connection.
const ABSENCE_MAX: Duration = Duration::from_secs(120);

/// A task or an executor whose resources have just become free.
#[derive(Debug)]
pub(crate) struct Ended<'a> {
    pub(crate) framework: FrameworkIx,
    pub(crate) agent: AgentIx,
    /// With its last state. `None`: the executor itself has ended.
    pub(crate) task: Option<(&'a TaskId, TaskState)>,
    pub(crate) executor: Option<&'a ExecutorId>,
    pub(crate) role: &'a Role,
    pub(crate) resources: &'a Resources,
}

impl Demands {
    pub(super) fn note_end(&mut self, cluster: &mut Cluster<'_>, ended: &Ended<'_>) {
        let Ended { framework, agent, task, executor, role, resources } = *ended;
        if !self.queue.is_empty() {
            self.note_freed(cluster, agent);
        }
        let is_victim = self.note_end_of_victim(cluster, ended);
        let now = cluster.now.mono;
        let subscribed = self.keep_places.get(&framework).map(|it| (*it, now + UNCLAIMED_MAX));
        let absent = self.absent.get(&framework).copied().filter(|(_, until)| now < *until);
        let Some((keep_places, until)) = subscribed.or(absent) else { return };
        let keeps = match keep_places {
            KeepPlaces::All => true,
            KeepPlaces::Failed => task.is_none_or(|(_, it)| it == TaskState::TaskFailed),
            KeepPlaces::None => false,
        };
        if !keeps || is_victim || !cluster.allocator.may_hold(framework, role, agent) {
            return;
        }
        let mut wanted = resources.filter(is_ordinary).unallocated();
        let mut tasks = Vec::from_iter(task.map(|(id, _)| id.clone()));
        let shared = executor.and_then(|_| {
            self.holds.on(agent).find_map(|(id, record)| match &record.purpose {
                Purpose::Unclaimed { tasks, executor: own } => {
                    let is_same = (record.framework, &record.role) == (framework, role);
                    (is_same && own.as_ref() == executor).then_some((id, record, tasks))
                }
                _ => None,
            })
        });
        let id = match shared {
            Some((id, record, others)) => {
                wanted += &record.wanted;
                tasks.extend_from_slice(others);
                id
            }
            None if tasks.is_empty() || wanted.is_empty() => return,
            None => self.holds.new_id(),
        };
        let purpose = Purpose::Unclaimed { tasks, executor: executor.cloned() };
        // Nothing displaces it before its priority is known.
        let (role, priority) = (role.clone(), i32::MAX);
        let record = HoldRecord { framework, role, agent, wanted, purpose, priority, until };
        self.set_hold(cluster, id, record);
    }

    /// Detaches the places of a framework whose subscription has ended from its demand.
    pub(super) fn keep_for_absent(
        &mut self,
        cluster: &mut Cluster<'_>,
        framework: FrameworkIx,
        keep_places: KeepPlaces,
    ) {
        let until = cluster.now.mono + ABSENCE_MAX;
        self.absent.insert(framework, (keep_places, until));
        for (id, record) in self.holds.of_framework(framework) {
            let entry = record.demand().and_then(|demand| self.queue.get(demand));
            let (purpose, until) = match entry {
                None => (record.purpose.clone(), until),
                Some(entry) if record.is_place() => {
                    (Purpose::Kept(Arc::clone(&entry.name)), until.min(record.until))
                }
                Some(_) => continue,
            };
            self.set_hold(cluster, id, HoldRecord { purpose, until, ..record });
        }
    }

    /// A framework that was absent reports again, and has the usual time to claim its places.
    pub(super) fn note_return(&mut self, cluster: &mut Cluster<'_>, framework: FrameworkIx) {
        if self.absent.remove(&framework).is_some() {
            let until = cluster.now.mono + UNCLAIMED_MAX;
            for (id, record) in self.holds.of_framework(framework) {
                self.set_hold(cluster, id, HoldRecord { until, ..record });
            }
        }
    }

    /// Gives a new demand the places that one of its name had before the framework's absence.
    pub(super) fn adopt_places(&mut self, cluster: &mut Cluster<'_>, demand: DemandId) {
        let Some(entry) = self.queue.get(demand) else { return };
        for hold in self.holds.kept_for(entry.framework, &entry.name) {
            self.fit_place(cluster, hold, demand);
        }
        self.trim(cluster, demand);
    }

    /// Releases the places of a framework that is removed.
    pub(super) fn release_places(&mut self, cluster: &mut Cluster<'_>, framework: FrameworkIx) {
        if self.absent.remove(&framework).is_some() {
            for (id, _) in self.holds.of_framework(framework) {
                self.release(cluster, id);
            }
        }
    }

    /// Gives a task's place to a demand, or releases it.
    pub(super) fn claim_place(
        &mut self,
        cluster: &mut Cluster<'_>,
        framework: FrameworkIx,
        task: &TaskId,
        demand: Option<DemandId>,
    ) {
        let Some(hold) = self.holds.unclaimed(framework, task) else { return };
        let Some(demand) = demand else { return self.release(cluster, hold) };
        self.fit_place(cluster, hold, demand);
        self.trim(cluster, demand);
    }

    /// Gives a place the shape of a demand, or releases it if that isn't possible. A larger shape
    /// waits for any task that isn't a service, because the service that it replaces is down.
    pub(super) fn fit_place(&mut self, cluster: &mut Cluster<'_>, hold: HoldId, demand: DemandId) {
        match self.fitted_place(cluster, hold, demand) {
            Some(record) => {
                self.changed.insert(record.agent);
                self.set_hold(cluster, hold, record);
                self.timers.set(Due::Rescission(hold), cluster.now.mono + OFFER_GRACE);
            }
            None => self.release(cluster, hold),
        }
    }

    fn fitted_place(
        &self,
        cluster: &Cluster<'_>,
        hold: HoldId,
        demand: DemandId,
    ) -> Option<HoldRecord> {
        let (record, entry) = (self.holds.get(hold)?, self.queue.get(demand)?);
        if !self.may_use(cluster, demand, record.agent, Some(hold)) {
            return None;
        }
        let (role, shape) = (&entry.demand.role, &entry.demand.shape);
        let wanted = shape.select(role, &record.wanted, &record.wanted).or_else(|| {
            let room = self.room(cluster, record.agent)?;
            let space = self.space(cluster, &room, entry, Some(hold));
            let mut coming = self.overtakers(cluster, record.agent, 0);
            if let Purpose::Unclaimed { executor: Some(executor), .. } = &record.purpose {
                coming += cluster.used_by_executor(record.framework, record.agent, executor);
            }
            space.select(&coming)
        })?;
        // The last task's connections may linger on its ports, and keep the next one from binding them.
        let with_other_ports = || {
            let room = self.room(cluster, record.agent)?;
            let space = self.space(cluster, &room, entry, Some(hold));
            shape.select_other_ports(role, &wanted, &space.available(&Resources::new()))
        };
        let (wanted, until) = match record.purpose {
            Purpose::Place(_) => (wanted, record.until),
            _ => {
                let other = (shape.any_ports > 0).then(with_other_ports).flatten();
                (other.unwrap_or(wanted), cluster.now.mono + PLACE_MAX)
            }
        };
        let (purpose, priority) = (Purpose::Place(demand), entry.priority().value);
        Some(HoldRecord { role: role.clone(), wanted, purpose, priority, until, ..*record })
    }
}
