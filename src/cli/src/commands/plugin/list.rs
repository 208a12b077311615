//! `meros plugin list`: asks every master and agent, and the leaders of Marathon and the batch framework.

use futures_util::{StreamExt, stream};
use meros_api::masters::Masters;
use meros_api::plugins::{Health, MarathonPlugins, Plugins};
use meros_cli_shared::client::addresses::BatchAddress;
use meros_cli_shared::client::api::Api;
use meros_cli_shared::cluster::agents::Agents;
use meros_cli_shared::cluster::container_ids::AGENTS_AT_ONCE;
use meros_cli_shared::failure::Failure;
use meros_cli_shared::output::listing::Listing;
use meros_cli_shared::output::table::Table;
use meros_sdk::http::StatusCode;
use serde::Serialize;
use serde_json::json;

#[derive(Debug, clap::Args)]
pub(crate) struct Flags {
    #[command(flatten)]
    listing: Listing,
    #[command(flatten)]
    batch: BatchAddress,
}

/// A process that may have plugins.
struct Server {
    role: &'static str,
    /// Empty for a framework.
    name: String,
    api: Api,
    path: &'static str,
}

impl Server {
    async fn plugins(&self) -> Result<Vec<Health>, Failure> {
        if self.role == "marathon" {
            let MarathonPlugins { plugins } = self.api.get(self.path).await?;
            return Ok(plugins.into_iter().map(|it| it.info).collect());
        }
        Ok(self.api.get::<Plugins>(self.path).await?.plugins)
    }
}

#[derive(Serialize)]
struct Listed {
    role: &'static str,
    host: String,
    #[serde(flatten)]
    health: Health,
}

/// A server that doesn't answer hides no plugins of the others.
pub(super) async fn run(Flags { listing, batch }: Flags) -> Result<(), Failure> {
    let framework = |role, api, path| Server { role, name: String::new(), api, path };
    let mut servers = masters_and_agents(&listing.cluster.master).await?;
    servers.push(framework("marathon", Api::marathon(&listing.cluster.marathon), "/v2/plugins"));
    servers.push(framework("batch", batch.api(), "/v1/batch/plugins"));
    let ask = async |server: Server| (server.plugins().await, server);
    let answers: Vec<_> = stream::iter(servers).map(ask).buffered(AGENTS_AT_ONCE).collect().await;
    let (mut all, mut result) = (Vec::new(), Ok(()));
    for (answer, Server { role, name, .. }) in answers {
        match answer {
            Ok(found) => all.extend(found.into_iter().map(|health| Listed {
                role,
                host: name.clone(),
                health,
            })),
            // Mesos has no such route.
            Err(failure) if failure.has_status(StatusCode::NOT_FOUND) => {}
            // A cluster need not have these frameworks.
            Err(failure) if name.is_empty() => errln!("warning: {role}: {}", failure.what()),
            Err(failure) => result = Err(failure.about(&format!("{role} {name}"))),
        }
    }
    all.sort_by(|a, b| a.health.name.cmp(&b.health.name));
    if listing.format.is_data() {
        listing.format.print(&json!(all));
        return result;
    }
    let mut table =
        Table::new(&["PLUGIN", "POINT", "ON", "STATE", "VERSION", "RESTARTS", "LAST ERROR"]);
    let cell = |text: String| if text.is_empty() { "-".to_owned() } else { text };
    for Listed { role, host, health } in all {
        table.row(vec![
            cell(health.name),
            cell(health.point),
            format!("{role} {host}").trim_end().to_owned(),
            cell(health.state),
            cell(health.version),
            health.restarts.to_string(),
            cell(health.error.unwrap_or_default()),
        ]);
    }
    table.print("no plugins are installed");
    result
}

async fn masters_and_agents(address: &str) -> Result<Vec<Server>, Failure> {
    let master = Api::master(address);
    let server =
        |role, name: &str, api| Server { role, name: name.to_owned(), api, path: "/plugins" };
    let agents = Agents::of(&master).await?.slaves;
    let masters: Masters = master.get("/masters").await?;
    let masters = Vec::from_iter(masters.masters.iter().map(|it| it.address.as_str()));
    let scheme = if master.address().starts_with("https://") { "https://" } else { "" };
    // The address that a single master has of itself may be unreachable from here.
    let way_to =
        |own| if masters.len() == 1 { address.to_owned() } else { format!("{scheme}{own}") };
    let masters = masters.iter().map(|it| server("master", it, Api::master(&way_to(*it))));
    let agents = agents.iter().map(|it| server("agent", &it.title(), it.api()));
    Ok(masters.chain(agents).collect())
}
