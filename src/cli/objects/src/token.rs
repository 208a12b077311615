//! `meros token`.

use clap::Subcommand;
use meros_access::api_token;
use meros_cli_shared::client::addresses::Cluster;
use meros_cli_shared::client::api::Api;
use meros_cli_shared::client::credential::Credential;
use meros_cli_shared::failure::Failure;
use meros_cli_shared::objects::Objects;
use meros_cli_shared::output::listing::{Listing, Quiet};
use meros_objects::kinds::token::Token;
use meros_objects::{DEFAULT_NAMESPACE, Grant, Object, Spec};
use meros_proto::spans;
use serde_json::json;

/// Subcommands of `meros token`.
#[derive(Debug, Subcommand)]
pub enum Order {
    /// List the API tokens
    List {
        #[command(flatten)]
        scope: Scope,
        #[command(flatten)]
        listing: Listing,
        #[command(flatten)]
        quiet: Quiet,
    },
    /// Create an API token, and print it. It can't be shown again
    Create {
        /// Its name
        name: String,
        /// viewer, deployer, framework or admin, of --namespace or as POLICY:NAMESPACE; or cluster-viewer,
        /// system-framework or cluster-admin. Can be repeated
        #[arg(long = "policy", value_name = "POLICY", required_unless_present = "groups")]
        policies: Vec<String>,
        /// Also give it the policies of this group of users. Can be repeated
        #[arg(long = "group", value_name = "NAME")]
        groups: Vec<String>,
        /// Who its holder is, for tokens that replace each other. Default: its name
        #[arg(long, value_name = "NAME")]
        principal: Option<String>,
        /// After this time, such as 12h or 90d, it stops working; or never
        #[arg(long, value_name = "TIME", default_value = "30days", value_parser = seconds)]
        expires: u64,
        #[command(flatten)]
        scope: Scope,
        #[command(flatten)]
        cluster: Cluster,
    },
    /// Revoke API tokens, and end their requests
    Remove {
        /// Their names
        #[arg(required = true)]
        names: Vec<String>,
        /// Also remove the cluster's own tokens, which `meros init` and `join` create
        #[arg(long)]
        force: bool,
        /// What becomes of the tokens that they have created. It is required if there are any
        #[arg(long, value_parser = ["remove", "keep"])]
        created: Option<String>,
        #[command(flatten)]
        scope: Scope,
        #[command(flatten)]
        cluster: Cluster,
    },
}

#[derive(Debug, clap::Args)]
pub struct Scope {
    /// The namespace that the token belongs to, and whose admin manages it [default: that of your token]
    #[arg(long, short = 'n', value_name = "NAME")]
    namespace: Option<String>,
}

impl Scope {
    fn namespace(&self) -> Option<&str> {
        self.namespace.as_deref().or(Credential::namespace())
    }
}

pub async fn run(order: Order) -> Result<(), Failure> {
    let tokens = |cluster: &Cluster, scope: Scope| {
        Objects::new(&cluster.master, Token::KIND, scope.namespace().map(str::to_owned))
    };
    match order {
        Order::List { scope, listing, quiet } => {
            let none = "no tokens; add one with `meros token create NAME --policy POLICY`";
            tokens(&listing.cluster, scope).list(listing.format, quiet, none).await
        }
        Order::Create { name, policies, groups, principal, expires, scope, cluster } => {
            let namespace = scope.namespace().filter(|it| *it != DEFAULT_NAMESPACE);
            let complete = |policy: String| {
                let within = namespace.map(|it| format!("{policy}:{it}"));
                within.filter(|it| Grant::parse(it).is_ok()).unwrap_or(policy)
            };
            let policies = policies.into_iter().map(complete).collect();
            let spec = Token { principal, policies, groups, ttl_seconds: expires };
            let created =
                tokens(&cluster, scope).send(&name, &json!({"version": 0, "spec": spec})).await?;
            let text =
                |pointer| created.pointer(pointer).and_then(|it| it.as_str()).unwrap_or_default();
            outln!("{}", text("/token"));
            errln!(
                "principal {}, expires {}; it isn't shown again",
                text("/status/principal"),
                text("/status/expires")
            );
            if let Some(end) = created["creatorExpires"].as_str() {
                errln!("it outlasts the token that has created it, which expires {end}");
            }
            Ok(())
        }
        Order::Remove { names, force, created, scope, cluster } => {
            let tokens = tokens(&cluster, scope);
            // Without `force`, the masters take the holder of their key for `meros leave`.
            let query = format!("force={force}&created={}", created.as_deref().unwrap_or("refuse"));
            let others = if created.as_deref() == Some("remove") {
                ", with all that it has created"
            } else {
                ""
            };
            for name in &names {
                tokens.delete_with(name, &query).await?;
                outln!("token {name} is removed{others}");
            }
            Ok(())
        }
    }
}

/// The name of the token that this command uses, if that is one of the namespace `default`.
pub async fn own_name(master: &Api) -> Result<Option<String>, Failure> {
    let Some(hash) = Credential::token().map(api_token::hash) else { return Ok(None) };
    let tokens: Vec<Object> = master.get("/objects/tokens?namespace=default").await?;
    Ok(tokens.into_iter().find(|it| it.status["hash"] == hash).map(|it| it.key.name))
}

/// 0 for `never`.
fn seconds(text: &str) -> Result<u64, String> {
    match text {
        "never" => Ok(0),
        _ => match spans::parse_typed(text).map_err(|error| error.to_string())?.as_secs() {
            0 => Err("it must be a second or more, or never".to_owned()),
            seconds => Ok(seconds),
        },
    }
}
