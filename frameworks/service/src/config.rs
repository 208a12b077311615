//! The settings that all frameworks have: what the flags leave open is looked up here.

use std::net::{Ipv4Addr, SocketAddr};
use std::path::PathBuf;
use std::time::Duration;

use meros_runtime::host_name;
use meros_sdk::driver::{Address, AddressError, Credential};

use crate::flags::{ServiceFlags, StateIn};
use crate::http::HttpFlags;
use crate::tls::TlsFlags;

/// The configuration of a framework's shell.
#[derive(Debug, Clone)]
pub struct ServiceConfig {
    /// Where to listen; port 0 takes any free one.
    pub listen: SocketAddr,
    /// The name under which others reach this process.
    pub hostname: String,
    /// Where the state is stored.
    pub state: StateIn,
    /// After how much silence another process leads.
    pub leader_timeout: Duration,
    /// Where the process's files are.
    pub work_dir: PathBuf,
    /// The masters, as `HOST:PORT`; at least one.
    pub masters: Vec<String>,
    /// The framework's name.
    pub framework_name: String,
    /// The user of tasks that name none.
    pub mesos_user: String,
    /// The credential of the framework.
    pub credential: Option<Credential>,
    /// For how long the master keeps the tasks of an absent framework.
    pub failover_timeout: Duration,
    /// How many events may wait for one listener.
    pub events_outstanding_max: usize,
    /// Access to the REST API.
    pub http: HttpFlags,
    /// Certificates.
    pub tls: TlsFlags,
    /// Where plugins are installed. `None`: the process runs none.
    pub plugins_dir: Option<meros_plugin_host::Directory>,
    /// A flag that `meros init` gives a new cluster, if this process runs without it.
    pub lacks: Option<&'static str>,
}

/// An invalid flag.
#[derive(Debug, thiserror::Error)]
pub enum ConfigError {
    /// No master, or one that can't be reached by what was given.
    #[error("--master: {0}")]
    Master(AddressError),
    /// A name that nobody could use.
    #[error("--hostname '{0}' is not a host name")]
    Hostname(String),
    /// Another flag; the text names it.
    #[error("{0}")]
    Framework(String),
    /// The secret can't be read.
    #[error("--mesos-authentication-secret-file {}: {error}", path.display())]
    Secret {
        /// The file.
        path: PathBuf,
        /// Why not.
        error: std::io::Error,
    },
}

impl ServiceConfig {
    /// Completes `flags` with the settings whose defaults differ between frameworks.
    ///
    /// # Errors
    /// See [`ConfigError`].
    pub fn new(
        mut flags: ServiceFlags,
        framework_name: String,
        port: u16,
        work_dir: PathBuf,
        leader_timeout: Duration,
    ) -> Result<Self, ConfigError> {
        if let Some(invitation) = flags.tls.join.as_ref().filter(|_| flags.master.is_empty()) {
            flags.master = invitation.masters().map(|master| format!("https://{master}")).collect();
        }
        if flags.master.is_empty() {
            return Err(ConfigError::Master(AddressError::NoMaster));
        }
        for master in &mut flags.master {
            *master = host_name::with_port(master, host_name::MASTER_PORT);
            Address::parse(master).map_err(ConfigError::Master)?;
        }
        let ip = flags.ip.unwrap_or(Ipv4Addr::LOCALHOST.into());
        let hostname = match &flags.hostname {
            Some(name) if !host_name::is_usable(name) => {
                return Err(ConfigError::Hostname(name.clone()));
            }
            Some(name) => name.clone(),
            None => host_name::of_listener(ip),
        };
        Ok(Self {
            listen: SocketAddr::new(ip, port),
            hostname,
            credential: credential(&flags)?,
            http: flags.http,
            tls: flags.tls,
            plugins_dir: None,
            lacks: None,
            state: flags.state,
            leader_timeout,
            work_dir,
            masters: flags.master,
            framework_name,
            mesos_user: flags.mesos_user.unwrap_or_else(own_user),
            failover_timeout: Duration::from_secs(flags.failover_timeout),
            events_outstanding_max: flags.event_stream_max_outstanding_messages,
        })
    }
}

fn credential(flags: &ServiceFlags) -> Result<Option<Credential>, ConfigError> {
    let Some(principal) = flags.mesos_authentication_principal.clone() else { return Ok(None) };
    let secret = match &flags.mesos_authentication_secret_file {
        None => flags.mesos_authentication_secret.clone().unwrap_or_default(),
        Some(path) => meros_runtime::text_file::read(path)
            .and_then(|secret| match secret.trim().is_empty() {
                true => Err(std::io::Error::other("the file is empty")),
                false => Ok(secret),
            })
            .map_err(|error| ConfigError::Secret { path: path.clone(), error })?,
    };
    Ok(Some(Credential { principal, secret: secret.trim_end().to_owned() }))
}

/// The name of the user that runs this process, as the shell that started it says.
fn own_user() -> String {
    if rustix::process::geteuid().is_root() {
        return "root".to_owned();
    }
    std::env::var("USER").or_else(|_| std::env::var("LOGNAME")).unwrap_or_default()
}
