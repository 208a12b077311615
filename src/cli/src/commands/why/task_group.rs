//! Explains the tasks that have one name in an outside framework, such as a group of the SDKs.

use std::collections::BTreeMap;

use meros_cli_shared::client::api::Api;
use meros_cli_shared::cluster::frameworks::Frameworks;
use meros_cli_shared::cluster::task_groups::Outside;
use meros_cli_shared::cluster::tasks::{Task, Tasks};
use meros_cli_shared::output::format::Format;
use meros_cli_shared::output::numbers::age;
use meros_cli_shared::output::table::state_in_words;
use meros_cli_shared::output::terminal::escape;
use meros_cli_tasks::task;
use meros_proto::v1::master::response::GetTasks;
use serde_json::{Value, json};

/// Returns whether a framework has tasks or a demand with this name.
pub(super) async fn run(master: &Api, frameworks: &Frameworks, name: &str, format: Format) -> bool {
    let all = Outside::all(master, frameworks).await;
    let tasks =
        if all.is_empty() { Vec::new() } else { Tasks::of(master).await.unwrap_or_default().tasks };
    let mut found = Vec::new();
    for framework in all {
        let own = Vec::from_iter(
            tasks.iter().filter(|it| it.framework_id == framework.id && it.name == name),
        );
        let demand = framework.demands.0.demands.iter().find(|it| it.id == name);
        let refusal = framework.demands.refusal_of(name);
        if own.is_empty() && demand.is_none() && refusal.is_none() {
            continue;
        }
        let running = own.iter().filter(|it| it.state == "TASK_RUNNING").count();
        let failed = own.iter().filter(|it| has_failed(it)).max_by_key(|it| it.changed_at());
        let failure = failed.map(|it| &it.id);
        found.push(json!({"framework": framework.name, "running": running, "demand": demand, "lastFailure": failure}));
        if format.is_data() {
            continue;
        }
        let waiting = demand.map_or(0, |it| it.count);
        let others = own.iter().filter(|it| !it.has_ended() && it.state != "TASK_RUNNING");
        let others =
            others.map(|it| state_in_words(&it.state)).fold(BTreeMap::new(), |mut all, state| {
                *all.entry(state).or_insert(0) += 1;
                all
            });
        let others = String::from_iter(
            others.iter().map(|(state, count)| [", ", &count.to_string(), " ", state].concat()),
        );
        outln!(
            "{} of the framework {}: {running} running, {waiting} waiting{others}",
            escape(name),
            escape(&framework.name)
        );
        for sentence in framework.demands.sentences(name, |id| own.iter().any(|it| it.id == id)) {
            outln!("  {}", escape(&sentence));
        }
        if let Some(cause) = refusal.filter(|_| waiting > 0 || running == 0) {
            outln!("  the master has refused a task: {}", escape(cause));
        }
        if let Some(task) = failed {
            print_failure(master, task).await;
        }
    }
    if format.is_data() && !found.is_empty() {
        format.print(&json!(found));
    }
    !found.is_empty()
}

fn has_failed(task: &Task) -> bool {
    let is_unhealthy = task.statuses.last().is_some_and(|it| it.healthy == Some(false));
    task.has_ended()
        && (is_unhealthy || !["TASK_FINISHED", "TASK_KILLED"].contains(&task.state.as_str()))
}

async fn print_failure(master: &Api, task: &Task) {
    let ago = task.changed_at().map(age).unwrap_or_default();
    // Only the operator API has the messages of statuses.
    let all: GetTasks = master.operator_query("get_tasks", Value::Null).await.unwrap_or_default();
    let ended = all
        .completed_tasks
        .iter()
        .find(|it| it.task_id.as_ref().is_some_and(|id| id.value() == task.id));
    let message = ended.and_then(|it| it.statuses.last()?.message.as_deref());
    let cause = message.unwrap_or(state_in_words(&task.state));
    outln!("  last failure, {ago} ago: {}: {}", escape(&task.id), escape(cause));
    task::show::print_quote(&task.id, &task::show::last_lines(master, &task.id).await);
}
