//! Pretended tasks use half of their CPUs and memory.

use meros_agent_core::view::{TaskView, View};
use meros_link::usage::{AgentSamples, TaskSample, task_key};
use meros_proto::v1::TaskState;

pub(crate) fn samples(view: &View, salt: u64) -> AgentSamples {
    let sample = |TaskView { spec, .. }: &TaskView| TaskSample {
        key: task_key(salt, spec.key.framework.as_str(), spec.key.task.as_str()),
        cpus: Some(spec.resources.cpus().as_f64() as f32 / 2.0),
        memory_mib: spec.resources.mem().as_f64() as f32 / 2.0,
        ..TaskSample::default()
    };
    let running = view.tasks.iter().filter(|it| it.state == TaskState::TaskRunning);
    let tasks = Vec::from_iter(running.map(sample));
    AgentSamples {
        host_cpus: Some(tasks.iter().fold(0.0, |sum, it| sum + it.cpus())),
        host_memory_mib: Some(tasks.iter().fold(0.0, |sum, it| sum + it.memory_mib)),
        tasks,
        ..AgentSamples::default()
    }
}
