//! The executors in `/state`, each with its tasks.

use std::collections::BTreeMap;

use meros_agent_base::executor_id::executor_of;
use meros_agent_base::host::Host;
use meros_agent_base::sandbox::paths;
use meros_agent_core::executors::{ExecutorSpec, Kind};
use meros_agent_core::task::{FrameworkSpec, TaskKey};
use meros_agent_core::view::{TaskView, View};
use meros_proto::ids::{AgentId, ContainerId};
use meros_proto::resources::Resources;
use meros_proto::wire::{self, Encoding};
use meros_proto::{task_state, v1};
use serde_json::{Value, json};

use super::{resources_object, task_object};
use crate::api::viewer::Viewer;

/// A framework on this agent.
pub(super) struct Of<'a> {
    pub(super) host: &'a Host,
    pub(super) agent: &'a AgentId,
    pub(super) framework: &'a FrameworkSpec,
    pub(super) info: &'a v1::FrameworkInfo,
    pub(super) viewer: &'a Viewer<'a>,
}

/// The tasks that shared a container, with the executor that they name.
type Shared<'a> = BTreeMap<ContainerId, (&'a ExecutorSpec, Vec<&'a TaskView>)>;

impl Of<'_> {
    /// Those that are there, and those that are over; without what the viewer may not see.
    pub(super) fn executors(&self, view: &View) -> (Vec<Value>, Vec<Value>) {
        let own = |task: &&TaskView| task.spec.key.framework == self.framework.id;
        // An entry without a TaskInfo only carries the answer to a kill of an unknown task.
        let known = |task: &&TaskView| !task.spec.encoded.is_empty();
        let (mut here, mut over) = (Vec::new(), Vec::new());
        let mut shared = Shared::new();
        let live = view.tasks.iter().map(|task| (task, true));
        let all = live.chain(view.completed.iter().map(|task| (task, false)));
        let sees_task = |task: &TaskView| self.viewer.sees_task(self.framework, &task.spec);
        let sees = |executor: &ExecutorSpec| self.viewer.sees_executor(self.framework, executor);
        let all = all.filter(|(task, _)| own(task) && known(task));
        for (task, is_live) in all.filter(|(task, _)| sees_task(task)) {
            match &task.spec.executor {
                None if is_live => here.push(self.of_command(task)),
                None => over.push(self.of_command(task)),
                Some(executor) => {
                    let container = task.container.root();
                    shared.entry(container).or_insert((executor, Vec::new())).1.push(task);
                }
            }
        }
        let own = view.executors.iter().filter(|one| one.spec.key.framework == self.framework.id);
        for executor in own.filter(|one| sees(&one.spec)) {
            let tasks = shared.remove(&executor.container).map(|(_, tasks)| tasks);
            let tasks = tasks.unwrap_or_default();
            let (spec, container) = (&executor.spec, &executor.container);
            here.push(self.executor(spec, container, &tasks, &executor.queued));
        }
        let is_here =
            |container: &ContainerId| view.executors.iter().any(|one| one.container == *container);
        let shared = shared.into_iter().filter(|(container, _)| !is_here(container));
        for (container, (spec, tasks)) in shared.filter(|(_, (spec, _))| sees(spec)) {
            over.push(self.executor(spec, &container, &tasks, &[]));
        }
        (here, over)
    }

    fn executor(
        &self,
        spec: &ExecutorSpec,
        container: &ContainerId,
        tasks: &[&TaskView],
        queued: &[TaskKey],
    ) -> Value {
        let info: v1::ExecutorInfo =
            wire::decode(Encoding::Protobuf, &spec.encoded).unwrap_or_default();
        let is_over = |task: &&&TaskView| task_state::is_terminal(task.state);
        let waits = |task: &&&TaskView| queued.contains(&task.spec.key);
        let objects = |chosen: &dyn Fn(&&&TaskView) -> bool| -> Vec<Value> {
            tasks.iter().filter(chosen).map(|task| self.task(task)).collect()
        };
        let held = tasks.iter().filter(|task| !is_over(task));
        let held: Resources =
            held.fold(spec.resources.clone(), |sum, task| sum + &task.spec.resources);
        let key = &spec.key;
        json!({
            "id": key.executor.as_str(),
            "name": info.name(),
            "source": info.source(),
            "container": container.as_str(),
            "directory": self.directory(&key.executor, container),
            "resources": resources_object(&held),
            "type": match spec.kind { Kind::Custom => "CUSTOM", Kind::Default => "DEFAULT" },
            "tasks": objects(&|task| !is_over(task) && !waits(task)),
            "queued_tasks": objects(&|task| waits(task)),
            "completed_tasks": objects(&|task| is_over(task)),
        })
    }

    /// A command has an executor of its own name, which exists in this view only.
    fn of_command(&self, task: &TaskView) -> Value {
        let key = &task.spec.key;
        let info: v1::TaskInfo =
            wire::decode(Encoding::Protobuf, &task.spec.encoded).unwrap_or_default();
        let object = self.task(task);
        let over = task_state::is_terminal(task.state);
        let (tasks, completed) = if over { (vec![], vec![object]) } else { (vec![object], vec![]) };
        json!({
            "id": key.task.as_str(),
            "name": executor_name(key, info.command.as_ref()),
            "source": key.task.as_str(),
            "container": task.container.as_str(),
            "directory": self.directory(&executor_of(&task.spec), &task.container),
            "resources": resources_object(&task.spec.resources),
            "tasks": tasks,
            "queued_tasks": [],
            "completed_tasks": completed,
        })
    }

    fn task(&self, task: &TaskView) -> Value {
        task_object(self.host, self.agent, self.info, task)
    }

    fn directory(
        &self,
        executor: &meros_proto::ids::ExecutorId,
        container: &ContainerId,
    ) -> String {
        let (host, framework) = (self.host, &self.framework.id);
        let path = paths::run_dir(&host.work_dir, self.agent, framework, executor, container);
        path.to_string_lossy().into_owned()
    }
}

/// What the executor of a command is called that the agent stands in for.
pub(in crate::api) fn executor_name(key: &TaskKey, command: Option<&v1::CommandInfo>) -> String {
    let line = match command {
        Some(command) if command.shell() => format!("sh -c '{}'", shortened(command.value())),
        Some(command) => shortened(&command.arguments.join(" ")),
        None => String::new(),
    };
    format!("Command Executor (Task: {}) (Command: {line})", key.task)
}

fn shortened(text: &str) -> String {
    match text.char_indices().nth(15) {
        Some(_) => text.chars().take(12).chain("...".chars()).collect(),
        None => text.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_commands_are_shortened_in_the_name_of_their_executor() {
        let key = TaskKey {
            framework: meros_proto::ids::FrameworkId::parse("f").expect("an id"),
            task: meros_proto::ids::TaskId::parse("web.1").expect("an id"),
        };
        let command =
            v1::CommandInfo { value: Some("sleep 100000000000".to_owned()), ..Default::default() };
        assert_eq!(
            executor_name(&key, Some(&command)),
            "Command Executor (Task: web.1) (Command: sh -c 'sleep 100000...')"
        );
    }
}
