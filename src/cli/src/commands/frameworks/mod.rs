//! `meros framework`: the frameworks that the master knows.

mod init;
mod parts;

use std::time::Duration;

use clap::Subcommand;
use meros_cli_shared::client::api::Api;
use meros_cli_shared::cluster::agents::Agents;
use meros_cli_shared::cluster::frameworks::{Framework, Frameworks, find};
use meros_cli_shared::cluster::namespace;
use meros_cli_shared::failure::Failure;
use meros_cli_shared::output::confirmation::Confirmation;
use meros_cli_shared::output::facts;
use meros_cli_shared::output::listing::{Listing, Quiet};
use meros_cli_shared::output::numbers::{elapsed, number};
use meros_cli_shared::output::table::Table;
use meros_cli_shared::output::terminal::escape;
use meros_draft::json::items;
use serde::Deserialize;
use serde_json::Value;

/// Subcommands of `meros framework`.
#[derive(Debug, Subcommand)]
pub(crate) enum Order {
    /// List the frameworks
    List {
        #[command(flatten)]
        quiet: Quiet,
        #[command(flatten)]
        listing: Listing,
    },
    /// Show one framework and its tasks
    Show {
        /// The framework's id, or its name if it is unique
        #[arg(value_name = "FRAMEWORK")]
        framework: String,
        #[command(flatten)]
        listing: Listing,
    },
    /// Write a new framework in Python or Rust, with a test and the files that deploy it
    Init(init::Flags),
    /// List the executors of frameworks: their own programs, and those of pods
    Executors(parts::Flags),
    /// List the operations on resources, such as reservations, that aren't finished or acknowledged
    Operations(parts::Flags),
    /// Explain why a framework gets the offers that it gets, and what is held or preempted for it
    Why {
        /// The framework's id, or its name if it is unique
        framework: String,
        /// Show only this role of the framework
        role: Option<String>,
        #[command(flatten)]
        listing: Listing,
    },
    /// Remove a framework and end all its tasks. A running Marathon starts its apps again
    #[command(alias = "teardown")]
    Remove {
        /// The framework's id, or its name if it is unique
        #[arg(value_name = "FRAMEWORK")]
        framework: String,
        #[command(flatten)]
        confirmation: Confirmation,
        #[command(flatten)]
        cluster: meros_cli_shared::client::addresses::Cluster,
    },
}

pub(crate) async fn run(order: Order) -> Result<(), Failure> {
    match order {
        Order::Show { framework, listing } => show(&framework, &listing).await,
        Order::Remove { framework, confirmation, cluster } => {
            teardown(&Api::master(&cluster.master), &framework, confirmation).await
        }
        Order::Why { framework, role, listing } => {
            super::why::framework::run(&framework, role.as_deref(), &listing).await
        }
        Order::Init(flags) => init::run(&flags),
        Order::Executors(flags) => parts::executors(flags).await,
        Order::Operations(flags) => parts::operations(flags).await,
        Order::List { quiet, listing } => list(quiet, listing).await,
    }
}

async fn teardown(master: &Api, wanted: &str, confirmation: Confirmation) -> Result<(), Failure> {
    let all: Value = master.get("/frameworks").await?;
    let found = find(&all, wanted)?;
    let (id, name) = (&found["id"], found["name"].as_str().unwrap_or_default());
    // The masters append its namespace to the name of a member's framework.
    if id != wanted && name != meros_namespaces::framework_name(wanted, namespace::name()) {
        confirmation.change_by_short_name(wanted, name)?;
    }
    let tasks = items(&found["tasks"]).len();
    if tasks > 0 {
        confirmation.ask_or_warn(&format!("this ends all tasks of {name}, which has {tasks}"))?;
    }
    let call = serde_json::json!({"type": "TEARDOWN", "teardown": {"framework_id": {"value": id}}});
    master.call(meros_sdk::http::Method::POST, "/api/v1", Some(&call)).await?;
    outln!("framework {} is removed, and its tasks are being ended", escape(name));
    Ok(())
}

async fn show(wanted: &str, listing: &Listing) -> Result<(), Failure> {
    let master = Api::master(&listing.cluster.master);
    let all: Value = master.get("/frameworks").await?;
    let found = find(&all, wanted)?;
    if listing.format.is_data() {
        listing.format.print(found);
        return Ok(());
    }
    let framework = Framework::deserialize(found)
        .map_err(|error| Failure::new(format!("unexpected answer of the master: {error}")))?;
    let text = |name: &str| found[name].as_str().unwrap_or_default().to_owned();
    let used = &framework.used_resources;
    let timeout = found["failover_timeout"].as_f64().unwrap_or_default();
    let failover = Duration::try_from_secs_f64(timeout).map_or("for ever".to_owned(), elapsed);
    facts::print([
        ("id", framework.id.clone()),
        ("name", framework.name.clone()),
        ("state", framework.state().to_owned()),
        ("roles", framework.roles()),
        ("user", text("user")),
        ("principal", text("principal")),
        ("page", text("webui_url")),
        ("failover", failover),
        ("in use", format!("{} cpus, {} MiB", number(used.cpus), number(used.mem))),
    ]);
    outln!();
    let agents = Agents::of(&master).await?;
    let mut table = Table::new(&["TASK", "STATE", "AGENT"]);
    for task in
        framework.tasks.iter().chain(found["completed_tasks"].as_array().into_iter().flatten())
    {
        let cell = |name: &str| task[name].as_str().unwrap_or_default().to_owned();
        let agent = agents.find(&cell("slave_id")).map(|agent| agent.hostname.clone());
        table.row(vec![cell("id"), cell("state"), agent.unwrap_or_else(|| cell("slave_id"))]);
    }
    table.print("no tasks");
    Ok(())
}

async fn list(quiet: Quiet, listing: Listing) -> Result<(), Failure> {
    let master = Api::master(&listing.cluster.master);
    if listing.format.is_data() {
        let all: Value = master.get("/frameworks").await?;
        let is_listed = |it: &&Value| Framework::deserialize(*it).is_ok_and(|it| it.is_listed());
        listing.format.print(&items(&all["frameworks"]).filter(is_listed).cloned().collect());
        return Ok(());
    }
    let mut table =
        Table::new(&["FRAMEWORK", "NAME", "STATE", "ROLES", "TASKS", "CPUS", "MEM(MiB)"])
            .wide(listing.format, &["DISK(MiB)"]);
    let all = master.get::<Frameworks>("/frameworks").await?.frameworks;
    for framework in all.into_iter().filter(Framework::is_listed) {
        let state = framework.state().to_owned();
        let roles = framework.roles();
        let used = framework.used_resources;
        table.row(vec![
            framework.id,
            framework.name,
            state,
            roles,
            framework.tasks.len().to_string(),
            number(used.cpus),
            number(used.mem),
            number(used.disk),
        ]);
    }
    table.print_unless(
        quiet,
        "no frameworks; start one, such as `meros marathon --master HOST:PORT`",
    );
    Ok(())
}
