//! `meros join-token`: prints the commands with which hosts join.

use std::time::Duration;

use meros_api::masters::{JoinTokens, TokenOrder};
use meros_cli_shared::client::addresses::Cluster;
use meros_cli_shared::client::api::Api;
use meros_cli_shared::failure::Failure;
use meros_proto::error_code::ErrorCode;
use meros_proto::spans;
use serde_json::json;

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

pub const TTL: Duration = Duration::from_secs(24 * 3_600);

/// Asks for tokens that expire. `change` revokes all earlier ones.
pub async fn ask(master: &Api, ttl: Duration, change: bool) -> Result<JoinTokens, Failure> {
    let order = json!(TokenOrder { change, ttl_seconds: Some(ttl.as_secs()), lasting: false });
    master.post("/masters/tokens", Some(&order)).await
}

pub fn print(tokens: &JoinTokens) {
    outln!("To add an agent, run on its host:\n\n    sudo meros join {}\n", tokens.agent);
    outln!("To add a server (of three, one may fail):\n\n    sudo meros join {}\n", tokens.master);
    let expires = tokens.expires.as_deref().unwrap_or_default();
    outln!("These work until {expires}; `meros join-token` prints new ones.");
}

pub(crate) async fn run(flags: Flags) -> Result<(), Failure> {
    let master = Api::master(&flags.cluster.master);
    let attempt = async || ask(&master, flags.ttl.unwrap_or(TTL), flags.change).await;
    let tokens = match attempt().await {
        // Operators ask just after a server was lost, and asking twice does no harm.
        Err(failure) if failure.has_code(ErrorCode::LeaderSilent) => attempt().await?,
        tokens => tokens?,
    };
    match flags.kind {
        Some(Kind::Server) => outln!("{}", tokens.master),
        Some(Kind::Agent) => outln!("{}", tokens.agent),
        None => print(&tokens),
    }
    Ok(())
}
