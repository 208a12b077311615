//! A framework's certificate, and the TLS of its API.

use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;

use meros_runtime::host_name;
use meros_runtime::spawn::spawn_blocking;
use meros_runtime::tls::Party;
use meros_runtime::tls::accept::{Security, TlsMode};
use meros_runtime::tls::certificate::{is_server_name, parse_server_name};
use meros_runtime::tls::enrol::{self, JoinError};
use meros_runtime::tls::identity::{Identities, Identity, IdentityError};
use meros_runtime::tls::membership::Membership;
use meros_runtime::tls::supplied::SuppliedCertificate;
use meros_runtime::tls::token::Invitation;
use meros_sdk::driver::{Address, DiscoveredMasters};
use tokio::sync::watch;
use tracing::warn;

use crate::config::ServiceConfig;
use crate::error::RunError;

const IDENTITY: &str = "identity.pem";

/// The flags of TLS.
#[derive(Debug, Clone, clap::Args)]
pub struct TlsFlags {
    /// Get a certificate of the cluster's authority, with the token for masters. It is kept in --work-dir and
    /// renews itself. Without --master, the token's masters are used, with TLS.
    #[arg(long, env = "MEROS_API_JOIN", value_name = "TOKEN@HOST:PORT", hide_env_values = true)]
    pub join: Option<Invitation>,

    /// What the API's port accepts once there is a certificate: `prefer` allows TLS and plain text.
    #[arg(
        long,
        env = "MEROS_API_TLS",
        value_name = "off|prefer|require",
        default_value = "prefer"
    )]
    pub tls: TlsMode,

    /// Further host names and addresses for the certificate of --join, separated by commas.
    #[arg(long, env = "MEROS_API_TLS_NAMES", value_name = "NAME,...", value_delimiter = ',',
          value_parser = parse_server_name, requires = "join")]
    pub tls_names: Vec<String>,

    /// A certificate with its chain in PEM, for the clients that ask for one of its names. Reloaded when it changes.
    #[arg(long, env = "MEROS_API_TLS_CERTIFICATE", value_name = "FILE", requires = "tls_key")]
    pub tls_certificate: Option<PathBuf>,

    /// The private key of --tls-certificate in PEM.
    #[arg(long, env = "MEROS_API_TLS_KEY", value_name = "FILE", requires = "tls_certificate")]
    pub tls_key: Option<PathBuf>,

    /// Also serve the API in plain text at this address, for clients without TLS.
    #[arg(long, env = "MEROS_API_PLAIN_ADDRESS", value_name = "IP:PORT")]
    pub plain_address: Option<SocketAddr>,
}

impl TlsFlags {
    /// The scheme in links to this process.
    pub(crate) fn scheme(&self) -> &'static str {
        if self.tls == TlsMode::Require { "https" } else { "http" }
    }
}

/// The certificates of a process.
pub(crate) struct Certificates {
    membership: Option<Membership>,
    supplied: Option<SuppliedCertificate>,
    mode: TlsMode,
}

impl Certificates {
    /// Loads them, and waits for a master if the process has yet to join.
    pub(crate) async fn open(config: &ServiceConfig, party: Party) -> Result<Self, RunError> {
        let TlsFlags { join, tls: mode, tls_certificate, tls_key, .. } = config.tls.clone();
        let supplied =
            SuppliedCertificate::open(tls_certificate, tls_key).map_err(RunError::Tls)?;
        let path = config.work_dir.join(IDENTITY);
        // A work directory may be shared with another role, whose file this user may not even read.
        let is_member = join.is_some()
            || matches!(
                enrol::load(&path, party),
                Ok(Some(_)) | Err(JoinError::Identity(IdentityError::NotAnIdentity(_)))
            );
        let conflict = match (mode, &supplied) {
            (TlsMode::Require, None) if !is_member => {
                "--tls require needs --join or --tls-certificate"
            }
            (TlsMode::Off, Some(_)) => "--tls off would leave --tls-certificate unused",
            _ => "",
        };
        if !conflict.is_empty() {
            return Err(RunError::Tls(conflict.to_owned()));
        }
        let mut membership = None;
        if is_member {
            let failed = |error| format!("--work-dir {}: {error}", config.work_dir.display());
            meros_runtime::private::make_folder_with_mode(&config.work_dir, 0o700)
                .map_err(|error| RunError::Tls(failed(error)))?;
            let opened = Membership::open(&path, party, join.as_ref(), names(config).await).await?;
            trust(opened.identity().as_deref());
            membership = Some(opened);
        }
        Ok(Self { membership, supplied, mode })
    }

    /// This process's current and future identities.
    pub(crate) fn identities(&self) -> Identities {
        self.membership.as_ref().map_or_else(|| watch::channel(None).1, Membership::identities)
    }

    pub(crate) fn security(&self) -> Option<Security> {
        let security = Security::for_mode(self.identities(), self.mode)?;
        Some(security.with_supplied(self.supplied.clone()))
    }

    /// How a standby reaches its leader.
    pub(crate) fn mode_among_peers(&self) -> TlsMode {
        if self.membership.is_some() { self.mode } else { TlsMode::Off }
    }

    /// Renews the certificate for as long as the result is polled.
    pub(crate) fn keep(
        &self,
        given: &[String],
        discovered: DiscoveredMasters,
    ) -> impl Future<Output = ()> + use<> {
        let (membership, mut identities) = (self.membership.clone(), self.identities());
        let given = Vec::from_iter(given.iter().filter_map(|it| Address::parse(it).ok()));
        let masters = move || {
            given.iter().chain(&discovered.get()).map(|it| it.as_str().to_owned()).collect()
        };
        async move {
            let Some(membership) = membership else { return };
            let trusting = async {
                while identities.changed().await.is_ok() {
                    trust(identities.borrow_and_update().as_deref());
                }
            };
            tokio::join!(membership.keep_asking(masters), trusting);
        }
    }
}

/// Lets the SDK reach masters at `https://` without `SSL_CERT_FILE`.
fn trust(identity: Option<&Identity>) {
    let Some(pem) = identity.map(|it| it.authority().to_pem()) else { return };
    if let Err(why) = meros_sdk::http::trust_authorities(pem.as_bytes()) {
        warn!(why, "can't use the cluster's authority");
    }
}

/// The names under which clients reach this process.
async fn names(config: &ServiceConfig) -> Vec<String> {
    let masters = config.masters.iter().filter_map(|it| Address::parse(it).ok());
    let (ip, masters) =
        (config.listen.ip(), Vec::from_iter(masters.map(|it| it.as_str().to_owned())));
    let address = spawn_blocking(move || host_name::reachable_address(ip, &masters)).await;
    let own =
        [config.hostname.clone()].into_iter().chain(address.as_ref().ok().map(IpAddr::to_string));
    own.filter(|name| is_server_name(name)).chain(config.tls.tls_names.iter().cloned()).collect()
}
