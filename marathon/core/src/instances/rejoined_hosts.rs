//! Ends the wait for tasks whose host has come back as a new agent, as it does after maintenance.
//!
//! The master reports the tasks of a removed agent as lost, which counts as unreachable, and an instance with data
//! waits for its unreachable task without a limit. But no operator can declare that agent gone any more, and the new
//! one has ended what its predecessor left. An ordered instance still waits for a user, since it holds a number.

use meros_proto::ids::AgentId;
use meros_proto::time::Now;
use meros_proto::v1::TaskState;

use super::{Condition, Instance, TaskUpdate};
use crate::state::{Marathon, Out};
use crate::volumes::state;

/// Looks at the instances of all agents that the master has forgotten.
pub(crate) fn review(marathon: &mut Marathon, now: Now, out: &mut Out) {
    let forgotten = marathon.instances.agents().filter(|id| marathon.agents.get(id).is_none());
    for agent in Vec::from_iter(forgotten.cloned()) {
        review_agent(marathon, now, &agent, out);
    }
}

pub(super) fn review_agent(marathon: &mut Marathon, now: Now, agent: &AgentId, out: &mut Out) {
    if marathon.agents.get(agent).is_some() {
        return;
    }
    let waiting = marathon.instances.all_of_agent(agent).filter(|instance| waits(instance));
    let ended = waiting
        .filter_map(|instance| instance.task.as_ref())
        .filter(|task| state::next_on_same_host(&marathon.agents, &task.agent).is_some());
    for task in Vec::from_iter(ended.flat_map(|task| task.live_ids()).cloned()) {
        let message = "Its host has joined again as a new agent".to_owned();
        let update = TaskUpdate::new(task, TaskState::TaskGone, message);
        marathon.status(now, TaskUpdate { agent: Some(agent.clone()), ..update }, out);
    }
}

fn waits(instance: &Instance) -> bool {
    instance.condition() == Condition::Unreachable
        && instance.number().is_none()
        && (instance.has_state() || instance.spec.has_named_volumes())
}
