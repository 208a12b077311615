//! `meros service`: the virtual addresses, published ports and service ports, with their tasks.

use meros_cli_shared::client::api::{Api, TASK_RIGHTS};
use meros_cli_shared::cluster::namespace;
use meros_cli_shared::cluster::services::{Services, address, limited_to, list, owners, problem};
use meros_cli_shared::failure::Failure;
use meros_cli_shared::output::listing::Listing;
use meros_cli_shared::output::table::Table;
use meros_cli_shared::output::terminal::escape;

#[derive(Debug, clap::Subcommand)]
pub enum Order {
    /// List the addresses and ports, with their ready tasks
    List(Listing),
}

pub async fn run(Order::List(listing): Order) -> Result<(), Failure> {
    let master = Api::master(&listing.cluster.master);
    let mut services = Services::read(&master).await?;
    if namespace::chosen().is_some() {
        services
            .0
            .services
            .retain(|service| service.backends.iter().any(|it| namespace::lists(&it.task_id)));
    }
    if listing.format.is_data() {
        listing.format.print(&serde_json::json!(services.0.services));
        return Ok(());
    }
    let mut table =
        Table::new(&["ADDRESS", "ON", "READY", "TASKS"]).wide(listing.format, &["BACKENDS"]);
    for service in services.all() {
        let backends = || service.backends.iter();
        let ready = || backends().filter(|backend| backend.ready && !backend.suspect);
        let groups =
            list(backends().flat_map(|backend| &backend.groups).flatten().map(String::as_str));
        let agents = match backends().all(|backend| backend.groups.is_some()) {
            true if groups.is_empty() => "group *".to_owned(),
            true => format!("group {groups}"),
            false if services.is_open_nowhere(service) => "no agent".to_owned(),
            false => match (services.open_on(service), service.failed_agents) {
                (Some(open), failed @ 1..) => format!("{open} of {} agents", open + failed),
                _ if limited_to(service).is_some() => "its ready tasks' agents".to_owned(),
                _ => "all agents".to_owned(),
            },
        };
        table.row(vec![
            address(service),
            agents,
            format!("{}/{}", ready().count(), backends().count()),
            owners(backends()),
            list(ready().filter_map(|backend| backend.address.as_deref())),
        ]);
    }
    let none = "has a VIP label, a published port or a service port";
    table.print(&match master.is_authenticated() {
        true => format!("no services: no running task that you may view {none}. {TASK_RIGHTS}"),
        false => format!("no services: no running task {none}"),
    });
    for line in services.all().filter_map(problem) {
        errln!("warning: {}", escape(&line));
    }
    Ok(())
}
