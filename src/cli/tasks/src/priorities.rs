//! `meros priority`: the priority classes of apps, pods and jobs.

use std::collections::BTreeSet;

use clap::Subcommand;
use meros_api::offers::{Class, ClassOrder};
use meros_cli_shared::client::addresses::Cluster;
use meros_cli_shared::client::api::Api;
use meros_cli_shared::failure::Failure;
use meros_cli_shared::output::listing::Listing;
use meros_cli_shared::output::table::Table;
use meros_draft::json::items;
use meros_proto::labels::PRIORITY_CLASS;
use meros_sdk::http::Method;
use serde_json::{Value, json};

const PATH: &str = "/priority-classes";

/// Subcommands of `meros priority`.
#[derive(Debug, Subcommand)]
pub enum Order {
    /// List the priority classes
    List(Listing),
    /// Create or replace a priority class
    Set {
        /// The name that apps, pods and jobs give as `priorityClass`
        #[arg(value_parser = name)]
        name: String,
        /// Higher values come first; tasks without a class have 0
        #[arg(allow_negative_numbers = true)]
        priority: i32,
        /// Evict tasks with a lower priority when no agent has room
        #[arg(long)]
        preempt: bool,
        /// Only this role and its subroles may use the class; can be repeated
        #[arg(long = "role", value_name = "ROLE")]
        roles: Vec<String>,
        #[command(flatten)]
        cluster: Cluster,
    },
    /// Remove a priority class; what names it has priority 0 from then on
    Remove {
        /// The name of the class
        #[arg(value_parser = name)]
        name: String,
        #[command(flatten)]
        cluster: Cluster,
    },
}

pub async fn run(order: Order) -> Result<(), Failure> {
    match order {
        Order::List(listing) => return list(&listing).await,
        Order::Set { name, priority, preempt, roles, cluster } => {
            let body = json!(ClassOrder { name: name.clone(), priority, preempts: preempt, roles });
            Api::master(&cluster.master).call(Method::PUT, PATH, Some(&body)).await?;
            let preempts = if preempt { ", and preempts" } else { "" };
            outln!("class {name} has priority {priority}{preempts}");
        }
        Order::Remove { name, cluster } => {
            let path = format!("{PATH}?name={name}");
            Api::master(&cluster.master).call(Method::DELETE, &path, None).await?;
            outln!("class {name} is removed");
        }
    }
    Ok(())
}

async fn list(listing: &Listing) -> Result<(), Failure> {
    let master = Api::master(&listing.cluster.master);
    if listing.format.is_data() {
        listing.format.print(&master.get::<Value>(PATH).await?);
        return Ok(());
    }
    let mut table = Table::new(&["CLASS", "PRIORITY", "PREEMPTS", "ROLES"]);
    for Class { name, priority, preempts, roles } in master.get::<Vec<Class>>(PATH).await? {
        let roles = if roles.is_empty() { "all".to_owned() } else { roles.join(", ") };
        table.row(vec![
            name,
            priority.to_string(),
            if preempts { "yes" } else { "no" }.into(),
            roles,
        ]);
    }
    table.print("all tasks have priority 0; add a class with `meros priority set high 100`");
    Ok(())
}

/// Warns of the classes that definitions name and the master doesn't have. They may be added later.
pub async fn warn_of_unknown(master: &Api, definitions: &Value) {
    let (mut named, mut open) = (BTreeSet::new(), vec![definitions]);
    while let Some(value) = open.pop() {
        let classes = [&value["priorityClass"], &value["labels"][PRIORITY_CLASS]];
        named.extend(classes.into_iter().filter_map(Value::as_str).filter(|it| name(it).is_ok()));
        open.extend(["apps", "pods", "groups"].into_iter().flat_map(|key| items(&value[key])));
        open.extend(items(value));
    }
    if !named.is_empty()
        && let Ok(known) = master.get::<Vec<Class>>(PATH).await
    {
        for name in named.into_iter().filter(|name| known.iter().all(|it| it.name != *name)) {
            errln!(
                "warning: there is no priority class {name}, so it means priority 0; see `meros priority list`"
            );
        }
    }
}

/// Parses the name of a class.
pub fn name(text: &str) -> Result<String, String> {
    let is_plain = |it: u8| it.is_ascii_lowercase() || it.is_ascii_digit() || it == b'-';
    ((1..=63).contains(&text.len()) && text.bytes().all(is_plain))
        .then(|| text.to_owned())
        .ok_or_else(|| "a name has 1 to 63 of a-z, 0-9 and -".to_owned())
}
