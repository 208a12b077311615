//! Sums up the statuses of a pod's tasks, so that all other modules see one task for each instance.

use std::sync::Arc;

use meros_proto::time::Now;

use super::{Condition, ContainerTask, Instance, Task, TaskUpdate};
use crate::state::{Marathon, Out};

impl Marathon {
    /// Takes in the status of the container `at`.
    pub(super) fn container_status(
        &mut self,
        now: Now,
        instance: &Instance,
        at: usize,
        update: &TaskUpdate,
        out: &mut Out,
    ) {
        let Some(mut task) = instance.task.clone() else { return };
        let (container, condition) =
            (&mut task.containers[at], Condition::of_status(update.state, update.reason));
        let (has_moved, healthy) =
            (container.condition.may_become(condition), update.healthy.or(container.healthy));
        if !has_moved && healthy == container.healthy {
            return;
        }
        container.healthy = healthy;
        if has_moved {
            (container.condition, container.since, container.message) =
                (condition, now.wall, update.message.clone());
        }
        self.publish_status(now, instance, &task, update, out);
        let mut instance = Instance { task: Some(task.clone()), ..instance.clone() };
        if let Some(reported) = &update.image_volumes {
            instance.note_image_volumes(reported);
        }
        let instance = Arc::new(instance);
        self.save(Arc::clone(&instance), out);

        let (whole, cause) = sum(&task);
        if whole == Condition::Killing {
            self.kill_task_of(&instance.id);
        }
        let summed = TaskUpdate {
            task: cause.id.clone(),
            message: cause.message.clone(),
            state: if whole == condition { update.state } else { whole.task_state() },
            healthy: health(&instance, &task),
            ..update.clone()
        };
        self.apply_status(now, &instance, &task, whole, &summed, out);
    }
}

/// The condition of the whole, and the container that decides it. Containers may finish while others
/// run on; any other end is the beginning of the pod's.
fn sum(task: &Task) -> (Condition, &ContainerTask) {
    let rank = |container: &&ContainerTask| match container.condition {
        Condition::Unreachable => (0, container.condition),
        failure if failure.is_failure() => (1, failure),
        Condition::Killed | Condition::Killing => (2, container.condition),
        other => (3, other),
    };
    let worst = task.containers.iter().min_by_key(rank).expect("the status was of one of them");
    let is_ending = worst.condition.is_terminal() && task.live_ids().next().is_some();
    (if is_ending { Condition::Killing } else { worst.condition }, worst)
}

fn health(instance: &Instance, task: &Task) -> Option<bool> {
    let all = instance.spec.containers().iter().zip(&task.containers);
    let checked =
        all.filter(|(spec, it)| !spec.task.health_checks.is_empty() && !it.condition.is_terminal());
    let results: Vec<_> = checked.map(|(_, it)| it.healthy).collect();
    if results.contains(&Some(false)) {
        Some(false)
    } else {
        (!results.contains(&None)).then_some(true)
    }
}
