//! `meros alert create`.

use std::path::PathBuf;
use std::time::Duration;

use meros_cli_shared::client::addresses::Cluster;
use meros_cli_shared::failure::Failure;
use meros_objects::kinds::alert_receiver::{Channel, Receiver};
use meros_proto::spans;
use serde_json::json;

use super::Scope;
use crate::secret_file;

#[derive(Debug, clap::Args)]
pub struct Flags {
    /// Its name
    name: String,
    #[command(flatten)]
    target: Target,
    /// Send a problem, and its end, once it has lasted this long [default: 1min]
    #[arg(long, value_name = "TIME", value_parser = spans::parse_typed, conflicts_with = "heartbeat")]
    after: Option<Duration>,
    /// The time between two heartbeats [default: 1min]
    #[arg(long, value_name = "TIME", value_parser = spans::parse_typed, conflicts_with_all = ["webhook", "mail"])]
    every: Option<Duration>,
    /// Only these kinds, as `meros status` names them, with commas between them
    #[arg(long, value_name = "KIND,...", value_delimiter = ',', conflicts_with = "heartbeat")]
    kinds: Vec<String>,
    /// Replace the receiver of this name, if there is one
    #[arg(long)]
    replace: bool,
    #[command(flatten)]
    scope: Scope,
    #[command(flatten)]
    cluster: Cluster,
}

#[derive(Debug, clap::Args)]
#[group(required = true, multiple = false)]
struct Target {
    /// POST each message to this URL; - reads it from standard input
    #[arg(long, value_name = "URL")]
    webhook: Option<String>,
    /// Send each message to these addresses, with commas between them
    #[arg(long, value_name = "ADDRESS,...", value_delimiter = ',')]
    mail: Vec<String>,
    /// GET this URL at intervals while the cluster has a leader; - reads it from standard input
    #[arg(long, value_name = "URL")]
    heartbeat: Option<String>,
}

pub(super) async fn run(flags: Flags) -> Result<(), Failure> {
    let Flags { name, target, after, every, kinds, replace, scope, cluster } = flags;
    let (channel, url) = match (target.webhook, target.heartbeat) {
        (Some(url), _) => (Channel::Webhook, Some(url)),
        (None, Some(url)) => (Channel::Heartbeat, Some(url)),
        (None, None) => (Channel::Mail, None),
    };
    let url = match url {
        Some(url) if url == "-" => Some(secret_file::read(&PathBuf::from(url))?),
        url => url,
    };
    let delay_seconds = after.or(every).unwrap_or(Receiver::default().delay()).as_secs();
    let spec = Receiver { channel, url, to: target.mail, delay_seconds, kinds };
    let body = json!({"version": (!replace).then_some(0), "spec": spec});
    let key = scope.receivers(&cluster).put(&name, &body).await?.key;
    outln!("{key} is {}", if replace { "set" } else { "created" });
    let namespace = scope.namespace.map(|it| format!(" -n {it}")).unwrap_or_default();
    errln!("`meros alert test {name}{namespace}` tries it");
    Ok(())
}
