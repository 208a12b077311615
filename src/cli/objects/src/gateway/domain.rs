//! `meros domain`: which namespace may use which names.

use meros_cli_shared::client::addresses::Cluster;
use meros_cli_shared::client::api::Api;
use meros_cli_shared::cluster::namespace;
use meros_cli_shared::cluster::routes::Routes;
use meros_cli_shared::failure::Failure;
use meros_cli_shared::objects::Objects;
use meros_cli_shared::output::table::Table;
use meros_cli_shared::output::terminal::escape;
use meros_objects::Spec;
use meros_objects::kinds::domain::Domain;
use meros_objects::kinds::route::check_domain;
use serde_json::json;

use super::items::List;

#[derive(Debug, clap::Subcommand)]
pub enum Order {
    /// List the granted domains
    List(List),
    /// Let only one namespace use a domain and the names below it
    Grant {
        /// Such as shop.example.com
        #[arg(value_parser = parse)]
        name: String,
        /// The namespace that gets it [default: the current one]
        #[arg(value_name = "NAMESPACE")]
        owner: Option<String>,
        #[command(flatten)]
        cluster: Cluster,
    },
    /// Revoke grants. Routes lose these domains at once
    #[command(alias = "revoke")]
    Remove {
        /// The domains
        #[arg(required = true, value_name = "NAME", value_parser = parse)]
        names: Vec<String>,
        #[command(flatten)]
        cluster: Cluster,
    },
}

pub async fn run(order: Order) -> Result<(), Failure> {
    let grants = |cluster: &Cluster| Objects::new(&cluster.master, Domain::KIND, None);
    match order {
        Order::List(list) => {
            let all = list.read().await?.domains;
            if list.listing.format.is_data() {
                list.listing.format.print(&json!(all));
                return Ok(());
            }
            let mut table = Table::new(&["DOMAIN", "GRANTED TO"]);
            all.into_iter().for_each(|it| table.row(vec![it.name, it.namespace]));
            table.print_unless(
                list.quiet,
                "no domains: an admin grants them with `meros domain grant`",
            );
        }
        Order::Grant { name, owner, cluster } => {
            let namespace = owner.as_deref().or(namespace::chosen()).ok_or_else(|| {
                Failure::new("no namespace is named")
                    .hint(format!("write `meros domain grant {name} NAMESPACE`"))
            })?;
            grants(&cluster).put(&name, &json!({"spec": {"namespace": namespace}})).await?;
            outln!("{name} and the names below it belong to the namespace {namespace}");
            warn_of_routes(&cluster, &[name]).await;
        }
        Order::Remove { names, cluster } => {
            grants(&cluster).remove(&names).await?;
            warn_of_routes(&cluster, &names).await;
        }
    }
    Ok(())
}

/// Accepts a domain as it is pasted: in any case, with a final dot, or as a URL without a path.
pub(super) fn parse(text: &str) -> Result<String, String> {
    let text = text.trim().to_ascii_lowercase();
    let name = text
        .trim_start_matches("https://")
        .trim_start_matches("http://")
        .trim_end_matches(['/', '.']);
    check_domain(name).map(|()| name.to_owned())
}

/// Names the routes that have lost a domain.
async fn warn_of_routes(cluster: &Cluster, names: &[String]) {
    let problems = Routes::read(&Api::master(&cluster.master)).await.unwrap_or_default().problems();
    for problem in problems.iter().filter(|it| names.iter().any(|name| it.contains(name))) {
        errln!("warning: {}", escape(problem));
    }
}
