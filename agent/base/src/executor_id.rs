//! The executor that a task counts as having.

use meros_agent_core::task::TaskSpec;
use meros_proto::ids::ExecutorId;

/// The id of a task's executor. That of a command exists in name only: it has the task's.
pub fn executor_of(task: &TaskSpec) -> ExecutorId {
    let named = task.executor.as_ref().map(|executor| executor.key.executor.clone());
    named.unwrap_or_else(|| {
        ExecutorId::parse(task.key.task.as_str()).expect("the rules for ids are the same for both")
    })
}
