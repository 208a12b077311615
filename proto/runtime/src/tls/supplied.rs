//! A certificate that an operator supplies for a server's public address.
//!
//! Each handshake that may need it first looks whether its files have changed, so a renewal needs no signal.

use std::fs;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};

use rustls::ServerConfig;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use tracing::{info, warn};
use webpki::EndEntityCert;

use super::identity::crypto;
use crate::sync::lock;
use crate::text_file;

/// The files of a certificate with its chain, and of its key, in PEM. Clones share what was read.
#[derive(Debug, Clone)]
pub struct SuppliedCertificate {
    files: Arc<[PathBuf; 2]>,
    read: Arc<Mutex<(Stamps, Arc<Loaded>)>>,
}

/// The inode, size and time of change of both files.
type Stamps = [Option<(u64, u64, i64, i64)>; 2];

#[derive(Debug)]
pub(super) struct Loaded {
    pub(super) server: Arc<ServerConfig>,
    certificate: CertificateDer<'static>,
}

impl SuppliedCertificate {
    /// Reads the files, if both are given.
    ///
    /// # Errors
    /// One line for the operator.
    pub fn open(
        certificate: Option<PathBuf>,
        key: Option<PathBuf>,
    ) -> Result<Option<Self>, String> {
        let Some(files) = certificate.zip(key).map(<[_; 2]>::from) else { return Ok(None) };
        let read = (stamps(&files), Arc::new(Loaded::read(&files)?));
        Ok(Some(Self { files: Arc::new(files), read: Arc::new(Mutex::new(read)) }))
    }

    /// The last valid contents of the files. Blocks.
    pub(super) fn current(&self) -> Arc<Loaded> {
        let mut read = lock(&self.read);
        let now = stamps(&self.files);
        if std::mem::replace(&mut read.0, now) != now {
            match Loaded::read(&self.files) {
                Ok(loaded) => {
                    info!("reloaded --tls-certificate");
                    read.1 = Arc::new(loaded);
                }
                Err(why) => warn!(why, "the previous --tls-certificate stays in use"),
            }
        }
        Arc::clone(&read.1)
    }
}

impl PartialEq for SuppliedCertificate {
    fn eq(&self, other: &Self) -> bool {
        self.files == other.files
    }
}

impl Loaded {
    fn read([certificate, key]: &[PathBuf; 2]) -> Result<Self, String> {
        let of_certificate =
            |why: &str| format!("--tls-certificate {}: {why}", certificate.display());
        let of_key = |why: &str| format!("--tls-key {}: {why}", key.display());
        let chain = read_pem(certificate).map_err(|why| of_certificate(&why))?;
        let chain = CertificateDer::pem_slice_iter(chain.as_bytes()).collect::<Result<Vec<_>, _>>();
        let chain = chain.ok().filter(|chain| !chain.is_empty());
        let chain = chain.ok_or_else(|| of_certificate("it has no valid certificate in PEM"))?;
        let key = read_pem(key).map_err(|why| of_key(&why))?;
        let key = PrivateKeyDer::from_pem_slice(key.as_bytes())
            .map_err(|_| of_key("it has no unencrypted private key in PEM"))?;
        let certificate = chain[0].clone();
        let mut server = ServerConfig::builder_with_provider(crypto())
            .with_safe_default_protocol_versions()
            .and_then(|builder| builder.with_no_client_auth().with_single_cert(chain, key))
            .map_err(|error| match error {
                rustls::Error::InconsistentKeys(_) => {
                    of_key("it isn't the key of the first certificate")
                }
                rustls::Error::InvalidCertificate(_) => of_certificate(&error.to_string()),
                other => of_key(&other.to_string()),
            })?;
        server.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec()];
        Ok(Self { server: Arc::new(server), certificate })
    }

    pub(super) fn is_valid_for(&self, name: &ServerName<'_>) -> bool {
        let parsed = EndEntityCert::try_from(&self.certificate);
        parsed.and_then(|it| it.verify_is_valid_for_subject_name(name)).is_ok()
    }
}

/// Without the indentation that pasting from YAML leaves.
fn read_pem(path: &Path) -> Result<String, String> {
    let text = text_file::read(path).map_err(|error| error.to_string())?;
    Ok(text.lines().flat_map(|line| [line.trim(), "\n"]).collect())
}

fn stamps(files: &[PathBuf; 2]) -> Stamps {
    files.each_ref().map(|path| {
        fs::metadata(path).ok().map(|it| (it.ino(), it.size(), it.ctime(), it.ctime_nsec()))
    })
}
