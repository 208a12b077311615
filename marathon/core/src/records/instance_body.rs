//! The stored form of an instance.

use std::collections::BTreeMap;
use std::sync::Arc;

use meros_proto::ids::{AgentId, IdError, TaskId};
use meros_proto::time::Timestamp;
use meros_service_core::clip;
use serde::{Deserialize, Serialize};

use crate::instances::{
    Agent, Attempts, Condition, ContainerTask, End, Goal, Instance, InstanceId, IpAddress,
    Reservation, Task,
};
use crate::reconciler::{Leaving, Reason};
use crate::reserves::NOTE_BYTES_MAX;
use crate::version::Version;
use crate::volumes::ImageHome;

/// An instance with the version of its definition.
#[derive(Debug)]
pub(crate) struct StoredInstance {
    pub(crate) id: InstanceId,
    pub(crate) version: Version,
    pub(crate) goal: Goal,
    pub(crate) incarnation: u32,
    pub(crate) since: Timestamp,
    pub(crate) task: Option<Task>,
    pub(crate) end: Option<End>,
    pub(crate) ended_on: Option<Agent>,
    pub(crate) attempts: Attempts,
    pub(crate) slot: Option<u32>,
    pub(crate) reservation: Option<Reservation>,
    pub(crate) image_home: Option<ImageHome>,
    pub(crate) state_host: Option<Agent>,
    pub(crate) leaving: Option<Leaving>,
}

#[derive(Serialize, Deserialize)]
pub(super) struct InstanceBody {
    version: Version,
    goal: Goal,
    incarnation: u32,
    since: u64,
    task: Option<TaskBody>,
    /// Earlier releases pass over it, and launch the instance again.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    complete: bool,
    /// The same.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    given_up: bool,
    /// Earlier releases refuse the definitions of such instances.
    #[serde(skip_serializing_if = "Option::is_none")]
    ended_on: Option<AgentBody>,
    /// The restarts that count, and their times. Earlier releases pass over it.
    #[serde(skip_serializing_if = "Option::is_none")]
    attempts: Option<(u32, Vec<u64>)>,
    /// The same.
    #[serde(skip_serializing_if = "Option::is_none")]
    failed_starts: Option<u32>,
    /// Earlier releases pass over it.
    #[serde(skip_serializing_if = "Option::is_none")]
    slot: Option<u32>,
    /// The agent, and whether a task has used it.
    #[serde(skip_serializing_if = "Option::is_none")]
    reservation: Option<(AgentBody, bool, bool)>,
    /// Earlier releases pass over it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    is_reservation_unconfirmed: bool,
    /// The agent with the volumes of its image, and their first and last incarnation. Earlier releases pass over it.
    #[serde(skip_serializing_if = "Option::is_none")]
    image_home: Option<(String, u32, u32)>,
    /// The paths of those volumes. Earlier releases pass over it.
    #[serde(skip_serializing_if = "Option::is_none")]
    image_paths: Option<Vec<String>>,
    /// It is set only once no earlier release can lead.
    #[serde(skip_serializing_if = "Option::is_none")]
    state_host: Option<AgentBody>,
    /// Why it is being replaced, and by which instance. Earlier releases pass over it.
    #[serde(skip_serializing_if = "Option::is_none")]
    leaving: Option<(Reason, Option<String>)>,
}

#[derive(Serialize, Deserialize)]
struct TaskBody {
    condition: Condition,
    #[serde(flatten)]
    agent: AgentBody,
    ports: Vec<u16>,
    staged_at: u64,
    started_at: Option<u64>,
    unreachable_since: Option<u64>,
    healthy: Option<bool>,
    addresses: Vec<IpAddress>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    containers: Vec<ContainerBody>,
}

#[derive(Serialize, Deserialize)]
struct AgentBody {
    agent: String,
    hostname: String,
    region: Option<String>,
    zone: Option<String>,
    attributes: BTreeMap<String, String>,
}

#[derive(Serialize, Deserialize)]
struct ContainerBody {
    task: String,
    condition: Condition,
    since: u64,
    healthy: Option<bool>,
    message: String,
}

impl InstanceBody {
    pub(super) fn of(instance: &Instance) -> Self {
        Self {
            version: instance.spec.version,
            goal: instance.goal,
            incarnation: instance.incarnation,
            since: instance.since.as_nanos(),
            task: instance.task.as_ref().map(TaskBody::of),
            complete: instance.is_complete(),
            given_up: instance.has_given_up(),
            ended_on: instance.ended_on.as_deref().map(AgentBody::of),
            attempts: Some(&instance.attempts)
                .filter(|it| it.count > 0)
                .map(|it| (it.count, it.times.iter().map(|at| at.as_nanos()).collect())),
            failed_starts: Some(instance.attempts.failed_starts).filter(|it| *it > 0),
            slot: instance.slot,
            reservation: instance
                .reservation
                .as_ref()
                .map(|it| (AgentBody::of(&it.agent), it.is_used, it.was_used)),
            is_reservation_unconfirmed: instance.reservation.iter().any(|it| it.is_unconfirmed),
            image_home: instance
                .image_home
                .as_ref()
                .map(|it| (it.agent.to_string(), it.first, it.last)),
            image_paths: instance.image_home.as_ref().and_then(|home| home.paths.clone()),
            state_host: instance.state_host.as_deref().map(AgentBody::of),
            leaving: instance
                .leaving
                .as_ref()
                .map(|it| (it.reason, it.successor.as_ref().map(InstanceId::to_string))),
        }
    }

    pub(super) fn read(self, id: InstanceId) -> Result<StoredInstance, IdError> {
        let task = self.task.map(|task| task.read(id.task(self.incarnation))).transpose()?;
        let reservation = self
            .reservation
            .map(|(agent, is_used, was_used)| {
                let is_unconfirmed = self.is_reservation_unconfirmed;
                agent.read().map(Arc::new).map(|agent| Reservation {
                    agent,
                    is_used,
                    was_used,
                    is_unconfirmed,
                })
            })
            .transpose()?;
        let image_home = self.image_home.map(|(agent, first, last)| {
            AgentId::parse(&agent).map(|agent| ImageHome {
                agent,
                first,
                last,
                paths: self.image_paths,
            })
        });
        let (count, times) = self.attempts.unwrap_or_default();
        let times = times.into_iter().map(Timestamp::from_nanos).collect();
        Ok(StoredInstance {
            id,
            version: self.version,
            goal: self.goal,
            incarnation: self.incarnation,
            since: Timestamp::from_nanos(self.since),
            task,
            end: self.complete.then_some(End::Complete).or(self.given_up.then_some(End::GivenUp)),
            attempts: Attempts { count, times, failed_starts: self.failed_starts.unwrap_or(0) },
            ended_on: self.ended_on.map(AgentBody::read).transpose()?,
            slot: self.slot,
            reservation,
            image_home: image_home.transpose()?,
            state_host: self.state_host.map(AgentBody::read).transpose()?,
            leaving: self.leaving.map(|(reason, successor)| Leaving {
                reason,
                successor: successor.as_deref().and_then(InstanceId::parse),
            }),
        })
    }
}

impl TaskBody {
    fn of(task: &Task) -> Self {
        let container = |it: &ContainerTask| ContainerBody {
            task: it.id.to_string(),
            condition: it.condition,
            since: it.since.as_nanos(),
            healthy: it.healthy,
            message: clip(&it.message, NOTE_BYTES_MAX).into(),
        };
        Self {
            condition: task.condition,
            agent: AgentBody::of(&task.agent),
            ports: task.ports.clone(),
            staged_at: task.staged_at.as_nanos(),
            started_at: task.started_at.map(Timestamp::as_nanos),
            unreachable_since: task.unreachable_since.map(Timestamp::as_nanos),
            healthy: task.agent_healthy,
            addresses: task.addresses.clone(),
            containers: task.containers.iter().map(container).collect(),
        }
    }

    fn read(self, id: TaskId) -> Result<Task, IdError> {
        let container = |ContainerBody { task, condition, since, healthy, message }| {
            TaskId::parse(&task).map(|id| ContainerTask {
                id,
                condition,
                since: Timestamp::from_nanos(since),
                healthy,
                message,
            })
        };
        Ok(Task {
            condition: self.condition,
            started_at: self.started_at.map(Timestamp::from_nanos),
            unreachable_since: self.unreachable_since.map(Timestamp::from_nanos),
            agent_healthy: self.healthy,
            addresses: self.addresses,
            containers: self.containers.into_iter().map(container).collect::<Result<_, _>>()?,
            ..Task::new(id, self.agent.read()?, self.ports, Timestamp::from_nanos(self.staged_at))
        })
    }
}

impl AgentBody {
    fn of(agent: &Agent) -> Self {
        let Agent { id, hostname, region, zone, attributes, runtimes: _ } = agent.clone();
        Self { agent: id.to_string(), hostname, region, zone, attributes }
    }

    fn read(self) -> Result<Agent, IdError> {
        let Self { agent, hostname, region, zone, attributes } = self;
        Ok(Agent {
            id: AgentId::parse(&agent)?,
            hostname,
            region,
            zone,
            attributes,
            runtimes: None,
        })
    }
}
