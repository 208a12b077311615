//! `meros framework`: the frameworks that the master knows.

mod init;
mod parts;

use std::time::Duration;

use clap::Subcommand;
use meros_cli_shared::client::api::Api;
use meros_cli_shared::cluster::agents::Agents;
use meros_cli_shared::cluster::frameworks::Frameworks;
use meros_cli_shared::cluster::namespace;
use meros_cli_shared::failure::Failure;
use meros_cli_shared::output::confirmation::Confirmation;
use meros_cli_shared::output::facts;
use meros_cli_shared::output::listing::{Listing, Quiet};
use meros_cli_shared::output::numbers::{elapsed, number};
use meros_cli_shared::output::table::Table;
use meros_cli_shared::output::terminal::escape;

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
    let all: Frameworks = master.get("/frameworks").await?;
    let found = all.find(wanted)?;
    let (id, name) = (&found.id, found.name.as_str());
    // The masters append its namespace to the name of a member's framework.
    if id != wanted && name != meros_namespaces::framework_name(wanted, namespace::name()) {
        confirmation.change_by_short_name(wanted, name)?;
    }
    let tasks = found.tasks.len();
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
    let all: Frameworks = master.get("/frameworks").await?;
    let framework = all.find(wanted)?;
    if listing.format.is_data() {
        listing.format.print(&framework.json);
        return Ok(());
    }
    let used = &framework.used_resources;
    let failover = Duration::try_from_secs_f64(framework.failover_timeout)
        .map_or("for ever".to_owned(), elapsed);
    facts::print([
        ("id", framework.id.clone()),
        ("name", framework.name.clone()),
        ("state", framework.state().to_owned()),
        ("roles", framework.roles().join(",")),
        ("user", framework.user.clone()),
        ("principal", framework.principal.clone().unwrap_or_default()),
        ("page", framework.webui_url.clone().unwrap_or_default()),
        ("failover", failover),
        ("in use", format!("{} cpus, {} MiB", number(used.cpus), number(used.mem))),
    ]);
    outln!();
    let agents = Agents::of(&master).await?;
    let mut table = Table::new(&["TASK", "STATE", "AGENT"]);
    for task in framework.tasks.iter().chain(&framework.completed_tasks) {
        let agent = agents.find(&task.slave_id).map_or(&task.slave_id, |agent| &agent.hostname);
        table.row(vec![task.id.clone(), task.state.clone(), agent.clone()]);
    }
    table.print("no tasks");
    Ok(())
}

async fn list(quiet: Quiet, listing: Listing) -> Result<(), Failure> {
    let master = Api::master(&listing.cluster.master);
    let mut all = master.get::<Frameworks>("/frameworks").await?.frameworks;
    all.retain(|framework| framework.is_listed());
    if listing.format.is_data() {
        listing.format.print(&all.into_iter().map(|framework| framework.json).collect());
        return Ok(());
    }
    let mut table =
        Table::new(&["FRAMEWORK", "NAME", "STATE", "ROLES", "TASKS", "CPUS", "MEM(MiB)"])
            .wide(listing.format, &["DISK(MiB)"]);
    for framework in all.into_iter().map(|framework| framework.typed) {
        let state = framework.state().to_owned();
        let roles = framework.roles().join(",");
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
