//! `meros framework executors` and `operations`: what frameworks have on agents beside tasks.

use meros_cli_shared::client::api::Api;
use meros_cli_shared::cluster::agents::Agents;
use meros_cli_shared::cluster::frameworks::{Frameworks, id_of};
use meros_cli_shared::failure::Failure;
use meros_cli_shared::output::listing::{Listing, Quiet};
use meros_cli_shared::output::numbers::number;
use meros_cli_shared::output::table::Table;
use meros_proto::v1::master::response::get_executors::Executor;
use meros_proto::v1::master::response::{GetExecutors, GetOperations};
use meros_proto::v1::{Operation, executor_info};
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

/// An item of a list of the master's operator API.
struct Row {
    json: Value,
    framework: Option<String>,
    agent: String,
    /// Its id, and the cells after the framework and the agent.
    cells: [String; 4],
}

pub(super) async fn executors(flags: Flags) -> Result<(), Failure> {
    let master = Api::master(&flags.listing.cluster.master);
    let all: GetExecutors = master.operator_query("get_executors", Value::Null).await?;
    let headings = ["EXECUTOR", "FRAMEWORK", "AGENT", "TYPE", "CPUS", "MEM(MiB)"];
    list(flags, &master, &headings, all.executors.into_iter().map(of_executor).collect()).await
}

pub(super) async fn operations(flags: Flags) -> Result<(), Failure> {
    let master = Api::master(&flags.listing.cluster.master);
    let all: GetOperations = master.operator_query("get_operations", Value::Null).await?;
    let headings = ["OPERATION", "FRAMEWORK", "AGENT", "TYPE", "STATE", "MESSAGE"];
    list(flags, &master, &headings, all.operations.into_iter().map(of_operation).collect()).await
}

async fn list(
    flags: Flags,
    master: &Api,
    headings: &[&'static str],
    mut rows: Vec<Row>,
) -> Result<(), Failure> {
    if let Some(name) = &flags.framework {
        let only = Some(id_of(master, name).await?);
        rows.retain(|row| row.framework == only);
    }
    if flags.listing.format.is_data() {
        flags.listing.format.print(&rows.into_iter().map(|row| row.json).collect());
        return Ok(());
    }
    let agents = Agents::of(master).await?;
    let frameworks = Frameworks::without_tasks(master).await?.frameworks;
    let mut table = Table::new(headings);
    for Row { framework, agent, cells: [id, rest @ ..], .. } in rows {
        let owner = framework.as_deref().unwrap_or("-");
        let owner = frameworks.iter().find(|it| it.id == owner).map_or(owner, |it| &it.name);
        let agent = agents.find(&agent).map_or(&agent, |it| &it.hostname);
        table.row([id, owner.to_owned(), agent.clone()].into_iter().chain(rest).collect());
    }
    table.print_unless(flags.quiet, &format!("no {}s", headings[0].to_lowercase()));
    Ok(())
}

fn of_executor(executor: Executor) -> Row {
    let (json, info) = (json!(executor), executor.executor_info.unwrap_or_default());
    let amount = |name: &str| {
        let named = info.resources.iter().filter(|it| it.name() == name);
        number(named.filter_map(|it| it.scalar?.value).fold(0.0, |a, b| a + b))
    };
    let kind = if info.r#type() == executor_info::Type::Default { "default" } else { "custom" };
    let (cpus, mem) = (amount("cpus"), amount("mem"));
    Row {
        json,
        framework: info.framework_id.and_then(|id| id.value),
        agent: executor.agent_id.unwrap_or_default().value().to_owned(),
        cells: [
            info.executor_id.unwrap_or_default().value().to_owned(),
            kind.to_owned(),
            cpus,
            mem,
        ],
    }
}

fn of_operation(operation: Operation) -> Row {
    let json = json!(operation);
    let (info, status) =
        (operation.info.unwrap_or_default(), operation.latest_status.unwrap_or_default());
    let id = info.id.as_ref().map_or("-", |id| id.value());
    Row {
        json,
        framework: operation.framework_id.and_then(|id| id.value),
        agent: operation.agent_id.unwrap_or_default().value().to_owned(),
        cells: [id, info.r#type().as_str_name(), status.state().as_str_name(), status.message()]
            .map(str::to_owned),
    }
}
