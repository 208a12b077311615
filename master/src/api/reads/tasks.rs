//! GET_TASKS and GET_EXECUTORS.

use std::collections::BTreeMap;

use meros_master_core::{Snapshot, Status, Task};
use meros_master_term::convert::{kept, task_status};
use meros_master_term::viewer::Viewer;
use meros_proto::resources::ReservationFormat;
use meros_proto::v1;
use meros_proto::v1::master::response::{GetExecutors, GetTasks, get_executors};

/// The tasks that the viewer may see. None is ever pending, because an accepted task is sent to its
/// agent at once.
pub(super) fn all(snapshot: &Snapshot, viewer: &Viewer<'_>) -> GetTasks {
    let mut tasks = GetTasks::default();
    let completed = snapshot.completed_frameworks.iter().map(AsRef::as_ref);
    let frameworks = snapshot.frameworks.iter().chain(completed);
    for framework in frameworks.filter(|one| viewer.sees_framework(&one.id, &one.spec)) {
        let seen = |task: &&Task| viewer.sees_task(&framework.spec, task);
        let task = |one| task(one, viewer);
        let (live, over) = (framework.tasks.iter(), framework.completed_tasks.iter());
        let unreachable = framework.unreachable_tasks.values();
        tasks.tasks.extend(live.map(AsRef::as_ref).filter(seen).map(task));
        tasks.unreachable_tasks.extend(unreachable.map(AsRef::as_ref).filter(seen).map(task));
        tasks.completed_tasks.extend(over.map(AsRef::as_ref).filter(seen).map(task));
    }
    tasks
}

/// The executors that tasks specify, each once per agent. Command executors aren't listed, as in
/// Mesos.
pub(super) fn executors(snapshot: &Snapshot, viewer: &Viewer<'_>) -> GetExecutors {
    let mut executors = BTreeMap::new();
    let frameworks = snapshot.frameworks.iter();
    for framework in frameworks.filter(|one| viewer.sees_framework(&one.id, &one.spec)) {
        for task in framework.tasks.iter() {
            let Some(id) = &task.executor else { continue };
            if !viewer.sees_executor(&framework.spec, task) {
                continue;
            }
            executors
                .entry((task.agent.clone(), task.framework.clone(), id.clone()))
                .or_insert_with(|| {
                    let info: v1::TaskInfo = kept(&task.info.unpack());
                    let mut executor = info.executor.map(|executor| *executor).unwrap_or_default();
                    viewer.hide_roles(&mut executor.resources);
                    get_executors::Executor {
                        executor_info: Some(v1::ExecutorInfo {
                            executor_id: Some(id.into()),
                            framework_id: Some((&task.framework).into()),
                            ..executor
                        }),
                        agent_id: Some((&task.agent).into()),
                    }
                });
        }
    }
    GetExecutors { executors: executors.into_values().collect(), orphan_executors: Vec::new() }
}

/// A task that the viewer may see, with only the amounts of resources whose roles it may not see.
pub(crate) fn task(task: &Task, viewer: &Viewer<'_>) -> v1::Task {
    let info: v1::TaskInfo = kept(&task.info.unpack());
    let user = info.command.or_else(|| info.executor?.command).and_then(|command| command.user);
    let mut resources = task.resources.to_protos(ReservationFormat::Refined);
    viewer.hide_roles(&mut resources);
    let mut statuses: Vec<_> = task.statuses.iter().map(|one| status(task, one)).collect();
    statuses.iter_mut().for_each(|status| viewer.hide_roles_in_status(status));
    v1::Task {
        name: Some(task.name.to_string()),
        task_id: Some((&task.id).into()),
        framework_id: Some((&task.framework).into()),
        executor_id: task.executor.as_ref().map(Into::into),
        agent_id: Some((&task.agent).into()),
        state: Some(task.state.into()),
        resources,
        limits: info.limits,
        statuses,
        status_update_state: task.statuses.last().map(|last| last.state().into()),
        labels: info.labels,
        discovery: info.discovery.map(|discovery| *discovery),
        container: info.container.map(|container| *container),
        health_check: info.health_check.map(|check| *check),
        kill_policy: info.kill_policy,
        user,
        ..v1::Task::default()
    }
}

/// Restores a status from the task's history, which omits the fields that all statuses of a task
/// share.
fn status(task: &Task, status: &Status) -> v1::TaskStatus {
    v1::TaskStatus {
        task_id: Some((&task.id).into()),
        agent_id: Some((&task.agent).into()),
        state: Some(status.state().into()),
        timestamp: Some(status.timestamp().as_secs_f64()),
        ..task_status(status)
    }
}
