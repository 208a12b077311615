//! Custom executors in a namespace without the privilege `host`. Each is judged and confined as if it were a task.

use meros_proto::v1;
use meros_proto::v1::executor_info::Type;

use crate::Privilege::Host;
use crate::Rules;
use crate::judge::Verdict;

/// The executor of a task, if the framework has written it.
pub fn custom_executor(task: &v1::TaskInfo) -> Option<&v1::ExecutorInfo> {
    task.executor.as_deref().filter(|executor| executor.r#type() != Type::Default)
}

impl Rules {
    pub(crate) fn judge_custom_executor(
        &self,
        task: &v1::TaskInfo,
        executor: &v1::ExecutorInfo,
        framework: &str,
    ) -> Verdict {
        let Some(container) = executor.container.as_deref() else {
            return self.need(Host, "a custom executor without an image");
        };
        if task.container.is_some() {
            return self.need(Host, "a container of a custom executor's task");
        }
        // The container outlives its tasks, and would keep a port that the next namespace gets.
        let maps_ports = container.docker.iter().any(|it| !it.port_mappings.is_empty())
            || container.network_infos.iter().any(|it| !it.port_mappings.is_empty());
        if maps_ports || executor.resources.iter().any(|it| it.name() == "ports") {
            return self.need(Host, "a custom executor with ports of the host");
        }
        let mut equivalent = as_task(executor);
        // Its tasks' volumes are in its sandbox.
        equivalent
            .resources
            .extend(task.resources.iter().filter(|it| crate::judge::is_volume(it)).cloned());
        self.judge(&equivalent, framework)
            .map_err(|why| format!("its executor is judged as a task: {why}"))
    }

    pub(crate) fn confine_custom_executor(&self, task: &mut v1::TaskInfo) {
        let Some(mut equivalent) = custom_executor(task).map(as_task) else { return };
        self.confine(&mut equivalent);
        let executor = task.executor.get_or_insert_default();
        (executor.labels, executor.container) = (equivalent.labels, equivalent.container);
    }
}

fn as_task(executor: &v1::ExecutorInfo) -> v1::TaskInfo {
    v1::TaskInfo {
        command: executor.command.clone(),
        container: executor.container.clone(),
        labels: executor.labels.clone(),
        resources: executor.resources.clone(),
        ..v1::TaskInfo::default()
    }
}
