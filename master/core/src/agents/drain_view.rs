//! What drains wait for, as operators see it.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use meros_proto::ids::AgentId;
use meros_proto::task_state::is_terminal;

use crate::agents::Agents;
use crate::extension::{EvictionAnswer, Evictions};
use crate::frameworks::Frameworks;
use crate::model::{FrameworkSpec, Task};
use crate::timers::{Timer, Timers};

/// A task that keeps its agent from being drained.
#[derive(Debug, Clone)]
pub struct RemainingTask {
    pub framework: Arc<FrameworkSpec>,
    pub task: Arc<Task>,
    pub wait: DrainWait,
}

/// Why a task is still there. `Display` is a short sentence.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum DrainWait {
    FrameworkAway,
    Unanswered,
    Answered(EvictionAnswer),
    Stopping,
    Unacknowledged,
}

impl fmt::Display for DrainWait {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::FrameworkAway => f.write_str("its framework is not connected"),
            Self::Answered(EvictionAnswer { refused: true, message }) => {
                write!(f, "its framework refuses to move it: {message}")
            }
            Self::Answered(EvictionAnswer { message, .. }) if !message.is_empty() => {
                f.write_str(message)
            }
            Self::Answered(_) | Self::Unanswered => {
                f.write_str("its framework was asked to move it")
            }
            Self::Stopping => f.write_str("it is stopping"),
            Self::Unacknowledged => f.write_str("its framework has yet to acknowledge its end"),
        }
    }
}

/// The tasks of all draining agents.
pub(crate) fn remaining_tasks(
    agents: &Agents,
    frameworks: &Frameworks,
    evictions: &Evictions,
    timers: &Timers,
) -> BTreeMap<AgentId, Vec<RemainingTask>> {
    let draining = agents.iter().filter(|(_, agent)| agent.draining_since.is_some());
    let of_agents = draining.map(|(on, agent)| {
        let may_move = timers.is_set(Timer::DrainDeadline(on));
        let tasks = agent.tasks.iter().filter_map(|(index, task)| {
            let framework = frameworks.all.get(*index)?;
            let live = framework.tasks.get(task)?;
            let has_ended = is_terminal(live.task.state);
            let is_asked = may_move && framework.spec.capabilities.evictions && live.kill.is_none();
            let wait = match evictions.answer_of(*index, task) {
                _ if !has_ended && !is_asked => DrainWait::Stopping,
                _ if framework.stream().is_none() => DrainWait::FrameworkAway,
                _ if has_ended => DrainWait::Unacknowledged,
                Some(answer) => DrainWait::Answered(answer.clone()),
                None => DrainWait::Unanswered,
            };
            let (framework, task) = (Arc::clone(&framework.spec), Arc::clone(&live.task));
            Some(RemainingTask { framework, task, wait })
        });
        (agent.id.clone(), tasks.collect())
    });
    of_agents.collect()
}
