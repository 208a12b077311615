//! `meros container list`: GET_CONTAINERS.

use futures_util::{StreamExt, stream};
use meros_draft::json::{items, text};
use serde_json::{Value, json};

use crate::client::api::Api;
use crate::cluster::agents::{Agent, Agents};
use crate::commands::agent::which;
use crate::failure::Failure;
use crate::output::listing::{Listing, Quiet};
use crate::output::table::Table;

const AGENTS_AT_ONCE: usize = 256;

#[derive(Debug, clap::Args)]
pub(crate) struct Flags {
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
    let ask = async |agent: Agent| {
        let all = json!({"show_nested": true, "show_standalone": true});
        (agent.api().operator_call("get_containers", all).await, agent)
    };
    let answers: Vec<_> = stream::iter(agents).map(ask).buffered(AGENTS_AT_ONCE).collect().await;
    let mut table = Table::new(&["CONTAINER", "AGENT", "HOST", "KIND", "EXECUTOR", "PID"]);
    let (mut all, mut result) = (Vec::new(), Ok(()));
    for (answer, agent) in answers {
        let answer = answer.unwrap_or_else(|failure| {
            result = Err(failure.about(&format!("agent {}", agent.title())));
            Value::Null
        });
        for container in items(&answer["get_containers"]["containers"]) {
            table.row(row(container, &agent));
            let mut shown = container.clone();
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

fn row(container: &Value, agent: &Agent) -> Vec<String> {
    let id = &container["container_id"];
    let lineage = std::iter::successors(Some(id), |it| it.get("parent"));
    let mut names = Vec::from_iter(lineage.map(|it| text(&it["value"])));
    names.reverse();
    let executor = container["executor_id"]["value"].as_str();
    let kind = match (names.len(), executor) {
        (2.., _) => "nested",
        (_, Some(_)) => "executor",
        (_, None) => "standalone",
    };
    let pid = container["container_status"]["executor_pid"].as_u64();
    let pid = pid.map_or("-".to_owned(), |it| it.to_string());
    [&*names.join("."), agent.short_id(), &agent.hostname, kind, executor.unwrap_or("-"), &pid]
        .map(str::to_owned)
        .into()
}
