//! `meros alert`: the receivers of what needs attention.

mod create;
mod policy;
mod show;

use meros_cli_shared::client::addresses::Cluster;
use meros_cli_shared::client::api::Api;
use meros_cli_shared::client::credential::Credential;
use meros_cli_shared::client::session::encoded;
use meros_cli_shared::failure::Failure;
use meros_cli_shared::objects::Objects;
use meros_cli_shared::output::listing::{Listing, Quiet};
use meros_objects::Spec;
use meros_objects::kinds::alert_receiver::{ClusterReceiver, Receiver};
use meros_sdk::http::Method;

/// Subcommands of `meros alert`.
#[derive(Debug, clap::Subcommand)]
pub enum Order {
    /// List the receivers of alerts
    List {
        #[command(flatten)]
        scope: Scope,
        #[command(flatten)]
        listing: Listing,
        #[command(flatten)]
        quiet: Quiet,
    },
    /// Create a receiver: a webhook, mail addresses or a heartbeat
    Create(create::Flags),
    /// Show a receiver with its alerts
    Show {
        /// Its name
        name: String,
        #[command(flatten)]
        scope: Scope,
        #[command(flatten)]
        listing: Listing,
    },
    /// Send a test message, and wait until the receiver has taken it
    Test {
        /// The receiver's name
        name: String,
        #[command(flatten)]
        scope: Scope,
        #[command(flatten)]
        cluster: Cluster,
    },
    /// Remove receivers
    Remove {
        /// Their names
        #[arg(required = true)]
        names: Vec<String>,
        #[command(flatten)]
        scope: Scope,
        #[command(flatten)]
        cluster: Cluster,
    },
    /// Set or show the mail server, and the hosts that the webhooks of namespaces may have
    Configure(policy::Flags),
}

#[derive(Debug, clap::Args)]
pub struct Scope {
    /// The receiver's namespace [default: that of your token, or the whole cluster]
    #[arg(long, short = 'n', value_name = "NAME")]
    namespace: Option<String>,
}

impl Scope {
    fn namespace(&self) -> Option<&str> {
        self.namespace.as_deref().or(Credential::namespace())
    }

    fn receivers(&self, cluster: &Cluster) -> Objects {
        let kind = if self.namespace().is_some() { Receiver::KIND } else { ClusterReceiver::KIND };
        Objects::new(&cluster.master, kind, self.namespace().map(str::to_owned))
    }
}

pub async fn run(order: Order) -> Result<(), Failure> {
    match order {
        Order::List { scope, listing, quiet } => show::list(&scope, &listing, quiet).await,
        Order::Create(flags) => create::run(flags).await,
        Order::Show { name, scope, listing } => show::one(&name, &scope, &listing).await,
        Order::Test { name, scope, cluster } => test(&name, &scope, &cluster).await,
        Order::Remove { names, scope, cluster } => scope.receivers(&cluster).remove(&names).await,
        Order::Configure(flags) => policy::run(flags).await,
    }
}

async fn test(name: &str, scope: &Scope, cluster: &Cluster) -> Result<(), Failure> {
    let namespace = scope.namespace().map(|it| format!("&namespace={}", encoded(it)));
    let path = format!("/alerts/test?name={}{}", encoded(name), namespace.unwrap_or_default());
    Api::master(&cluster.master).call(Method::POST, &path, None).await?;
    outln!("{name} has taken the test");
    Ok(())
}
