//! The flags that all frameworks have, under Marathon's names, each also as a `MEROS_*` variable.

use std::net::IpAddr;
use std::path::PathBuf;

use crate::http::HttpFlags;
use crate::tls::TlsFlags;

/// Where a framework's state is stored.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub enum StateIn {
    /// The masters.
    Masters,
    /// A file.
    File,
}

/// The flags whose defaults are the same for all frameworks.
#[derive(Debug, Clone, clap::Args)]
pub struct ServiceFlags {
    /// The masters, as HOST:PORT with IPv6 in brackets, separated by commas. One is enough: it names
    /// the others. With https:// before it TLS is spoken; SSL_CERT_FILE names the file of
    /// the authority to believe.
    #[arg(
        long,
        env = "MEROS_MASTER",
        value_name = "HOST:PORT,...",
        value_delimiter = ',',
        required_unless_present = "join"
    )]
    pub master: Vec<String>,

    /// Address to listen on. Default: 0.0.0.0 with credentials or --allow-anonymous, otherwise 127.0.0.1.
    #[arg(long, alias = "http-address", env = "MEROS_IP", value_name = "ADDRESS")]
    pub ip: Option<IpAddr>,

    /// Name under which clients and the master reach this process, when the host's own isn't known
    /// to them.
    #[arg(long, env = "MEROS_HOSTNAME", value_name = "NAME")]
    pub hostname: Option<String>,

    /// Who keeps the state. The masters do for all processes of one
    /// --framework-name: one of them leads, the others take over when it is lost. A file in --work-dir is
    /// for one that runs alone, or on masters of Mesos.
    #[arg(long, env = "MEROS_STATE", value_name = "WHERE", default_value = "masters")]
    pub state: StateIn,

    /// The user that tasks run as which name none. Default: the one that runs this process.
    #[arg(long, alias = "user", env = "MEROS_MESOS_USER", value_name = "USER")]
    pub mesos_user: Option<String>,

    /// Who this framework says it is, for masters that ask.
    #[arg(long, env = "MEROS_MESOS_AUTHENTICATION_PRINCIPAL", value_name = "PRINCIPAL")]
    pub mesos_authentication_principal: Option<String>,

    /// A file with the secret of --mesos-authentication-principal.
    #[arg(
        long,
        env = "MEROS_MESOS_AUTHENTICATION_SECRET_FILE",
        value_name = "FILE",
        requires = "mesos_authentication_principal"
    )]
    pub mesos_authentication_secret_file: Option<PathBuf>,

    /// The secret itself, which other users of the host can read in the command line.
    #[arg(
        long,
        env = "MEROS_MESOS_AUTHENTICATION_SECRET",
        value_name = "SECRET",
        hide_env_values = true,
        requires = "mesos_authentication_principal",
        conflicts_with = "mesos_authentication_secret_file"
    )]
    pub mesos_authentication_secret: Option<String>,

    /// Seconds for which the master keeps the tasks while this framework is away. A week by default,
    /// so that an upgrade or a broken host costs no task.
    #[arg(long, env = "MEROS_FAILOVER_TIMEOUT", value_name = "SECONDS", default_value_t = 604_800)]
    pub failover_timeout: u64,

    /// How many events may wait for one listener before it is cut off.
    #[arg(
        long,
        env = "MEROS_EVENT_STREAM_MAX_OUTSTANDING_MESSAGES",
        value_name = "N",
        default_value_t = 1_024
    )]
    pub event_stream_max_outstanding_messages: usize,

    /// Access to the REST API.
    #[command(flatten)]
    pub http: HttpFlags,

    /// Certificates.
    #[command(flatten)]
    pub tls: TlsFlags,
}
