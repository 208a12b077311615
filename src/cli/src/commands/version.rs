//! `meros version`: the releases of this program and of the servers.

use meros_cli_shared::client::addresses::{BatchAddress, Cluster};
use meros_cli_shared::client::api::{Api, releases};
use meros_cli_shared::failure::Failure;
use meros_cli_shared::output::facts;
use meros_cli_shared::output::format::Format;
use meros_proto::versions::MEROS_VERSION;
use serde_json::{Value, json};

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
