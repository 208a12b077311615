//! The command line of the cluster's networks.

use std::time::Duration;

use meros_agent_network::DEFAULT_TUNNEL_PORT;
use meros_proto::spans;

/// Each rotation pauses this host's traffic briefly.
const KEY_ROTATION_MIN: Duration = Duration::from_secs(1);

/// Whether and how the agent takes part in the cluster's networks.
#[derive(Debug, Clone, clap::Args)]
#[group(id = "networks")]
#[command(next_help_heading = "Networks across hosts")]
pub struct Flags {
    /// Give containers addresses in the cluster's networks. Needs root and nft. Only one agent of a host can have it.
    #[arg(long, env = "MEROS_CLUSTER_NETWORK")]
    pub cluster_network: bool,

    /// The UDP port on which this host receives the traffic of other hosts' containers.
    #[arg(long, env = "MEROS_CLUSTER_NETWORK_PORT", value_name = "PORT", default_value_t = DEFAULT_TUNNEL_PORT, value_parser = clap::value_parser!(u16).range(1..))]
    pub cluster_network_port: u16,

    /// The age at which this host's key for that traffic is replaced, once a master leads.
    #[arg(long, env = "MEROS_CLUSTER_NETWORK_KEY_ROTATION", value_name = "SPAN", default_value = "12hrs", value_parser = rotation)]
    pub cluster_network_key_rotation: Duration,
}

fn rotation(text: &str) -> Result<Duration, String> {
    let span = spans::parse_typed(text).map_err(|error| error.to_string())?;
    Some(span).filter(|it| *it >= KEY_ROTATION_MIN).ok_or_else(|| "must be at least 1secs".into())
}
