//! Whether the containers of `meros dev` are in networks. One process of a host can have them.

use std::time::Duration;

use meros_agent::host_probes;
use meros_agent::networks::SharedNetworks;
use meros_api::networks::Networks as Summary;
use meros_cli::{Api, Failure};
use tokio::time::{Instant, sleep};

const POOL_TIMEOUT: Duration = Duration::from_secs(60);
const POLL_INTERVAL: Duration = Duration::from_millis(20);

#[derive(Debug, clap::Args)]
#[group(id = "dev-networks")]
pub(super) struct Flags {
    /// The addresses of containers in networks [default as root: 10.200.0.0/16, or the next range without a route]
    #[arg(long, env = "MEROS_NETWORK_POOL", value_name = "CIDR")]
    network_pool: Option<String>,
    /// Put containers on bridges, as without root
    #[arg(long, conflicts_with = "network_pool")]
    no_networks: bool,
}

pub(super) enum Networks {
    /// The master takes `pool` unless it has stored one.
    On { pool: String, shared: SharedNetworks },
    /// With the reason.
    Off(String),
}

impl Networks {
    /// Fails only if a pool was asked for.
    pub(super) fn choose(flags: &Flags, agents: u8) -> Result<Self, Failure> {
        if flags.no_networks {
            return Ok(Self::Off("--no-networks".to_owned()));
        }
        let on = host_probes::cluster_network().and_then(|()| {
            let pool = host_probes::network_pool(flags.network_pool.as_deref())?;
            let shared = SharedNetworks::claim(agents.into());
            let shared =
                shared.map_err(|error| format!("they need the host's network: {error}"))?;
            Ok(Self::On { pool, shared })
        });
        on.or_else(|why| match flags.network_pool {
            Some(_) => {
                Err(Failure::new(format!("--network-pool: no networks are possible: {why}")))
            }
            None => Ok(Self::Off(why)),
        })
    }

    /// The text for the user. Waits until the master has its pool: an earlier app would get the bridge.
    pub(super) async fn describe(&self, master: &Api) -> Result<String, Failure> {
        if let Self::Off(why) = self {
            return Ok(format!("off: {why}"));
        }
        let deadline = Instant::now() + POOL_TIMEOUT;
        loop {
            let failure = match master.get::<Summary>("/networks?summary=true").await {
                Ok(it) if !it.pools.is_empty() => return Ok(it.pools.join(", ")),
                Ok(_) => Failure::new("the master hasn't created its network pool"),
                Err(failure) => failure,
            };
            if Instant::now() > deadline {
                return Err(failure.hint("--no-networks does without"));
            }
            sleep(POLL_INTERVAL).await;
        }
    }
}
