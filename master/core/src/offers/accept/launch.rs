//! LAUNCH: starts command tasks, each independently of the others. An invalid task gets a
//! TASK_ERROR.

use std::sync::Arc;

use meros_proto::ids::TaskId;
use meros_proto::resources::{Resources, Role};
use meros_proto::task_state::shown_to;
use meros_proto::time::Now;
use meros_proto::v1::TaskState;
use meros_proto::v1::task_status::{Reason, Source};

use super::OfferPool;
use crate::arena::{AgentIx, FrameworkIx};
use crate::model::{GeneratedStatus, LaunchTask, Status, Task, TaskSpec};
use crate::output::{AgentMessage, SchedulerEvent};
use crate::tasks::{LiveTask, MasterUpdate};
use crate::{Master, Out};

/// Why a task can't be launched with the offers. Becomes TASK_ERROR.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(super) enum LaunchError {
    /// Invalid regardless of the offers.
    #[error("{0}")]
    Invalid(String),
    #[error("Operation ID must not be set for LAUNCH: use the task's status updates")]
    OperationId,
    #[error("Task uses the agent {wanted} while the offers are of {offered}")]
    OtherAgent { wanted: String, offered: String },
    #[error("Task has duplicate ID: {0}")]
    Duplicate(TaskId),
    #[error("Task ID {0} is in use by a task on an unreachable agent")]
    Unreachable(TaskId),
    #[error("Task's resources are allocated to role '{given}', the offers to '{offered}'")]
    OtherRole { given: Role, offered: Role },
    #[error("Task sets 'limits', which its agent cannot enforce")]
    Limits,
    #[error("Total resources {wanted} required by task is more than available {offered}")]
    NotEnough { wanted: Resources, offered: Resources },
}

impl Master {
    pub(super) fn launch(
        &mut self,
        now: Now,
        pool: &mut OfferPool,
        task: LaunchTask,
        forbidden: Option<&LaunchError>,
        out: &mut Out,
    ) {
        let id = task.id;
        let checked = match forbidden {
            Some(error) => Err(error.clone()),
            None => task
                .spec
                .map_err(LaunchError::Invalid)
                .and_then(|spec| Ok((self.allocation(pool, &spec)?, spec))),
        };
        let (resources, spec) = match checked {
            Ok(checked) => checked,
            Err(error) => {
                return self.refuse_task(now, pool, &id, &error, Reason::TaskInvalid, out);
            }
        };
        let (Some(framework), Some(agent)) =
            (self.frameworks.all.get(pool.framework), self.agents.get(pool.agent))
        else {
            return;
        };
        let message = AgentMessage::RunTask {
            framework: framework.id.clone(),
            framework_info: framework.spec.raw.clone(),
            task: spec.raw.clone(),
            role: pool.role.clone(),
        };
        let task = Task {
            info: self.patterns.pack(&spec.name, &spec.raw),
            id: spec.id,
            name: spec.name,
            framework: framework.id.clone(),
            agent: agent.id.clone(),
            executor: None,
            role: pool.role.clone(),
            resources: resources.clone(),
            state: TaskState::TaskStaging,
            statuses: Vec::new(),
            started: None,
        };
        // A shared volume is never allocated to a task, so it is offered again while it is in use.
        pool.remaining -= &resources.non_shared();
        self.add_task(pool.framework, LiveTask::new(task, &spec.raw, pool.agent), out);
        self.agents.send(pool.agent, message, out);
    }

    /// Validates a task. Returns its resources, allocated to the role of the offers.
    pub(super) fn allocation(
        &self,
        pool: &OfferPool,
        spec: &TaskSpec,
    ) -> Result<Resources, LaunchError> {
        let framework = self.frameworks.all.get(pool.framework);
        let framework = framework.expect("an offer's framework lives as long as the offer");
        let agent = self.agents.get(pool.agent);
        let agent = agent.expect("an offer's agent lives as long as the offer");
        if spec.agent != agent.id {
            return Err(LaunchError::OtherAgent {
                wanted: spec.agent.to_string(),
                offered: agent.id.to_string(),
            });
        }
        if framework.tasks.contains_key(&spec.id) {
            return Err(LaunchError::Duplicate(spec.id.clone()));
        }
        if framework.unreachable.contains_key(&spec.id) {
            return Err(LaunchError::Unreachable(spec.id.clone()));
        }
        if spec.has_limits && !agent.spec.can("TASK_RESOURCE_LIMITS") {
            return Err(LaunchError::Limits);
        }
        let other = spec.resources.iter().filter_map(|one| one.allocation_role());
        if let Some(given) = other.into_iter().find(|role| **role != pool.role) {
            let (given, offered) = (given.clone(), pool.role.clone());
            return Err(LaunchError::OtherRole { given, offered });
        }
        let wanted = spec.resources.allocated_to(&pool.role);
        match pool.remaining.contains(&wanted) {
            true => Ok(wanted),
            false => Err(LaunchError::NotEnough {
                wanted: wanted.unallocated(),
                offered: pool.remaining.unallocated(),
            }),
        }
    }

    /// Sends a TASK_ERROR for an invalid task.
    pub(super) fn refuse_task(
        &mut self,
        now: Now,
        pool: &OfferPool,
        task: &Arc<str>,
        error: &LaunchError,
        reason: Reason,
        out: &mut Out,
    ) {
        let message = error.to_string();
        if let Some(framework) = self.frameworks.all.get_mut(pool.framework) {
            framework.refusals.note(now.wall, Some(task), &message);
        }
        let update = MasterUpdate { state: TaskState::TaskError, reason, message: &message };
        self.send_unlaunched_status(now, pool.framework, task, Some(pool.agent), &update, out);
    }

    /// Sends a status for a task that was never launched.
    pub(super) fn send_unlaunched_status(
        &mut self,
        now: Now,
        index: FrameworkIx,
        task: &Arc<str>,
        agent: Option<AgentIx>,
        update: &MasterUpdate<'_>,
        out: &mut Out,
    ) {
        let Some(framework) = self.frameworks.all.get(index) else { return };
        let agent = agent.and_then(|agent| self.agents.get(agent));
        let state = shown_to(update.state, framework.is_partition_aware());
        let status = GeneratedStatus {
            task: Arc::clone(task),
            agent: agent.map(|agent| agent.id.clone()),
            executor: None,
            state,
            source: Source::Master,
            reason: Some(update.reason),
            message: update.message.to_owned(),
            timestamp: now.wall,
            unreachable_time: None,
            details: None,
        };
        framework.send(SchedulerEvent::Update(Status::Generated(Arc::new(status))), out);
        self.counters.count_end(state);
    }
}
