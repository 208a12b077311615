//! `meros version`: the releases of this program and of the servers.

use meros_proto::versions::MEROS_VERSION;
use serde_json::{Value, json};

use crate::client::addresses::{BatchAddress, Cluster};
use crate::client::api::{Api, releases};
use crate::failure::Failure;
use crate::output::facts;
use crate::output::format::Format;

#[derive(Debug, clap::Args)]
pub(crate) struct Flags {
    #[command(flatten)]
    cluster: Cluster,
    #[command(flatten)]
    batch: BatchAddress,
    #[command(flatten)]
    format: Format,
}

/// Servers that don't answer are left out.
pub(crate) async fn run(Flags { cluster, batch, format }: Flags) -> Result<(), Failure> {
    let servers = vec![Api::master(&cluster.master), Api::marathon(&cluster.marathon), batch.api()];
    let servers = ["master", "marathon", "batch"].into_iter().zip(releases(servers).await);
    let all =
        [("meros", MEROS_VERSION.to_owned())].into_iter().chain(servers.filter(|it| it.1 != "?"));
    match format.is_data() {
        true => format.print(&Value::from_iter(all.map(|(name, release)| (name, json!(release))))),
        false => facts::print(all),
    }
    Ok(())
}
