//! `meros framework executors` and `operations`: what frameworks have on agents beside tasks.

use meros_cli_shared::client::api::Api;
use meros_cli_shared::cluster::agents::Agents;
use meros_cli_shared::cluster::frameworks::{Frameworks, id_of};
use meros_cli_shared::failure::Failure;
use meros_cli_shared::output::listing::{Listing, Quiet};
use meros_cli_shared::output::numbers::number;
use meros_cli_shared::output::table::Table;
use meros_draft::json::{items, text};
use meros_sdk::http::Method;
use serde_json::{Value, json};

#[derive(Debug, clap::Args)]
pub(crate) struct Flags {
    /// Only those of this framework: its id, or its name if it is unique
    framework: Option<String>,
    #[command(flatten)]
    quiet: Quiet,
    #[command(flatten)]
    listing: Listing,
}

/// A list of the master's operator API.
struct Kind {
    /// In the plural.
    name: &'static str,
    /// The framework's id in an item.
    framework: &'static str,
    /// The framework and the agent are the second and third.
    headings: [&'static str; 6],
    /// The other cells.
    cells: fn(&Value) -> [String; 4],
}

pub(super) async fn executors(flags: Flags) -> Result<(), Failure> {
    let headings = ["EXECUTOR", "FRAMEWORK", "AGENT", "TYPE", "CPUS", "MEM(MiB)"];
    let framework = "/executor_info/framework_id/value";
    list(flags, Kind { name: "executors", framework, headings, cells: of_executor }).await
}

pub(super) async fn operations(flags: Flags) -> Result<(), Failure> {
    let headings = ["OPERATION", "FRAMEWORK", "AGENT", "TYPE", "STATE", "MESSAGE"];
    let framework = "/framework_id/value";
    list(flags, Kind { name: "operations", framework, headings, cells: of_operation }).await
}

async fn list(Flags { framework, quiet, listing }: Flags, kind: Kind) -> Result<(), Failure> {
    let master = Api::master(&listing.cluster.master);
    let only = match &framework {
        Some(name) => Some(id_of(&master, name).await?),
        None => None,
    };
    let call = format!("get_{}", kind.name);
    let body = json!({"type": call.to_uppercase()});
    let answer = master.call(Method::POST, "/api/v1", Some(&body)).await?;
    let owner = |item: &Value| item.pointer(kind.framework).map_or("-", text).to_owned();
    let all = items(&answer[&call][kind.name]);
    let all = all.filter(|it| only.as_ref().is_none_or(|only| *only == owner(it)));
    if listing.format.is_data() {
        listing.format.print(&all.cloned().collect());
        return Ok(());
    }
    let agents = Agents::of(&master).await?;
    let frameworks = master.get::<Frameworks>("/frameworks").await?.frameworks;
    let mut table = Table::new(&kind.headings);
    for item in all {
        let (owner, agent) = (owner(item), text(&item["agent_id"]["value"]));
        let owner = frameworks.iter().find(|it| it.id == owner).map_or(&owner, |it| &it.name);
        let agent = agents.find(agent).map_or(agent, |it| &it.hostname);
        let [id, rest @ ..] = (kind.cells)(item);
        table.row([id, owner.clone(), agent.to_owned()].into_iter().chain(rest).collect());
    }
    table.print_unless(quiet, &format!("no {}", kind.name));
    Ok(())
}

fn of_executor(item: &Value) -> [String; 4] {
    let info = &item["executor_info"];
    let amount = |name: &str| {
        let named = items(&info["resources"]).filter(|it| it["name"] == name);
        number(named.filter_map(|it| it["scalar"]["value"].as_f64()).fold(0.0, |a, b| a + b))
    };
    let kind = if info["type"] == "DEFAULT" { "default" } else { "custom" };
    [text(&info["executor_id"]["value"]).to_owned(), kind.to_owned(), amount("cpus"), amount("mem")]
}

fn of_operation(item: &Value) -> [String; 4] {
    let (info, status) = (&item["info"], &item["latest_status"]);
    let id = info["id"]["value"].as_str().unwrap_or("-");
    [id, text(&info["type"]), text(&status["state"]), text(&status["message"])].map(str::to_owned)
}
