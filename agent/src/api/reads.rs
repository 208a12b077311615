//! What the operator API shows of frameworks, executors, tasks and operations on this agent.

use std::collections::BTreeMap;

use meros_agent_base::executor_id::executor_of;
use meros_agent_base::host::Host;
use meros_agent_core::executors::ExecutorSpec;
use meros_agent_core::operations::{OperationEnd, OperationKey};
use meros_agent_core::task::FrameworkSpec;
use meros_agent_core::view::{TaskView, View};
use meros_proto::ids::{AgentId, FrameworkId};
use meros_proto::operation_uuid;
use meros_proto::resources::ReservationFormat;
use meros_proto::task_state::is_terminal;
use meros_proto::v1;
use meros_proto::v1::agent::response::{
    GetAgent, GetExecutors, GetFrameworks, GetOperations, GetState, GetTasks, get_executors,
    get_frameworks,
};
use meros_proto::wire::{self, Encoding};

use super::model::{drain_config, executor_name};
use super::viewer::Viewer;
use crate::link::translate::{place_of, status};

/// The caller and the state that it reads.
pub(super) struct Reader<'a> {
    pub(super) host: &'a Host,
    pub(super) view: &'a View,
    pub(super) viewer: Viewer<'a>,
}

impl Reader<'_> {
    /// GET_STATE.
    pub(super) fn state(&self) -> GetState {
        GetState {
            get_tasks: Some(self.tasks()),
            get_executors: Some(self.executors()),
            get_frameworks: Some(self.frameworks()),
        }
    }

    /// GET_AGENT.
    pub(super) fn agent(&self) -> GetAgent {
        let mut info = self.host.info(self.view.agent.as_ref());
        let sees = |role: &str| role == "*" || self.viewer.sees_role(role);
        info.resources.retain(|resource| {
            let reserved = resource.reservations.iter().map(|reservation| reservation.role());
            reserved.chain(resource.role.as_deref()).all(sees)
        });
        let draining = self.view.draining.as_ref();
        GetAgent {
            agent_info: Some(info),
            drain_config: draining.map(drain_config),
            estimated_drain_start_time: draining.map(|draining| v1::TimeInfo {
                nanoseconds: i64::try_from(draining.since.as_nanos()).ok(),
            }),
        }
    }

    /// GET_FRAMEWORKS: completed are those that have nothing here any more.
    pub(super) fn frameworks(&self) -> GetFrameworks {
        let mut all = GetFrameworks::default();
        for framework in &self.view.frameworks {
            if !self.viewer.sees_framework(framework) {
                continue;
            }
            let info = self.viewer.framework_info(framework);
            let shown = get_frameworks::Framework { framework_info: Some(info) };
            match self.view.has_work_of(&framework.id) {
                true => all.frameworks.push(shown),
                false => all.completed_frameworks.push(shown),
            }
        }
        all
    }

    /// GET_EXECUTORS: those that tasks brought, and one for each command, as in Mesos.
    pub(super) fn executors(&self) -> GetExecutors {
        let decoded = |encoded: &bytes::Bytes| {
            let mut info: v1::ExecutorInfo =
                wire::decode(Encoding::Protobuf, encoded).unwrap_or_default();
            info.resources = self.viewer.with_roles_hidden(info.resources);
            get_executors::Executor { executor_info: Some(info) }
        };
        let seen = |executor: &ExecutorSpec| {
            let sees = |framework: &FrameworkSpec| self.viewer.sees_executor(framework, executor);
            self.is_seen(&executor.key.framework, sees)
        };
        let here = self.view.executors.iter().filter(|one| seen(&one.spec));
        let mut over = BTreeMap::new();
        for task in &self.view.completed {
            let Some(executor) = &task.spec.executor else { continue };
            let container = task.container.root();
            let is_here = self.view.executors.iter().any(|one| one.container == container);
            if !is_here && seen(executor) {
                over.entry(container).or_insert_with(|| decoded(&executor.encoded));
            }
        }
        GetExecutors {
            executors: here
                .map(|one| decoded(&one.spec.encoded))
                .chain(self.view.tasks.iter().filter_map(|task| self.command_executor(task)))
                .collect(),
            completed_executors: over
                .into_values()
                .chain(self.view.completed.iter().filter_map(|task| self.command_executor(task)))
                .collect(),
        }
    }

    fn command_executor(&self, task: &TaskView) -> Option<get_executors::Executor> {
        if task.spec.executor.is_some() || !self.sees_task(task) {
            return None;
        }
        let key = &task.spec.key;
        let info: v1::TaskInfo = wire::decode(Encoding::Protobuf, &task.spec.encoded).ok()?;
        let executor_info = Some(v1::ExecutorInfo {
            executor_id: Some((&executor_of(&task.spec)).into()),
            framework_id: Some((&key.framework).into()),
            name: Some(executor_name(key, info.command.as_ref())),
            source: Some(key.task.to_string()),
            container: info.container,
            labels: info.labels,
            discovery: info.discovery.map(|discovery| *discovery),
            ..v1::ExecutorInfo::default()
        });
        Some(get_executors::Executor { executor_info })
    }

    /// GET_TASKS. Queued are those whose container or executor isn't there yet.
    pub(super) fn tasks(&self) -> GetTasks {
        let mut all = GetTasks::default();
        let seen = |task: &&TaskView| self.sees_task(task);
        for task in self.view.tasks.iter().filter(seen) {
            let waits = self.view.executors.iter().any(|one| one.queued.contains(&task.spec.key));
            let list = if is_terminal(task.state) {
                &mut all.terminated_tasks
            } else if task.launching || waits {
                &mut all.queued_tasks
            } else {
                &mut all.launched_tasks
            };
            list.push(self.task(task));
        }
        all.completed_tasks
            .extend(self.view.completed.iter().filter(seen).map(|one| self.task(one)));
        all
    }

    /// GET_OPERATIONS: those that were applied, and whose framework wasn't heard to know; on resources
    /// of roles that may be seen.
    pub(super) fn operations(&self) -> GetOperations {
        let ended = self.view.operations.iter();
        let seen = ended.filter(|end| {
            let roles = end.converted.reservations().into_keys();
            self.is_seen(&end.key.framework, |_| true)
                && roles.into_iter().all(|role| self.viewer.sees_role(role.as_str()))
        });
        GetOperations { operations: seen.map(|end| self.operation(end)).collect() }
    }

    fn operation(&self, end: &OperationEnd) -> v1::Operation {
        let agent = self.view.agent.as_ref();
        let OperationKey { framework, operation } = &end.key;
        let id: v1::OperationId = operation.into();
        let uuid = |bytes: &[u8; 16]| Some(v1::Uuid { value: Some(bytes.to_vec().into()) });
        let status = v1::OperationStatus {
            operation_id: Some(id.clone()),
            state: Some(v1::OperationState::OperationFinished.into()),
            converted_resources: end.converted.to_protos(ReservationFormat::Refined),
            uuid: uuid(&end.uuid),
            agent_id: agent.map(AgentId::to_proto),
            ..Default::default()
        };
        let info: v1::offer::Operation =
            wire::decode(Encoding::Protobuf, &end.encoded).unwrap_or_default();
        v1::Operation {
            framework_id: Some(framework.into()),
            agent_id: agent.map(AgentId::to_proto),
            info: Some(v1::offer::Operation { id: Some(id), ..info }),
            latest_status: Some(status.clone()),
            statuses: vec![status],
            uuid: uuid(&operation_uuid(framework, operation)),
        }
    }

    fn sees_task(&self, task: &TaskView) -> bool {
        let sees = |framework: &FrameworkSpec| self.viewer.sees_task(framework, &task.spec);
        // An entry without a TaskInfo only carries the answer to a kill of an unknown task.
        !task.spec.encoded.is_empty() && self.is_seen(&task.spec.key.framework, sees)
    }

    /// Whether the viewer sees a framework, and `sees` something of it. What is known of none is
    /// hidden only from the members of namespaces.
    fn is_seen(&self, framework: &FrameworkId, sees: impl Fn(&FrameworkSpec) -> bool) -> bool {
        let known = self.view.frameworks.iter().find(|one| one.id == *framework);
        known.map_or(!self.viewer.is_confined(), |framework| {
            self.viewer.sees_framework(framework) && sees(framework)
        })
    }

    fn task(&self, task: &TaskView) -> v1::Task {
        let info: v1::TaskInfo =
            wire::decode(Encoding::Protobuf, &task.spec.encoded).unwrap_or_default();
        let agent = self.view.agent.as_ref();
        let place = || place_of(&task.spec, &task.container);
        let statuses = task.updates.iter().map(|said| status(self.host, agent, place(), said));
        let mut statuses: Vec<_> =
            statuses.map(|one| v1::TaskStatus { data: None, ..one }).collect();
        for limit in statuses.iter_mut().filter_map(|status| status.limitation.as_mut()) {
            limit.resources = self.viewer.with_roles_hidden(std::mem::take(&mut limit.resources));
        }
        v1::Task {
            name: info.name.clone(),
            task_id: Some((&task.spec.key.task).into()),
            framework_id: Some((&task.spec.key.framework).into()),
            executor_id: Some((&executor_of(&task.spec)).into()),
            agent_id: info.agent_id.clone(),
            state: Some(task.state.into()),
            resources: self
                .viewer
                .with_roles_hidden(task.spec.resources.to_protos(ReservationFormat::Refined)),
            limits: info.limits,
            status_update_state: statuses.last().map(|last| last.state().into()),
            statuses,
            labels: info.labels,
            discovery: info.discovery.map(|discovery| *discovery),
            container: info.container.map(|container| *container),
            health_check: info.health_check.map(|check| *check),
            kill_policy: info.kill_policy,
            user: info.command.or_else(|| info.executor?.command).and_then(|command| command.user),
            ..v1::Task::default()
        }
    }
}
