//! A consistent snapshot of the master's state for operators, cheap to create.
//!
//! It shares tasks, offers and specs with the core, tasks in runs of many ([`SharedMap`]). Views of
//! agents that haven't changed are reused. The shell renders snapshots outside the core's thread.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::iter::successors;
use std::sync::Arc;

use bytes::Bytes;
use meros_proto::ids::{AgentId, FrameworkId, MasterId, TaskId};
use meros_proto::resources::{Quantities, Resources, Role};
use meros_proto::time::{Now, Timestamp};

use crate::Master;
use crate::agents::{Duplicate, RemainingTask, remaining_tasks};
use crate::demand::UnmetDemand;
use crate::frameworks::{Connection, Framework};
use crate::input::SchedulerCall;
use crate::maintenance::InverseOffer;
use crate::model::{AgentSpec, FrameworkSpec, Offer, OperationStatus, Task};
use crate::registry::{Activity, Quota};
use crate::shared_map::SharedMap;
use crate::tasks::LiveTask;

/// The master's state at one moment.
#[derive(Debug, Clone)]
pub struct Snapshot {
    pub master: MasterId,
    pub started: Timestamp,
    pub taken: Timestamp,
    /// Subscribed frameworks, and those that may reconnect; by id.
    pub frameworks: Vec<FrameworkView>,
    /// Removed frameworks, oldest first.
    pub completed_frameworks: Vec<Arc<FrameworkView>>,
    /// Registered agents; by id.
    pub agents: Vec<Arc<AgentView>>,
    /// Agents admitted before the master's start that haven't re-registered yet.
    pub recovered_agents: Vec<RecoveredAgent>,
    /// Each with the time since when it has been unreachable.
    pub unreachable_agents: Vec<(AgentId, Timestamp)>,
    /// The tasks on each draining agent, and what they wait for.
    pub remaining_tasks: BTreeMap<AgentId, Vec<RemainingTask>>,
    /// Roles with frameworks, reservations, a weight or a quota, and the roles above them; by name.
    pub roles: Vec<RoleView>,
    /// Unanswered inverse offers, by framework.
    pub inverse_offers: BTreeMap<FrameworkId, Vec<Arc<InverseOffer>>>,
    /// Operations with an id whose final status isn't acknowledged yet.
    pub operations: Vec<OperationView>,
    pub unmet_demand: UnmetDemand,
    /// The frameworks that have reported tasks that wait.
    pub frameworks_with_demand: BTreeSet<FrameworkId>,
    /// Events since the master's start.
    pub counters: Counters,
}

#[derive(Debug, Clone)]
pub struct FrameworkView {
    pub id: FrameworkId,
    pub spec: Arc<FrameworkSpec>,
    /// Whether the framework may get offers.
    pub active: bool,
    pub connected: bool,
    /// Reported by agents only: the framework hasn't subscribed to this master yet.
    pub recovered: bool,
    /// The first subscription.
    pub registered: Timestamp,
    /// The latest subscription, if there was more than one.
    pub reregistered: Option<Timestamp>,
    /// When the framework was removed or disconnected.
    pub unregistered: Option<Timestamp>,
    /// Resources of live tasks. Scalars only, because the same port on two agents would count once.
    pub used: Resources,
    /// Offered resources, scalars only.
    pub offered: Resources,
    /// Live tasks, and terminal ones whose last update isn't acknowledged yet.
    pub tasks: TaskList,
    /// Tasks on unreachable agents.
    pub unreachable_tasks: Arc<BTreeMap<TaskId, Arc<Task>>>,
    /// Completed tasks, oldest first.
    pub completed_tasks: Arc<VecDeque<Arc<Task>>>,
    pub offers: Vec<Arc<Offer>>,
}

/// The tasks of a framework by id, shared with the core.
#[derive(Debug, Clone, Default)]
pub struct TaskList(SharedMap<TaskId, LiveTask>);

impl TaskList {
    pub fn len(&self) -> usize {
        self.0.len()
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn iter(&self) -> impl Iterator<Item = &Arc<Task>> + Clone {
        self.0.values().map(|live| &live.task)
    }

    pub fn get(&self, id: &TaskId) -> Option<&Arc<Task>> {
        self.0.get(id).map(|live| &live.task)
    }
}

/// A registered agent.
#[derive(Debug, Clone, PartialEq)]
pub struct AgentView {
    pub id: AgentId,
    pub spec: Arc<AgentSpec>,
    pub connected: bool,
    /// Whether it is on its way to being unreachable.
    pub has_missed_pings: bool,
    /// Whether only other masters have heard it since its last answer.
    pub is_cut_off: bool,
    /// Whether the agent may be offered.
    pub active: bool,
    /// Whether operators have deactivated or drained the agent.
    pub activity: Activity,
    /// Since when the agent has been draining or drained. After a master's restart, since its
    /// re-registration.
    pub draining_since: Option<Timestamp>,
    /// The first registration.
    pub registered: Timestamp,
    /// The latest registration, if there was more than one.
    pub reregistered: Option<Timestamp>,
    /// Resources of live tasks and executors.
    pub used: Resources,
    /// Offered resources.
    pub offered: Resources,
    pub duplicate: Option<Duplicate>,
}

/// An agent admitted before the master's start that hasn't re-registered yet.
#[derive(Debug, Clone)]
pub struct RecoveredAgent {
    pub id: AgentId,
    pub raw: Bytes,
}

/// An operation with an id.
#[derive(Debug, Clone)]
pub struct OperationView {
    pub framework: FrameworkId,
    /// The latest status.
    pub status: Arc<OperationStatus>,
    /// The encoded `v1::offer::Operation`. Empty if it was reported by an agent that hadn't stored
    /// it.
    pub raw: Bytes,
}

#[derive(Debug, Clone)]
pub struct RoleView {
    pub role: Role,
    /// 1 by default.
    pub weight: f64,
    /// The dominant share of the cluster, not divided by the weight.
    pub share: f64,
    /// Used and offered resources, scalars only.
    pub allocated: Resources,
    /// Frameworks that are subscribed to the role.
    pub frameworks: Vec<FrameworkId>,
    pub quota: Option<Quota>,
    /// For a top-level role: what counts toward its quota.
    pub consumed: Quantities,
    /// The number of active offer filters of the role's frameworks.
    pub filters: usize,
}

/// Events since the master's start. Counters never decrease.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Counters {
    /// Tasks by terminal state; each task counts once.
    pub tasks_finished: u64,
    pub tasks_failed: u64,
    pub tasks_killed: u64,
    pub tasks_lost: u64,
    /// Includes tasks that were never started because they were invalid.
    pub tasks_error: u64,
    /// Includes tasks that were never started because their offers were invalid.
    pub tasks_dropped: u64,
    pub tasks_gone: u64,
    pub tasks_gone_by_operator: u64,
    pub calls: CallCounters,
    /// Status updates that were forwarded.
    pub valid_status_updates: u64,
    /// Status updates for unknown tasks, frameworks or links.
    pub invalid_status_updates: u64,
    /// Acknowledgements that were forwarded.
    pub valid_acknowledgements: u64,
    /// Acknowledgements that were dropped.
    pub invalid_acknowledgements: u64,
    /// Acknowledgements of operations that were forwarded.
    pub valid_operation_acknowledgements: u64,
    /// Messages from schedulers that were forwarded to their executors.
    pub valid_framework_messages: u64,
    /// Messages from schedulers to executors on disconnected agents.
    pub invalid_framework_messages: u64,
    /// Messages from executors that were forwarded to their schedulers.
    pub valid_executor_messages: u64,
    /// Messages from executors whose scheduler is disconnected.
    pub invalid_executor_messages: u64,
    /// Agents that registered for the first time.
    pub agent_registrations: u64,
    /// Agents that re-registered.
    pub agent_reregistrations: u64,
    /// Agents that were removed or became unreachable.
    pub agent_removals: u64,
    pub agent_unreachable: u64,
    /// Agents that missed too many pings or didn't re-register, and were scheduled to be marked
    /// unreachable.
    pub agent_unreachable_scheduled: u64,
    /// Those of them that answered in time.
    pub agent_unreachable_canceled: u64,
    /// Agents that became unreachable because they didn't re-register after the master's start.
    pub recovered_agent_removals: u64,
    pub offers_made: u64,
    pub offers_rescinded: u64,
    /// Allocation rounds that had something to consider.
    pub allocation_runs: u64,
}

/// Scheduler calls by type.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct CallCounters {
    pub subscribe: u64,
    pub accept: u64,
    pub decline: u64,
    pub revive: u64,
    pub suppress: u64,
    pub kill: u64,
    pub acknowledge: u64,
    pub reconcile: u64,
    pub teardown: u64,
    pub message: u64,
    pub shutdown: u64,
    pub acknowledge_operation: u64,
    pub reconcile_operations: u64,
    pub accept_inverse_offers: u64,
    pub decline_inverse_offers: u64,
    pub update_framework: u64,
    pub request: u64,
}

impl CallCounters {
    /// Counts an accepted call.
    pub(crate) fn count(&mut self, call: &SchedulerCall) {
        let counter = match call {
            SchedulerCall::Accept { .. } => &mut self.accept,
            SchedulerCall::Decline { .. } => &mut self.decline,
            SchedulerCall::Revive { .. } => &mut self.revive,
            SchedulerCall::Suppress { .. } => &mut self.suppress,
            SchedulerCall::Kill { .. } => &mut self.kill,
            SchedulerCall::Acknowledge { .. } => &mut self.acknowledge,
            SchedulerCall::Reconcile { .. } => &mut self.reconcile,
            SchedulerCall::Teardown => &mut self.teardown,
            SchedulerCall::AnswerInverseOffers { accepted: true, .. } => {
                &mut self.accept_inverse_offers
            }
            SchedulerCall::AnswerInverseOffers { .. } => &mut self.decline_inverse_offers,
            SchedulerCall::AcknowledgeOperation { .. } => &mut self.acknowledge_operation,
            SchedulerCall::ReconcileOperations { .. } => &mut self.reconcile_operations,
            SchedulerCall::Shutdown { .. } => &mut self.shutdown,
            SchedulerCall::Message { .. } => &mut self.message,
            SchedulerCall::UpdateFramework { .. } => &mut self.update_framework,
            SchedulerCall::Request | SchedulerCall::Extension(_) => &mut self.request,
            // The call was refused.
            SchedulerCall::Unsupported { .. } => return,
        };
        *counter += 1;
    }
}

impl Master {
    pub(crate) fn snapshot(&mut self, now: Now) -> Snapshot {
        self.snapshot_with(now, Self::view_of_framework)
    }

    pub(crate) fn snapshot_with(
        &mut self,
        now: Now,
        view: fn(&Self, &Framework) -> FrameworkView,
    ) -> Snapshot {
        let unmet_demand = self.unmet_demand(now);
        let agents = self.agents.views(self.registry.state());
        let frameworks = self.frameworks.by_id.values();
        let registry = self.registry.state();
        // Usually all agents have re-registered, and then the search can be skipped.
        let admitted = self.awaits_agents().then(|| registry.admitted());
        let awaited = admitted.into_iter().flatten().filter(|(id, _)| self.awaits_agent(id));
        let unreachable = registry.unreachable();
        Snapshot {
            master: self.config.master_id.clone(),
            started: self.started,
            taken: now.wall,
            frameworks: frameworks
                .filter_map(|index| Some(view(self, self.frameworks.all.get(*index)?)))
                .collect(),
            completed_frameworks: self.frameworks.completed.iter().cloned().collect(),
            agents,
            recovered_agents: awaited
                .map(|(id, agent)| RecoveredAgent { id: id.clone(), raw: agent.info.clone() })
                .collect(),
            unreachable_agents: unreachable.map(|(id, since)| (id.clone(), since)).collect(),
            remaining_tasks: remaining_tasks(
                &self.agents,
                &self.frameworks,
                &self.evictions,
                &self.timers,
            ),
            roles: self.views_of_roles(),
            inverse_offers: self.inverse_offers.by_framework(),
            operations: self.operations.views(),
            unmet_demand,
            frameworks_with_demand: self.frameworks_with_demand(),
            counters: self.counters,
        }
    }

    pub(crate) fn view_of_framework(&self, framework: &Framework) -> FrameworkView {
        FrameworkView {
            tasks: TaskList(framework.tasks.clone()),
            unreachable_tasks: Arc::clone(&framework.unreachable),
            completed_tasks: Arc::clone(&framework.completed),
            ..self.view_without_tasks(framework)
        }
    }

    pub(crate) fn view_without_tasks(&self, framework: &Framework) -> FrameworkView {
        let connected = framework.stream().is_some();
        let offers = framework.offers.iter();
        FrameworkView {
            id: framework.id.clone(),
            spec: Arc::clone(&framework.spec),
            active: connected,
            connected,
            recovered: framework.connection == Connection::Recovered,
            registered: framework.registered,
            reregistered: framework.reregistered,
            unregistered: framework.unregistered,
            used: framework.used.clone(),
            offered: framework.offered.clone(),
            tasks: TaskList::default(),
            unreachable_tasks: Arc::default(),
            completed_tasks: Arc::default(),
            offers: offers
                .filter_map(|number| Some(Arc::clone(&self.offers.get(*number)?.offer)))
                .collect(),
        }
    }

    fn views_of_roles(&self) -> Vec<RoleView> {
        let (weights, quotas) = (self.registry.state().weights(), self.registry.state().quotas());
        let mut consumption = self.consumption();
        let filters = self.allocator.filters();
        let named = weights.keys().chain(quotas.keys()).chain(consumption.keys());
        let mut roles: BTreeMap<Role, (Resources, BTreeSet<FrameworkId>)> =
            named.map(|role| (role.clone(), Default::default())).collect();
        for (_, framework) in self.frameworks.all.iter() {
            for role in &framework.spec.roles {
                roles.entry(role.clone()).or_default().1.insert(framework.id.clone());
            }
            let allocated = framework.used.clone() + &framework.offered;
            for (role, resources) in allocated.allocations() {
                roles.entry(role).or_default().0 += resources;
            }
        }
        for (_, agent) in self.agents.iter() {
            for role in agent.spec.resources.iter().filter_map(|one| one.reserved_role()) {
                if !roles.contains_key(role) {
                    roles.insert(role.clone(), Default::default());
                }
            }
        }
        // Include the roles above each role.
        let above: BTreeSet<Role> =
            roles.keys().flat_map(|role| successors(role.parent(), Role::parent)).collect();
        for role in above {
            roles.entry(role).or_default();
        }
        let mut view =
            |(role, (allocated, frameworks)): (Role, (Resources, BTreeSet<_>))| RoleView {
                weight: weights.get(&role).copied().unwrap_or(1.0),
                share: self.allocator.dominant_share(&role),
                allocated,
                frameworks: frameworks.into_iter().collect(),
                quota: quotas.get(&role).cloned(),
                filters: filters.get(&role).copied().unwrap_or(0),
                consumed: consumption.remove(&role).unwrap_or_default(),
                role,
            };
        roles.into_iter().map(&mut view).collect()
    }
}
