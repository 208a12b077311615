//! `meros container list`: GET_CONTAINERS.

use std::collections::HashMap;

use futures_util::{StreamExt, stream};
use meros_cli_shared::client::api::Api;
use meros_cli_shared::cluster::agents::{Agent, Agents};
use meros_cli_shared::cluster::container_ids::{AGENTS_AT_ONCE, Entry, WITH_LAUNCHED};
use meros_cli_shared::cluster::containers::container_of;
use meros_cli_shared::cluster::tasks::{Task, Tasks};
use meros_cli_shared::cluster::{namespace, which};
use meros_cli_shared::failure::Failure;
use meros_cli_shared::output::listing::{Listing, Quiet};
use meros_cli_shared::output::numbers::age;
use meros_cli_shared::output::table::Table;
use meros_proto::time::Timestamp;
use meros_proto::v1::agent::response::GetContainers;
use meros_proto::v1::agent::response::get_containers::Container;
use serde_json::json;

/// When a container was started, and the restarts of its task.
type History = (Option<Timestamp>, Option<u64>);

#[derive(Debug, clap::Args)]
pub struct Flags {
    /// Only those of this agent: its id, its end (S1) or its host name
    agent: Option<String>,
    #[command(flatten)]
    quiet: Quiet,
    #[command(flatten)]
    listing: Listing,
}

/// An agent that doesn't answer hides no containers of the others.
pub(super) async fn run(Flags { agent, quiet, listing }: Flags) -> Result<(), Failure> {
    let master = Api::master(&listing.cluster.master);
    let mut agents = Agents::of(&master).await?.slaves;
    if let Some(name) = agent {
        agents = vec![which::find(agents, &name)?];
    }
    let has_columns = !listing.format.is_data() && !quiet.quiet;
    let is_limited = namespace::chosen().is_some();
    let of_tasks =
        if has_columns || is_limited { histories(&master).await } else { HashMap::new() };
    let ask = async |agent: Agent| {
        let (api, all) = (agent.api(), json!({"show_nested": true, "show_standalone": true}));
        let answer = api.operator_query::<GetContainers>("get_containers", all).await;
        let answer = answer.map(|it| it.containers);
        let has_launched = answer.iter().flatten().any(|it| it.executor_id.is_none());
        let launched: Vec<Entry> = match has_columns && has_launched {
            true => api.get(WITH_LAUNCHED).await.unwrap_or_default(),
            false => Vec::new(),
        };
        (answer, launched, agent)
    };
    let answers: Vec<_> = stream::iter(agents).map(ask).buffered(AGENTS_AT_ONCE).collect().await;
    let mut table =
        Table::new(&["CONTAINER", "AGENT", "HOST", "KIND", "EXECUTOR", "PID", "RESTARTS", "AGE"]);
    let (mut all, mut result) = (Vec::new(), Ok(()));
    for (answer, launched, agent) in answers {
        let starts = launched
            .into_iter()
            .filter_map(|it| Some((it.container_id, Timestamp::from_secs_f64(it.since?))));
        let starts = HashMap::<_, _>::from_iter(starts);
        let answer = answer.unwrap_or_else(|failure| {
            result = Err(failure.about(&format!("agent {}", agent.title())));
            Vec::new()
        });
        for container in &answer {
            let mut row = row(container, &agent);
            if is_limited && !of_tasks.contains_key(row[0].split('.').next().unwrap_or_default()) {
                continue;
            }
            let (start, restarts) =
                of_tasks.get(&row[0]).copied().unwrap_or((starts.get(&*row[0]).copied(), None));
            row.push(restarts.map_or("-".to_owned(), |count| count.to_string()));
            row.push(start.map_or("-".to_owned(), age));
            table.row(row);
            let mut shown = json!(container);
            if let Some(fields) = shown.as_object_mut() {
                fields.insert("agent_id".to_owned(), json!({"value": agent.id}));
            }
            all.push(shown);
        }
    }
    match listing.format.is_data() {
        true => listing.format.print(&all.into()),
        false if all.is_empty() && result.is_err() => {}
        false => table.print_unless(quiet, &master.none_of("running containers")),
    }
    result
}

/// By container id. An executor's container has that of its oldest task. The list is useful without them.
async fn histories(master: &Api) -> HashMap<String, History> {
    let (mut tasks, mut all) = (Tasks::of(master).await.unwrap_or_default().tasks, HashMap::new());
    tasks.sort_by_key(Task::began_at);
    for task in tasks.into_iter().filter(Task::is_listed) {
        for id in container_of(&task).into_iter().flat_map(|id| [id.root(), id]) {
            all.entry(id.to_string()).or_insert((task.began_at(), task.restarts()));
        }
    }
    all
}

fn row(container: &Container, agent: &Agent) -> Vec<String> {
    let lineage = std::iter::successors(container.container_id.as_ref(), |it| it.parent.as_deref());
    let mut names = Vec::from_iter(lineage.map(|it| it.value()));
    names.reverse();
    let executor = container.executor_id.as_ref().map(|it| it.value());
    let kind = match (names.len(), executor) {
        (2.., _) => "nested",
        (_, Some(_)) => "executor",
        (_, None) => "standalone",
    };
    let pid = container.container_status.as_ref().and_then(|it| it.executor_pid);
    let pid = pid.map_or("-".to_owned(), |it| it.to_string());
    [&*names.join("."), agent.short_id(), &agent.hostname, kind, executor.unwrap_or("-"), &pid]
        .map(str::to_owned)
        .into()
}
