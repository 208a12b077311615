//! The TLS configuration, from the operator's files.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use meros_agent_base::flag_value::{ConfigError, bad};
use meros_runtime::client::outside;
use meros_runtime::text_file;
use meros_runtime::tls::public::Trust;
use rustls::ClientConfig;
use rustls::client::Resumption;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};

#[derive(Debug, Clone)]
pub(crate) struct Tls {
    pub(crate) files: Files,
    pub(crate) config: Arc<ClientConfig>,
}

#[derive(Debug, Clone)]
pub(crate) struct Files {
    pub(crate) authority: Option<PathBuf>,
    pub(crate) identity: Option<Identity>,
}

#[derive(Debug, Clone)]
pub(crate) struct Identity {
    pub(crate) certificate: PathBuf,
    pub(crate) key: PathBuf,
}

impl Tls {
    /// Blocks.
    pub(crate) fn load(files: Files) -> Result<Self, ConfigError> {
        let authorities = files.authority.as_deref().map(certificates).transpose();
        let authorities = authorities.map_err(|why| bad("syslog-authority", why))?;
        let builder = Trust::of_host(authorities.unwrap_or_default()).into_builder();
        let mut config = match &files.identity {
            None => builder.with_no_client_auth(),
            Some(own) => {
                let chain =
                    certificates(&own.certificate).map_err(|why| bad("syslog-certificate", why))?;
                let key = key(&own.key).map_err(|why| bad("syslog-key", why))?;
                builder.with_client_auth_cert(chain, key).map_err(|error| match error {
                    rustls::Error::InconsistentKeys(_) => {
                        bad("syslog-key", "it isn't the key of the first certificate")
                    }
                    rustls::Error::InvalidCertificate(_) => bad("syslog-certificate", error),
                    other => bad("syslog-key", other),
                })?
            }
        };
        // With OpenSSL and clients' certificates, rsyslog hands out tickets and then ends each handshake that shows one.
        config.resumption = Resumption::disabled();
        Ok(Self { files, config: Arc::new(config) })
    }
}

pub(crate) fn certificates(path: &Path) -> Result<Vec<CertificateDer<'static>>, String> {
    outside::certificates(&read(path)?)
}

pub(crate) fn key(path: &Path) -> Result<PrivateKeyDer<'static>, String> {
    PrivateKeyDer::from_pem_slice(read(path)?.as_bytes())
        .map_err(|_| "it has no unencrypted private key in PEM".to_owned())
}

fn read(path: &Path) -> Result<String, String> {
    text_file::read(path).map_err(|error| format!("read {}: {error}", path.display()))
}
