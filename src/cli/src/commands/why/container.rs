//! Explains a container that is no task's own.

use meros_cli_shared::client::api::Api;
use meros_cli_shared::cluster::container_ids::{Located, tasks_in};
use meros_cli_shared::cluster::tasks::{Task, shown_id};
use meros_cli_shared::output::facts;
use meros_cli_shared::output::format::Format;
use meros_cli_shared::output::numbers::age;
use meros_cli_tasks::logs;
use meros_cli_tasks::task::show::{QUOTED_LINES, print_quote};
use meros_proto::time::Timestamp;
use serde_json::json;

pub(super) async fn run(master: &Api, found: &Located, tasks: &[Task], format: Format) {
    let Located { agent, id, entry, root } = found;
    if format.is_data() {
        let mut shown = entry.json.clone();
        shown["agent_id"] = json!(agent.id);
        return format.print(&shown);
    }
    let kind = match (id.parent(), &root.executor_id) {
        (Some(parent), _) => format!("nested in {parent}; nothing restarts it"),
        (None, Some(executor)) => format!("of the executor {executor}"),
        (None, None) => "standalone; nothing restarts it".to_owned(),
    };
    let end = entry.termination.clone().unwrap_or_default();
    let state = match end.exit_status {
        _ if !found.has_ended() => "running".to_owned(),
        Some(status) if status.trailing_zeros() >= 7 => format!("exited with {}", status >> 8),
        Some(status) => format!("ended by signal {}", status & 0x7f),
        None => "ended".to_owned(),
    };
    let since = entry.since.map(|it| format!("{} ago", age(Timestamp::from_secs_f64(it))));
    let tasks = tasks_in(tasks, &id.root()).map(|it| format!("{} {}", shown_id(&it.id), it.state));
    facts::print([
        ("container", id.to_string()),
        ("kind", kind),
        ("agent", agent.title()),
        ("user", entry.user.clone().unwrap_or_default()),
        ("state", state),
        (if found.has_ended() { "ended" } else { "started" }, since.unwrap_or_default()),
        ("message", end.message.unwrap_or_default()),
        ("tasks", Vec::from_iter(tasks).join("\n")),
    ]);
    if found.has_ended() && end.exit_status != Some(0) {
        let lines = logs::last_lines(master, found.into(), QUOTED_LINES).await;
        print_quote(id.as_str(), &lines.unwrap_or_default());
    }
}
