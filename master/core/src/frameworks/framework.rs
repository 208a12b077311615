//! Known frameworks, subscribed or not, and how events are sent to them.
//!
//! SUBSCRIBE is in [`super::subscribe`], disconnection and removal in [`super::failover`].

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use meros_proto::ids::{ExecutorId, FrameworkId, StreamId, TaskId};
use meros_proto::resources::Resources;
use meros_proto::subscription::Attempt;
use meros_proto::time::{Mono, Now, Timestamp};

use crate::allocator::{AllocatorInput, FrameworkOptions};
use crate::arena::{AgentIx, Arena, FrameworkIx};
use crate::executors::LiveExecutor;
use crate::input::StreamRef;
use crate::model::{FrameworkSpec, Task};
use crate::offers::Attention;
use crate::output::{Effect, SchedulerEvent};
use crate::shared_map::SharedMap;
use crate::snapshot::FrameworkView;
use crate::tasks::LiveTask;
use crate::tasks::reconcile::Unreported;
use crate::{Master, Out};

#[derive(Debug)]
pub(crate) struct Framework {
    pub(crate) id: FrameworkId,
    pub(crate) spec: Arc<FrameworkSpec>,
    pub(crate) connection: Connection,
    /// The newest SUBSCRIBE attempt.
    pub(crate) subscribed_by: Option<Attempt>,
    /// It has subscribed with a token of the cluster, and so may not know its principal.
    pub(crate) has_token: bool,
    pub(crate) refusals: super::refusals::Refusals,
    /// What that has sent, if its user or checkpointing was ignored.
    pub(crate) ignored: Option<Box<FrameworkSpec>>,
    /// An agent has sent an update while it wasn't connected.
    pub(crate) has_missed_updates: bool,
    pub(crate) registered: Timestamp,
    pub(crate) reregistered: Option<Timestamp>,
    pub(crate) unregistered: Option<Timestamp>,
    /// Live tasks, and terminal ones whose last update isn't acknowledged yet.
    pub(crate) tasks: SharedMap<TaskId, LiveTask>,
    /// Tasks on unreachable agents, and the order in which they became unreachable. Shared with
    /// snapshots.
    pub(crate) unreachable: Arc<BTreeMap<TaskId, Arc<Task>>>,
    pub(crate) unreachable_order: VecDeque<TaskId>,
    /// Completed tasks, oldest first. Shared with snapshots.
    pub(crate) completed: Arc<VecDeque<Arc<Task>>>,
    pub(crate) offers: BTreeSet<u64>,
    pub(crate) attention: Attention,
    /// Scalars only: see [`summable`].
    pub(crate) used: Resources,
    /// Scalars only.
    pub(crate) offered: Resources,
    /// The number of tasks on each agent.
    pub(crate) tasks_on: BTreeMap<AgentIx, u32>,
    pub(crate) executors: BTreeMap<(AgentIx, ExecutorId), LiveExecutor>,
}

/// The connection state of a framework.
///
/// ```text
/// Recovered ──SUBSCRIBE──▶ Connected ◀──SUBSCRIBE── Disconnected
///                              └──stream closed──────▶──┘ └─failover timeout─▶ removed
/// ```
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Connection {
    /// Calls must contain the stream's id.
    Connected { stream: StreamRef, stream_id: StreamId },
    /// The framework may reconnect until its failover timeout has passed.
    Disconnected,
    /// Reported by agents only: the framework hasn't subscribed to this master yet. It has no
    /// timeout.
    Recovered,
}

/// All frameworks known to this master. The ids of removed ones are in the registry.
#[derive(Debug)]
pub(crate) struct Frameworks {
    pub(crate) all: Arena<FrameworkIx, Framework>,
    pub(crate) by_id: BTreeMap<FrameworkId, FrameworkIx>,
    pub(crate) by_stream: BTreeMap<StreamRef, FrameworkIx>,
    pub(crate) unreported: BTreeMap<StreamRef, Unreported>,
    pub(crate) completed: VecDeque<Arc<FrameworkView>>,
}

impl Framework {
    pub(crate) fn new(id: FrameworkId, spec: FrameworkSpec, now: Timestamp) -> Self {
        Self {
            id,
            spec: Arc::new(spec),
            connection: Connection::Recovered,
            subscribed_by: None,
            has_token: false,
            refusals: Default::default(),
            ignored: None,
            has_missed_updates: false,
            registered: now,
            reregistered: None,
            unregistered: None,
            tasks: SharedMap::default(),
            unreachable: Arc::default(),
            unreachable_order: VecDeque::new(),
            completed: Arc::default(),
            offers: BTreeSet::new(),
            attention: Attention::Answering(Mono::default()),
            used: Resources::new(),
            offered: Resources::new(),
            tasks_on: BTreeMap::new(),
            executors: BTreeMap::new(),
        }
    }

    /// The framework's event stream, if it is connected.
    pub(crate) fn stream(&self) -> Option<StreamRef> {
        match self.connection {
            Connection::Connected { stream, .. } => Some(stream),
            Connection::Disconnected | Connection::Recovered => None,
        }
    }

    /// Sends an event to the framework if it is connected.
    pub(crate) fn send(&self, event: SchedulerEvent, out: &mut Out) {
        if let Some(stream) = self.stream() {
            out.effect(Effect::Event { stream, event });
        }
    }

    /// Adds a completed task, and keeps at most `max` of them.
    pub(crate) fn complete(&mut self, task: Arc<Task>, max: usize) {
        let completed = Arc::make_mut(&mut self.completed);
        completed.push_back(task);
        if completed.len() > max {
            completed.pop_front();
        }
    }

    /// Removes a task from those on unreachable agents.
    pub(crate) fn take_unreachable(&mut self, task: &TaskId) -> Option<Arc<Task>> {
        // Look first: `make_mut` copies the map if a snapshot shares it.
        self.unreachable.get(task)?;
        self.unreachable_order.retain(|id| id != task);
        Arc::make_mut(&mut self.unreachable).remove(task)
    }

    /// Whether the framework knows more states than TASK_LOST.
    pub(crate) fn is_partition_aware(&self) -> bool {
        self.spec.capabilities.partition_aware
    }
}

/// The scalars in `resources`, which can be summed up over agents. Ports can't: the same port on
/// two agents would count once.
pub(crate) fn summable(resources: &Resources) -> Resources {
    resources.filter(|one| one.as_scalar().is_some())
}

impl Frameworks {
    pub(crate) fn new() -> Self {
        Self {
            all: Arena::new(),
            by_id: BTreeMap::new(),
            by_stream: BTreeMap::new(),
            unreported: BTreeMap::new(),
            completed: VecDeque::new(),
        }
    }

    pub(crate) fn find(&self, id: &FrameworkId) -> Option<(FrameworkIx, &Framework)> {
        let index = *self.by_id.get(id)?;
        Some((index, self.all.get(index)?))
    }
}

impl Master {
    pub(crate) fn add_framework(&mut self, now: Now, framework: Framework) -> FrameworkIx {
        let id = framework.id.clone();
        let index = self.frameworks.all.insert(framework);
        self.frameworks.by_id.insert(id, index);
        self.describe_framework(now, index);
        index
    }

    /// Passes a framework's roles, capabilities and constraints to the allocator.
    pub(crate) fn describe_framework(&mut self, now: Now, index: FrameworkIx) {
        let Some(framework) = self.frameworks.all.get(index) else { return };
        let spec = &framework.spec;
        let options = Box::new(FrameworkOptions {
            name: framework.id.to_string(),
            roles: spec.roles.clone(),
            suppressed: spec.suppressed.clone(),
            capabilities: spec.capabilities,
            min_allocatable: spec.min_allocatable.clone(),
            constraints: spec.constraints.clone(),
        });
        let described = AllocatorInput::FrameworkDescribed { framework: index, options };
        self.allocator.handle(now, described);
    }
}
