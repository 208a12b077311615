//! An instance and its task: the records that are kept, and what can be read off them.

use std::sync::Arc;
use std::time::Duration;

use meros_placement::Agent;
use meros_proto::ids::TaskId;
use meros_proto::time::{Mono, Timestamp};
use meros_service_core::IpAddress;

use super::attempts::{Attempts, End};
use super::condition::Condition;
use super::instance_id::InstanceId;
use crate::apps::RunSpec;
use crate::health::{self, CheckResult, HealthRecord, ReadinessResult};
use crate::reconciler::Leaving;
use crate::volumes::ImageHome;

/// One of the instances that an app wants.
#[derive(Debug, Clone, PartialEq)]
pub struct Instance {
    /// Its name.
    pub id: InstanceId,
    /// The definition that it runs. May be older than the app's current one.
    pub spec: Arc<RunSpec>,
    /// What is wanted of it.
    pub goal: Goal,
    /// How often it was launched; the number of its task, once it has one.
    pub incarnation: u32,
    /// Since when it is in its condition. For a stopped one with data: when it was retired.
    pub since: Timestamp,
    /// Its task. `None`: it is scheduled, parked or has ended.
    pub task: Option<Task>,
    /// Set if its last task has ended, and its restart policy wants no other.
    pub end: Option<End>,
    /// For a global app: the agent on which it has ended, and which gets no other instance.
    pub ended_on: Option<Arc<Agent>>,
    /// Its restarts so far.
    pub attempts: Attempts,
    /// Its number among the instances of an ordered app, or of one with templates.
    pub slot: Option<u32>,
    /// Where its persistent volumes are.
    pub reservation: Option<Reservation>,
    /// Where the volumes of its image are.
    pub image_home: Option<ImageHome>,
    /// The agent that has its state: files in those volumes or in host paths, which have to last.
    pub state_host: Option<Arc<Agent>>,
    /// Set while its task is to be replaced for a drain, rebalancing or preemption.
    pub leaving: Option<Leaving>,
}

/// The resources and volumes of an instance on one agent.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Reservation {
    /// The agent.
    pub agent: Arc<Agent>,
    /// A task was launched on it, so it may hold data.
    pub is_used: bool,
    /// Whether a task has ended that may have run on it.
    pub was_used: bool,
    /// No task that has ended is known to have run on it, so it may never have been made.
    pub is_unconfirmed: bool,
}

/// The Mesos task of one of a pod's containers.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ContainerTask {
    /// Its name.
    pub id: TaskId,
    /// May be terminal while other containers run.
    pub condition: Condition,
    /// Since when.
    pub since: Timestamp,
    /// The result of its health check.
    pub healthy: Option<bool>,
    /// Of its last status.
    pub message: String,
}

/// The intended state of an instance.
#[derive(Debug, Clone, Copy, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub enum Goal {
    /// To run: a task that ends is replaced.
    Running,
    /// To end, and to keep its volumes for a later launch.
    Stopped,
    /// To end, and then to be forgotten.
    Decommissioned,
}

/// One launch of an instance that has not ended, as far as is known: an app's Mesos task, or the
/// sum of a pod's.
#[derive(Debug, Clone, PartialEq)]
pub struct Task {
    /// Its name.
    pub id: TaskId,
    /// What it does: never scheduled, never terminal.
    pub condition: Condition,
    /// Where it runs.
    pub agent: Arc<Agent>,
    /// Its host ports, in the order of those of the app's ports that have one.
    pub ports: Vec<u16>,
    /// When its launch was decided.
    pub staged_at: Timestamp,
    /// When it was first seen running.
    pub started_at: Option<Timestamp>,
    /// When its agent was lost, while it is unreachable.
    pub unreachable_since: Option<Timestamp>,
    /// What its agent last said of its health.
    pub agent_healthy: Option<bool>,
    /// Its addresses, from its last status.
    pub addresses: Vec<IpAddress>,
    /// The result of the check that is only shown.
    pub check: Option<CheckResult>,
    /// What is known of its health checks, in the order of its definition's; empty: nothing yet.
    /// Not on record.
    pub health: Vec<HealthRecord>,
    /// What is known of its readiness, in the order of its definition's checks; empty: nothing
    /// yet. Not on record.
    pub readiness: Vec<ReadinessResult>,
    /// For how long it has run, once it does. Not on record.
    pub run_time: Option<RunTime>,
    /// A pod's tasks, in the order of its containers.
    pub containers: Vec<ContainerTask>,
}

impl Task {
    /// One that was launched `at` this time.
    pub(crate) fn new(
        id: TaskId,
        agent: impl Into<Arc<Agent>>,
        ports: Vec<u16>,
        at: Timestamp,
    ) -> Self {
        Self {
            id,
            condition: Condition::Provisioned,
            agent: agent.into(),
            ports,
            staged_at: at,
            started_at: None,
            unreachable_since: None,
            agent_healthy: None,
            addresses: Vec::new(),
            check: None,
            health: Vec::new(),
            readiness: Vec::new(),
            run_time: None,
            containers: Vec::new(),
        }
    }

    /// The ids of its unfinished tasks at the master.
    pub fn live_ids(&self) -> impl Iterator<Item = &TaskId> {
        let live = self.containers.iter().filter(|it| !it.condition.is_terminal()).map(|it| &it.id);
        live.chain(self.containers.is_empty().then_some(&self.id))
    }
}

/// How long a task has run, by the monotonic clock.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RunTime {
    since: Mono,
    before: Duration,
}

impl RunTime {
    /// Counts from `since` on, when it had run for `before` already.
    pub(crate) fn counted(since: Mono, before: Duration) -> Self {
        Self { since, before }
    }

    /// For how long it has run at `now`.
    pub fn at(&self, now: Mono) -> Duration {
        now.since(self.since).saturating_add(self.before)
    }
}

impl Instance {
    /// The agent of its task or of its volumes, or the one that it covers without a task.
    pub fn agent(&self) -> Option<&Agent> {
        self.shared_agent().map(|it| &**it)
    }

    pub(super) fn shared_agent(&self) -> Option<&Arc<Agent>> {
        let bound = self.reservation.as_ref().map(|it| &it.agent).or(self.ended_on.as_ref());
        self.task.as_ref().map(|task| &task.agent).or(bound)
    }

    /// Its number in an ordered app. No other instance has it while this one exists.
    pub fn number(&self) -> Option<u32> {
        self.slot.filter(|_| self.spec.ordered.is_some())
    }

    /// The volumes of the cluster that it uses.
    pub fn volume_names(&self) -> Vec<String> {
        self.spec.named_volumes().map(|it| it.name_for(self.number())).collect()
    }

    /// Whether it may have data on an agent.
    pub fn has_data(&self) -> bool {
        self.reservation.as_ref().is_some_and(|it| it.is_used)
    }

    /// Whether it is parked once it has stopped, instead of being forgotten.
    pub(crate) fn is_kept_when_stopped(&self) -> bool {
        self.has_data() || self.has_state() || self.number().is_some()
    }

    /// Whether it only keeps its volumes or its number.
    pub fn is_parked(&self) -> bool {
        self.goal == Goal::Stopped && self.task.is_none()
    }

    /// Whether its last task has exited with 0, and it gets no other.
    pub fn is_complete(&self) -> bool {
        self.end == Some(End::Complete)
    }

    /// Whether its last task has failed, and it gets no other.
    pub fn has_given_up(&self) -> bool {
        self.end == Some(End::GivenUp)
    }

    /// What its task is doing.
    pub fn condition(&self) -> Condition {
        let without = match self.end {
            Some(End::Complete) => Condition::Finished,
            Some(End::GivenUp) => Condition::Failed,
            None => Condition::Scheduled,
        };
        self.task.as_ref().map_or(without, |task| task.condition)
    }

    /// What its health checks say together. `None`: it has none, or one has said nothing yet.
    pub fn healthy(&self) -> Option<bool> {
        let task = self.task.as_ref()?;
        health::of_records(self.health_checks(), &task.health)
    }

    /// Whether it counts towards the number of instances that its app wants.
    pub fn counts(&self) -> bool {
        self.goal == Goal::Running && self.condition() != Condition::UnreachableInactive
    }

    /// Whether it waits for an offer.
    pub fn is_scheduled(&self) -> bool {
        self.goal == Goal::Running && self.task.is_none() && self.end.is_none()
    }

    /// When its running task started, or was launched.
    pub fn active_since(&self) -> Option<Timestamp> {
        self.task.as_ref().map(|task| task.started_at.unwrap_or(task.staged_at))
    }

    /// The grace between SIGTERM and SIGKILL that its definition asks for.
    pub fn kill_grace(&self) -> Option<Duration> {
        self.spec.kill_grace
    }
}
