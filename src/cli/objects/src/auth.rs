//! `meros auth`: the caller's own rights, and those of groups of users.

use clap::Subcommand;
use meros_api::sessions::{Identity, Permission};
use meros_cli_shared::client::addresses::Cluster;
use meros_cli_shared::client::api::Api;
use meros_cli_shared::client::session::encoded;
use meros_cli_shared::cluster::namespace;
use meros_cli_shared::failure::Failure;
use meros_cli_shared::objects::Objects;
use meros_cli_shared::output::format::Format;
use meros_cli_shared::output::listing::{Listing, Quiet};
use meros_cli_shared::output::terminal::escape;
use meros_objects::Spec;
use meros_objects::kinds::identity_provider::IdentityProvider;
use meros_objects::kinds::user_group::UserGroup;
use serde_json::json;

use crate::identity_provider;

/// Subcommands of `meros auth`.
#[derive(Debug, Subcommand)]
pub enum Order {
    /// Show your principal, groups and policies
    Whoami {
        #[command(flatten)]
        cluster: Cluster,
        #[command(flatten)]
        format: Format,
    },
    /// Ask whether you have a right; fails if you don't
    CanI {
        /// The right, as a 403 names it: view_apps, update_apps, access_sandboxes, drain_agents ...
        right: String,
        /// An app's or job's id, a route, KIND/NAMESPACE/NAME of an object, or a namespace [default: the current one]
        object: Option<String>,
        #[command(flatten)]
        cluster: Cluster,
    },
    /// List the groups of users
    Groups {
        #[command(flatten)]
        listing: Listing,
        #[command(flatten)]
        quiet: Quiet,
    },
    /// Create a group of users, or replace its policies and members
    SetGroup {
        /// Its name
        name: String,
        /// Its policies, such as deployer:shop or cluster-viewer
        #[arg(required = true)]
        policies: Vec<String>,
        /// The users in this group of an identity provider are members. Can be repeated
        #[arg(long = "provider-group", value_name = "PROVIDER:GROUP")]
        provider_groups: Vec<String>,
        /// This user of an identity provider is a member. Can be repeated
        #[arg(long = "user", value_name = "PROVIDER:USER")]
        users: Vec<String>,
        #[command(flatten)]
        cluster: Cluster,
    },
    /// Remove groups of users; their members lose their policies
    RemoveGroup {
        /// Their names
        #[arg(required = true)]
        names: Vec<String>,
        #[command(flatten)]
        cluster: Cluster,
    },
    /// List the identity providers for single sign-on
    Providers {
        #[command(flatten)]
        listing: Listing,
        #[command(flatten)]
        quiet: Quiet,
    },
    /// Let users sign in at a provider of OpenID Connect, or change the settings that are named
    SetProvider(Box<identity_provider::Flags>),
    /// Remove identity providers, and end their users' sessions
    RemoveProvider {
        /// Their names
        #[arg(required = true)]
        names: Vec<String>,
        #[command(flatten)]
        cluster: Cluster,
    },
}

pub async fn run(order: Order) -> Result<(), Failure> {
    let groups = |cluster: &Cluster| Objects::new(&cluster.master, UserGroup::KIND, None);
    let providers = |cluster: &Cluster| Objects::new(&cluster.master, IdentityProvider::KIND, None);
    match order {
        Order::Providers { listing, quiet } => {
            let none = "no providers; add one with `meros auth set-provider`";
            providers(&listing.cluster).list(listing.format, quiet, none).await
        }
        Order::SetProvider(flags) => identity_provider::set(*flags).await,
        Order::RemoveProvider { names, cluster } => providers(&cluster).remove(&names).await,
        Order::Whoami { cluster, format } => whoami(&Api::master(&cluster.master), format).await,
        Order::CanI { right, object, cluster } => {
            let object = encoded(object.as_deref().or(namespace::chosen()).unwrap_or_default());
            let path = format!("/auth/can-i?right={}&object={object}", encoded(&right));
            if Api::master(&cluster.master).get::<Permission>(&path).await?.allowed {
                outln!("yes");
                return Ok(());
            }
            outln!("no");
            Err(Failure::new(format!("missing right {right}")))
        }
        Order::Groups { listing, quiet } => {
            let none = "no groups; add one with `meros auth set-group NAME POLICY...`";
            groups(&listing.cluster).list(listing.format, quiet, none).await
        }
        Order::SetGroup { name, policies, provider_groups, users, cluster } => {
            let spec = UserGroup { policies, provider_groups, users };
            groups(&cluster).send(&name, &json!({"spec": spec})).await?;
            outln!("the policies of {name} are set");
            Ok(())
        }
        Order::RemoveGroup { names, cluster } => groups(&cluster).remove(&names).await,
    }
}

async fn whoami(master: &Api, format: Format) -> Result<(), Failure> {
    let me: Identity = master.get("/auth/whoami").await?;
    if format.is_data() {
        format.print(&json!(me));
        return Ok(());
    }
    let list = |names: Option<Vec<String>>| {
        let names = names?;
        Some(if names.is_empty() { "none".to_owned() } else { names.join(", ") })
    };
    outln!("principal  {}", escape(me.principal.as_deref().unwrap_or("none")));
    outln!("groups     {}", escape(&list(me.groups).unwrap_or_else(|| "none".into())));
    outln!(
        "policies   {}",
        escape(&list(me.grants).unwrap_or_else(|| "none; the ACLs decide".into()))
    );
    outln!("namespace  {}", escape(namespace::name()));
    Ok(())
}
