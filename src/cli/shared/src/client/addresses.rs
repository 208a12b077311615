//! The flags that say where the roles are.

use super::api::Api;

/// The addresses of the roles.
#[derive(Debug, Clone, clap::Args)]
pub struct Cluster {
    /// Addresses of one or more masters, separated by commas; https://HOST:PORT uses TLS
    #[arg(long, env = "MEROS_MASTER", value_name = "HOST:PORT", default_value = "127.0.0.1:5050")]
    pub master: String,
    /// Addresses of one or more Marathons, separated by commas; https://HOST:PORT uses TLS
    #[arg(
        long,
        env = "MEROS_MARATHON",
        value_name = "HOST:PORT",
        default_value = "127.0.0.1:8080"
    )]
    pub marathon: String,
}

#[derive(Debug, Clone, clap::Args)]
pub struct BatchAddress {
    /// Addresses of one or more processes of `meros batch`, separated by commas
    #[arg(
        long,
        global = true,
        env = "MEROS_BATCH",
        value_name = "HOST:PORT",
        default_value = "127.0.0.1:4400"
    )]
    pub batch: String,
}

impl BatchAddress {
    pub fn api(&self) -> Api {
        Api::batch(&self.batch)
    }
}
