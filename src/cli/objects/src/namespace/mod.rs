//! `meros namespace`.

mod adoption;
mod contents;
mod left_behind;
mod removal;
mod settings;
mod space;

use std::collections::BTreeMap;

use clap::Subcommand;
use meros_cli_shared::client::addresses::{BatchAddress, Cluster};
use meros_cli_shared::client::api::Api;
use meros_cli_shared::cluster::quotas::Quotas;
use meros_cli_shared::failure::Failure;
use meros_cli_shared::objects::Objects;
use meros_cli_shared::output::confirmation::Confirmation;
use meros_cli_shared::output::format::Format;
use meros_cli_shared::output::listing::{Listing, Quiet};
use meros_cli_shared::output::numbers::age_of;
use meros_cli_shared::output::table::Table;
use meros_namespaces::{Amounts, Namespace};
use meros_objects::{Object, Spec};
use serde_json::{Value, json};

use crate::quota;
use settings::Settings;

pub use adoption::refuse_takeover;
pub use contents::Addresses;

/// Subcommands of `meros namespace`.
#[derive(Debug, Subcommand)]
pub enum Order {
    /// List the namespaces with their use and quota
    List {
        #[command(flatten)]
        listing: Listing,
        #[command(flatten)]
        quiet: Quiet,
    },
    /// Create a namespace with its role and group
    Create {
        /// Its name
        name: String,
        #[command(flatten)]
        settings: Settings,
        /// Take over the role, apps and jobs that have this name. Shows what restarts, and asks first
        #[arg(long)]
        adopt: bool,
        /// Go on although apps or jobs need volumes, secrets or networks of default. Such apps keep their role
        #[arg(long, requires = "adopt")]
        partly: bool,
        #[command(flatten)]
        confirmation: Confirmation,
        #[command(flatten)]
        cluster: Cluster,
        #[command(flatten)]
        batch: BatchAddress,
    },
    /// Change the settings that are given. Running tasks stay
    Update {
        /// Its name
        name: String,
        #[command(flatten)]
        settings: Settings,
        #[command(flatten)]
        cluster: Cluster,
    },
    /// Show a namespace, and what it uses of its quota and of the store
    Show {
        /// Its name
        name: String,
        #[command(flatten)]
        cluster: Cluster,
        #[command(flatten)]
        batch: BatchAddress,
        #[command(flatten)]
        format: Format,
    },
    /// Remove namespaces, with all that they own
    Remove {
        /// Their names
        #[arg(required = true)]
        names: Vec<String>,
        #[command(flatten)]
        confirmation: Confirmation,
        #[command(flatten)]
        cluster: Cluster,
        #[command(flatten)]
        batch: BatchAddress,
    },
    /// Free the name of a removed namespace, under which nothing runs until then
    Release {
        /// The name
        name: String,
        #[command(flatten)]
        cluster: Cluster,
        #[command(flatten)]
        batch: BatchAddress,
    },
}

pub async fn run(order: Order) -> Result<(), Failure> {
    match order {
        Order::List { listing, quiet } => list(&listing, quiet).await,
        Order::Create { name, settings, adopt, partly, confirmation, cluster, batch } => {
            (Namespace::KIND.check_name)(&name).map_err(Failure::new)?;
            let spec = settings.apply(Namespace { adopt, ..Namespace::default() });
            adoption::create(&name, &spec, partly, confirmation, (&cluster, &batch)).await
        }
        Order::Update { name, settings, cluster } => {
            let changed = change(&cluster, &name, |spec| settings.apply(spec)).await?;
            outln!("{} is updated", changed.key);
            Ok(())
        }
        Order::Show { name, cluster, batch, format } => {
            (Namespace::KIND.check_name)(&name).map_err(Failure::new)?;
            let path = format!("/objects/namespaces/{name}?space=true");
            let mut object: Value = Api::master(&cluster.master).get(&path).await?;
            let used = used(&cluster).await?.remove(&name).unwrap_or_default();
            let space = space::of(&name, &object["status"]["space"], (&cluster, &batch)).await?;
            object["status"] = json!({"used": used, "space": space});
            let measured = Quotas::read(&Api::master(&cluster.master)).await.0.namespaces;
            if let Some(own) = measured.iter().find(|it| it.name == name) {
                object["status"]["measured"] =
                    json!({"mem": own.mem.ceil(), "disk": own.disk.ceil()});
            }
            format.print(&object);
            Ok(())
        }
        Order::Release { name, cluster, batch } => {
            removal::release_name(&name, (&cluster, &batch)).await
        }
        Order::Remove { names, confirmation, cluster, batch } => {
            for name in names {
                removal::remove(&name, confirmation, (&cluster, &batch)).await?;
                outln!("namespace {name} is removed");
            }
            Ok(())
        }
    }
}

fn namespaces(cluster: &Cluster) -> Objects {
    Objects::new(&cluster.master, Namespace::KIND, None)
}

/// Fails if another change came in between.
async fn change(
    cluster: &Cluster,
    name: &str,
    change: impl FnOnce(Namespace) -> Namespace,
) -> Result<Object, Failure> {
    let all = namespaces(cluster);
    let old = all.get(name).await?;
    let spec =
        old.spec().ok_or_else(|| Failure::new("the namespace has settings of a later release"))?;
    all.put(name, &json!({"version": old.version, "labels": old.labels, "spec": change(spec)}))
        .await
}

async fn list(listing: &Listing, quiet: Quiet) -> Result<(), Failure> {
    let all = namespaces(&listing.cluster).all().await?;
    if listing.format.is_data() {
        listing.format.print(&json!(all));
        return Ok(());
    }
    let mut used = used(&listing.cluster).await?;
    let mut table = Table::new(&["NAME", "USED", "QUOTA", "PRIVILEGES", "DESCRIPTION", "AGE"]);
    for object in all {
        let spec: Namespace = object.spec().unwrap_or_default();
        let used = used.remove(&object.key.name).unwrap_or_default();
        table.row(vec![
            object.key.name,
            quota::text(&used),
            quota::text(&spec.quota),
            Vec::from_iter(spec.privileges.iter().map(ToString::to_string)).join(", "),
            if spec.removing { "(being removed)".to_owned() } else { spec.description },
            age_of(&object.created),
        ]);
    }
    let none = "everything is in the namespace default; add one with `meros namespace create NAME`";
    table.print_unless(quiet, none);
    Ok(())
}

/// What counts towards the quota of each role.
pub async fn used(cluster: &Cluster) -> Result<BTreeMap<String, Amounts>, Failure> {
    let roles: Value = Api::master(&cluster.master).get("/roles").await?;
    let one = |role: &Value| {
        let amounts = serde_json::from_value(role["quota"]["consumed"].clone());
        Some((role["name"].as_str()?.to_owned(), amounts.ok()?))
    };
    Ok(meros_draft::json::items(&roles["roles"]).filter_map(one).collect())
}
