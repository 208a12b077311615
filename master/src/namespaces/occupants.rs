//! What a new namespace would take over, and what a removed one would leave behind.

use meros_master_core::Snapshot;
use meros_objects::kinds::namespace::{of_principal, of_role};
use meros_proto::phrase::RESERVATION;
use meros_proto::resources::Role;
use meros_proto::task_state::is_terminal;

/// Describes something in the roles of `name`, or with one of its principals. Tasks that have ended count only for a
/// new namespace, whose members could read their sandboxes.
pub(crate) fn occupant(snapshot: &Snapshot, name: &str, is_new: bool) -> Option<String> {
    let is_own = |role: &Role| of_role(role.as_str()) == name;
    for framework in &snapshot.frameworks {
        let (spec, id) = (&framework.spec, &framework.id);
        let principal = spec.principal.as_deref().and_then(of_principal);
        // Marathon and the batch framework have other roles too.
        let has_only_its_roles = !spec.roles.is_empty() && spec.roles.iter().all(is_own);
        if has_only_its_roles || principal == Some(name) {
            return Some(format!("the framework {id}"));
        }
        let live = framework.tasks.iter().filter(|it| is_new || !is_terminal(it.state));
        let ended = framework.completed_tasks.iter().filter(|_| is_new);
        let mut tasks = live.chain(framework.unreachable_tasks.values()).chain(ended);
        if let Some(task) = tasks.find(|it| is_own(&it.role)) {
            return Some(format!("the task {}", task.id));
        }
    }
    for agent in &snapshot.agents {
        let all = agent.spec.resources.iter().filter(|it| is_new || it.is_dynamically_reserved());
        if all.filter_map(|it| it.reserved_role()).any(is_own) {
            return Some(format!("{RESERVATION} on the agent {}", agent.id));
        }
    }
    let has_quota = snapshot.roles.iter().any(|it| it.role.as_str() == name && it.quota.is_some());
    (is_new && has_quota).then(|| format!("a quota of the role {name}"))
}
