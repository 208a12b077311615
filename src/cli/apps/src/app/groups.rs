//! `meros group`: the verbs of `meros app` for groups only, and the settings of a group.

use meros_cli_shared::client::addresses::Cluster;
use meros_cli_shared::client::api::Api;
use meros_cli_shared::cluster::found::{Found, Scope};
use meros_cli_shared::cluster::namespace;
use meros_cli_shared::failure::Failure;
use meros_cli_shared::output::confirmation::Confirmation;
use meros_sdk::http::Method;
use serde_json::json;

use super::{list, verbs};

#[derive(Debug, clap::Subcommand)]
pub enum Verb {
    /// List groups, each with the most urgent state of its members
    List(list::Flags),
    /// Create an empty group. An app such as /shop/web creates its group by itself
    Create {
        /// The group's id
        id: String,
        /// Run its apps in the role that has its name; only for top-level groups
        #[arg(long)]
        enforce_role: bool,
        #[command(flatten)]
        cluster: Cluster,
    },
    /// Change the setting of a top-level group
    Update {
        /// The group's id
        id: String,
        /// Whether new apps in it must run in the role that has its name
        #[arg(long, required = true, value_name = "true|false", action = clap::ArgAction::Set, num_args = 0..=1,
            default_missing_value = "true", require_equals = true, hide_possible_values = true)]
        enforce_role: bool,
        #[command(flatten)]
        confirmation: Confirmation,
        #[command(flatten)]
        cluster: Cluster,
    },
    #[command(flatten)]
    Shared(verbs::Verb),
}

pub async fn run(verb: Verb) -> Result<(), Failure> {
    match verb {
        Verb::List(flags) => list::run(Scope::Groups, flags).await,
        Verb::Create { id, enforce_role, cluster } => {
            let id = namespace::app_id(&id);
            // Without the flag, Marathon's own default holds.
            let body = json!({"id": id, "enforceRole": enforce_role.then_some(true)});
            Api::marathon(&cluster.marathon).call(Method::POST, "/v2/groups", Some(&body)).await?;
            outln!("group {id} is created");
            Ok(())
        }
        Verb::Update { id, enforce_role, confirmation, cluster } => {
            let marathon = Api::marathon(&cluster.marathon);
            let group = Found::find(&marathon, Scope::Groups, &id).await?;
            group.confirm(&id, confirmation)?;
            let body = json!({"enforceRole": enforce_role});
            marathon.call(Method::PATCH, &group.path(), Some(&body)).await?;
            outln!(
                "group {} {} its role",
                group.id,
                if enforce_role { "enforces" } else { "doesn't enforce" }
            );
            Ok(())
        }
        Verb::Shared(verb) => Box::pin(verbs::run(Scope::Groups, verb)).await,
    }
}
