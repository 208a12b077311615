//! Replaces the stateless instances of a host that the master presumes dead, before their agent is unreachable.
//!
//! Such an instance is inactive, and isn't given up before the master gives up its agent. If the host returns first,
//! its task counts again: then the app has one too many, or the replacement that hasn't started is dropped.

use std::sync::Arc;
use std::time::Duration;

use meros_proto::ids::{AgentId, TaskId};
use meros_proto::time::Now;
use meros_proto::v1::TaskState;
use meros_service_core::{AgentFeed, AgentState};

use super::{Condition, Goal, Instance, TaskUpdate};
use crate::apps::UnreachableStrategy;
use crate::connection::ask_for_tasks;
use crate::state::{Marathon, Out};

/// Takes in the changed agents of the feed.
pub(crate) fn review(marathon: &mut Marathon, now: Now, changed: &[AgentId], out: &mut Out) {
    for agent in changed {
        let all = marathon.instances.all_of_agent(agent).filter(|it| is_replaceable(it));
        let (state, is_dead) = match marathon.agents.get(agent) {
            Some(known) => (Some(known.state), known.is_host_dead),
            None => (None, false),
        };
        let is_inactive = |it: &&Arc<Instance>| it.condition() == Condition::UnreachableInactive;
        let concerned = Vec::from_iter(all.filter(|it| is_inactive(it) != is_dead).cloned());
        for instance in concerned {
            match state {
                _ if is_dead => replace(marathon, now, &instance, out),
                None | Some(AgentState::Unreachable | AgentState::Gone) => {
                    marathon.give_up_unreachable(now, &instance.id, out);
                }
                Some(_) if marathon.connection.is_up() => ask_for_tasks(instance.task.iter(), out),
                Some(_) => {}
            }
        }
    }
}

/// Whether the master's word that the instance's task lives is older than the death of its host.
pub(super) fn is_replaced(instance: &Instance, agents: &AgentFeed) -> bool {
    let known = instance.agent().and_then(|agent| agents.get(&agent.id));
    instance.condition() == Condition::UnreachableInactive
        && known.is_some_and(|known| known.is_host_dead)
}

/// Whether it has no data on its host, and would be replaced as soon as it is unreachable.
fn is_replaceable(instance: &Instance) -> bool {
    let at_once = UnreachableStrategy::After { inactive: Duration::ZERO, expunge: Duration::ZERO };
    let spec = &instance.spec;
    spec.unreachable == at_once
        && !spec.global
        && spec.volumes().is_empty()
        && !instance.has_protected_files()
        && !instance.has_state()
        && instance.number().is_none()
        && instance.task.is_some()
}

fn replace(marathon: &mut Marathon, now: Now, instance: &Instance, out: &mut Out) {
    let tasks = Vec::from_iter(instance.task.iter().flat_map(|task| task.live_ids()).cloned());
    for task in tasks {
        marathon.status(now, unreachable(task, instance), out);
    }
    // One that was stopping is given up by now, and the kill waits at the master.
    if instance.goal == Goal::Running {
        marathon.stop_watching_unreachable(&instance.id);
        marathon.replace_unreachable(now, &instance.id, out);
    }
}

fn unreachable(task: TaskId, instance: &Instance) -> TaskUpdate {
    let message = "Its host doesn't answer".to_owned();
    let agent = instance.agent().map(|agent| agent.id.clone());
    TaskUpdate { agent, ..TaskUpdate::new(task, TaskState::TaskUnreachable, message) }
}
