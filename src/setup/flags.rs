//! The command lines of `meros init`, `join` and `leave`.

use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;
use std::time::Duration;

use meros_proto::spans;
use meros_runtime::tls::certificate::parse_server_name;
use meros_runtime::tls::token::Invitation;

const SERVERS: &str = "Options of servers";
const FURTHER: &str = "Further flags of the roles, without the dashes; NAME= removes one";

/// Arguments of `meros init`.
#[derive(Debug, clap::Args)]
pub(crate) struct Init {
    /// Continue the cluster of this backup. Use one of its servers, or the address of a lost one
    #[arg(long, value_name = "BACKUP")]
    pub(super) restore: Option<PathBuf>,
    /// A file with the recovery key of that backup; - reads standard input
    #[arg(long, value_name = "FILE", requires = "restore")]
    pub(super) recovery_key_file: Option<PathBuf>,
    #[command(flatten)]
    pub(super) options: Options,
}

/// Arguments of `meros join`.
#[derive(Debug, clap::Args)]
pub(crate) struct Join {
    /// From `meros init` or `meros join-token`. It says whether this host becomes a server or an agent
    #[arg(env = "MEROS_JOIN", value_name = "TOKEN", hide_env_values = true)]
    pub(super) invitation: Invitation,
    #[command(flatten)]
    pub(super) options: Options,
}

/// Arguments of `meros leave`.
#[derive(Debug, clap::Args)]
pub(crate) struct Leave {
    /// Move this host's tasks to other agents first. On an agent this needs an administrator's context or token
    #[arg(long)]
    pub(super) drain: bool,
    /// Leave although it ends tasks, deletes the last server's data, or costs the servers their majority
    #[arg(long)]
    pub(super) force: bool,
    /// Leave although this host has the data of volumes or instances, and delete that for good
    #[arg(long)]
    pub(super) delete_volumes: bool,
}

/// Arguments of `meros follow-address`.
#[derive(Debug, clap::Args)]
pub(crate) struct FollowAddress {
    /// The roles have started: get what they need at a new address
    #[arg(long)]
    pub(super) finish: bool,
}

/// What `init` and `join` share. An option that is left out keeps the value of an earlier run.
#[derive(Debug, Default, clap::Args)]
pub(super) struct Options {
    /// The address at which the other hosts reach this one [default: that of the route to the servers, or of the
    /// default route]
    #[arg(long, alias = "advertise-addr", value_name = "IP", value_parser = host_address)]
    pub(super) advertise: Option<IpAddr>,
    /// The agent's name in lists and constraints. All hosts must be able to resolve it [default: the address]
    #[arg(long, value_name = "NAME", value_parser = parse_server_name)]
    pub(super) hostname: Option<String>,
    /// Run the roles as child processes until a signal, instead of with systemd. Tasks outlive the command
    #[arg(long)]
    pub(super) foreground: bool,
    /// How long to wait for each step
    #[arg(long, value_name = "TIME", default_value = "90secs", value_parser = spans::parse_typed)]
    pub(super) timeout: Duration,
    /// Keep this host's agent out of the networks across hosts. A new cluster then gets no pool for them
    #[arg(long, conflicts_with = "network_pool")]
    pub(super) no_networks: bool,

    /// The addresses of containers in networks [default for a new cluster: 10.200.0.0/16, or the next range
    /// without a route]
    #[arg(long, value_name = "CIDR", value_parser = clap::builder::NonEmptyStringValueParser::new(), help_heading = SERVERS)]
    pub(super) network_pool: Option<String>,
    /// Give the agent no resources, so that it runs no tasks and only keeps the server's tunnel. It adds such an agent
    /// to a server without one
    #[arg(long, conflicts_with = "no_agent", help_heading = SERVERS)]
    pub(super) no_tasks: bool,
    /// Run no agent, and so no tasks. The server then reaches apps unencrypted
    #[arg(long, help_heading = SERVERS)]
    pub(super) no_agent: bool,
    /// Run no gateway, and so leave ports 80 and 443 alone
    #[arg(long, help_heading = SERVERS)]
    pub(super) no_gateway: bool,
    /// Add a gateway to a server that was converted or set up without one
    #[arg(long, conflicts_with = "no_gateway", help_heading = SERVERS)]
    pub(super) gateway: bool,
    /// The addresses of all servers, after all of them have changed
    #[arg(long, value_name = "IP,...", value_delimiter = ',', value_parser = host_address, help_heading = SERVERS)]
    pub(super) servers: Vec<IpAddr>,
    /// Further names and addresses for the server's certificate
    #[arg(long, value_name = "NAME,...", value_delimiter = ',', value_parser = parse_server_name, help_heading = SERVERS)]
    pub(super) tls_names: Vec<String>,
    /// Your own certificate with its chain in PEM, for the clients that ask for one of its names
    #[arg(long, value_name = "FILE", requires = "tls_key", value_parser = absolute, help_heading = SERVERS)]
    pub(super) tls_certificate: Option<String>,
    /// Its private key in PEM
    #[arg(long, value_name = "FILE", requires = "tls_certificate", value_parser = absolute, help_heading = SERVERS)]
    pub(super) tls_key: Option<String>,
    /// Also serve all APIs in plain text at this address, for clients without TLS
    #[arg(long, value_name = "IP:PORT", help_heading = SERVERS)]
    pub(super) plain_address: Option<SocketAddr>,
    /// Read secrets whose references begin with `vault:` from this server
    #[arg(long, value_name = "URL", requires = "vault_token_file", help_heading = SERVERS)]
    pub(super) vault_address: Option<String>,
    /// A file with the token for Vault
    #[arg(long, value_name = "FILE", requires = "vault_address", value_parser = absolute, help_heading = SERVERS)]
    pub(super) vault_token_file: Option<String>,
    /// Certificates in PEM that may sign Vault's
    #[arg(long, value_name = "FILE", value_parser = absolute, help_heading = SERVERS)]
    pub(super) vault_authority: Option<String>,
    /// Where Vault's KV v2 engine is mounted [default: secret]
    #[arg(long, value_name = "PATH", help_heading = SERVERS)]
    pub(super) vault_mount: Option<String>,
    /// The folder in that engine which has a folder for each namespace [default: meros]
    #[arg(long, value_name = "PATH", help_heading = SERVERS)]
    pub(super) vault_prefix: Option<String>,

    /// Of `meros master`, such as cluster=prod
    #[arg(long, value_name = "NAME=VALUE", allow_hyphen_values = true, help_heading = FURTHER)]
    pub(super) master_flag: Vec<String>,
    /// Of `meros agent`, such as attributes=rack:r1
    #[arg(long, value_name = "NAME=VALUE", allow_hyphen_values = true, help_heading = FURTHER)]
    pub(super) agent_flag: Vec<String>,
    /// Of `meros marathon`
    #[arg(long, value_name = "NAME=VALUE", allow_hyphen_values = true, help_heading = FURTHER)]
    pub(super) marathon_flag: Vec<String>,
    /// Of `meros batch`
    #[arg(long, value_name = "NAME=VALUE", allow_hyphen_values = true, help_heading = FURTHER)]
    pub(super) batch_flag: Vec<String>,
    /// Of `meros gateway`, such as trusted-proxies=10.0.0.0/24
    #[arg(long, value_name = "NAME=VALUE", allow_hyphen_values = true, help_heading = FURTHER)]
    pub(super) gateway_flag: Vec<String>,
}

impl Options {
    /// The files that the master has to read.
    pub(super) fn files(&self) -> impl Iterator<Item = &String> {
        [&self.tls_certificate, &self.tls_key, &self.vault_token_file, &self.vault_authority]
            .into_iter()
            .flatten()
    }
}

fn host_address(text: &str) -> Result<IpAddr, &'static str> {
    let address = text.parse::<IpAddr>().ok();
    let address = address.filter(|it| !it.is_unspecified() && !it.is_multicast());
    address.ok_or("expected one address of this host without a port, as `ip address` lists them")
}

fn absolute(text: &str) -> Result<String, String> {
    let path = std::path::absolute(text).map_err(|error| error.to_string())?;
    path.into_os_string().into_string().map_err(|_| "the path isn't UTF-8".to_owned())
}
