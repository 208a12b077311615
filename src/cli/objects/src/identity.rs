//! `meros identity`.

use clap::Subcommand;
use meros_cli_shared::client::addresses::Cluster;
use meros_cli_shared::client::credential::Credential;
use meros_cli_shared::failure::Failure;
use meros_cli_shared::objects::Objects;
use meros_cli_shared::output::listing::{Listing, Quiet};
use meros_objects::Spec;
use meros_objects::kinds::identity::{POLICIES, TaskIdentity};
use serde_json::json;

/// Subcommands of `meros identity`.
#[derive(Debug, Subcommand)]
pub enum Order {
    /// List the identities
    List {
        #[command(flatten)]
        scope: Scope,
        #[command(flatten)]
        listing: Listing,
        #[command(flatten)]
        quiet: Quiet,
    },
    /// Show an identity
    Show {
        /// Its name
        name: String,
        #[command(flatten)]
        scope: Scope,
        #[command(flatten)]
        listing: Listing,
    },
    /// Create an identity. Every deployer and framework of its namespace can give it to tasks
    Create(Definition),
    /// Replace the policies of an identity, also for its running tasks
    Update(Definition),
    /// Remove identities, and end the requests of their tasks
    Remove {
        /// Their names
        #[arg(required = true)]
        names: Vec<String>,
        #[command(flatten)]
        scope: Scope,
        #[command(flatten)]
        cluster: Cluster,
    },
}

#[derive(Debug, clap::Args)]
pub struct Definition {
    /// Its name
    name: String,
    /// What its tasks may do in the namespace. Can be repeated
    #[arg(long = "policy", value_name = "POLICY", required = true, value_parser = POLICIES)]
    policies: Vec<String>,
    #[command(flatten)]
    scope: Scope,
    #[command(flatten)]
    cluster: Cluster,
}

#[derive(Debug, clap::Args)]
pub struct Scope {
    /// The namespace that the identity belongs to [default: that of your token]
    #[arg(long, short = 'n', value_name = "NAME")]
    namespace: Option<String>,
}

pub async fn run(order: Order) -> Result<(), Failure> {
    let identities = |cluster: &Cluster, scope: Scope| {
        let namespace = scope.namespace.or(Credential::namespace().map(str::to_owned));
        Objects::new(&cluster.master, TaskIdentity::KIND, namespace)
    };
    match order {
        Order::List { scope, listing, quiet } => {
            let none = "no identities; add one with `meros identity create NAME --policy POLICY`";
            identities(&listing.cluster, scope).list(listing.format, quiet, none).await
        }
        Order::Show { name, scope, listing } => {
            identities(&listing.cluster, scope).show(&name, listing.format).await
        }
        Order::Create(Definition { name, policies, scope, cluster }) => {
            let spec = json!(TaskIdentity { policies });
            let key = identities(&cluster, scope).create(&name, spec).await?.key;
            outln!("{key} is created; an app or job gets it with --task-identity {}", key.name);
            Ok(())
        }
        Order::Update(Definition { name, policies, scope, cluster }) => {
            let (identities, spec) = (identities(&cluster, scope), TaskIdentity { policies });
            let old = identities.get(&name).await?;
            let new = json!({"version": old.version, "labels": old.labels, "spec": spec});
            outln!("{} is updated", identities.put(&name, &new).await?.key);
            Ok(())
        }
        Order::Remove { names, scope, cluster } => identities(&cluster, scope).remove(&names).await,
    }
}
