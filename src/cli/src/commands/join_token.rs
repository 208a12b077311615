//! `meros join-token`: prints the commands with which hosts join.

use std::time::Duration;

use meros_proto::spans;
use meros_sdk::http::Method;
use serde::Deserialize;
use serde_json::json;

use crate::client::addresses::Cluster;
use crate::client::api::Api;
use crate::failure::Failure;

/// Arguments of `meros join-token`.
#[derive(Debug, clap::Args)]
pub(crate) struct Flags {
    /// Print only the token for this kind of host
    kind: Option<Kind>,
    /// After this time the tokens stop working [default: 24h]
    #[arg(long, value_name = "TIME", value_parser = spans::parse_typed)]
    ttl: Option<Duration>,
    /// Revoke all earlier tokens. Hosts that have joined stay members
    #[arg(long, alias = "rotate")]
    change: bool,
    #[command(flatten)]
    cluster: Cluster,
}

#[derive(Debug, Clone, Copy, clap::ValueEnum)]
enum Kind {
    #[value(alias = "manager")]
    Server,
    #[value(alias = "worker")]
    Agent,
}

/// Tokens that expire, each with the addresses of all masters.
#[derive(Deserialize)]
pub struct JoinTokens {
    pub master: String,
    pub agent: String,
    expires: Option<String>,
}

impl JoinTokens {
    pub const TTL: Duration = Duration::from_secs(24 * 3_600);

    /// `change` revokes all earlier ones.
    pub async fn ask(master: &Api, ttl: Duration, change: bool) -> Result<Self, Failure> {
        let order = json!({"change": change, "ttl_seconds": ttl.as_secs()});
        let answer = master.call(Method::POST, "/masters/tokens", Some(&order)).await?;
        let tokens = serde_json::from_value::<Self>(answer).ok().filter(|it| it.expires.is_some());
        tokens.ok_or_else(|| Failure::new("this needs release 0.3.0 or later on all masters"))
    }

    pub fn print(&self) {
        outln!("To add an agent, run on its host:\n\n    sudo meros join {}\n", self.agent);
        outln!(
            "To add a server (of three, one may fail):\n\n    sudo meros join {}\n",
            self.master
        );
        let expires = self.expires.as_deref().unwrap_or_default();
        outln!("These work until {expires}; `meros join-token` prints new ones.");
    }
}

pub(crate) async fn run(flags: Flags) -> Result<(), Failure> {
    let master = Api::master(&flags.cluster.master);
    let tokens =
        JoinTokens::ask(&master, flags.ttl.unwrap_or(JoinTokens::TTL), flags.change).await?;
    match flags.kind {
        Some(Kind::Server) => outln!("{}", tokens.master),
        Some(Kind::Agent) => outln!("{}", tokens.agent),
        None => tokens.print(),
    }
    Ok(())
}
