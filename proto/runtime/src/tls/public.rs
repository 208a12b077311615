//! TLS to servers outside the cluster.

use std::collections::HashSet;
use std::sync::Arc;

use ring::digest::{SHA256, digest};
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{
    WantsClientCert, verify_server_cert_signed_by_trust_anchor, verify_server_name,
};
use rustls::crypto::{self, CryptoProvider, WebPkiSupportedAlgorithms};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{
    CertificateError, ClientConfig, ConfigBuilder, DigitallySignedStruct, Error, RootCertStore,
    SignatureScheme,
};
use tracing::warn;

/// Decides which servers are trusted.
///
/// As in Go and OpenSSL, a server may present a trusted certificate itself. `openssl req -x509` marks its
/// certificates as authorities, for which rustls alone would refuse them.
#[derive(Debug)]
pub struct Trust {
    /// `None`: every server.
    roots: Option<RootCertStore>,
    /// Of the certificates behind `roots`.
    digests: HashSet<Vec<u8>>,
    provider: Arc<CryptoProvider>,
}

/// Trusts the host's certificate authorities. Blocks.
pub fn client_config() -> ClientConfig {
    Trust::of_host(Vec::new()).into_builder().with_no_client_auth()
}

impl Trust {
    /// Trusts the host's certificate authorities, and `more`. Blocks.
    pub fn of_host(mut more: Vec<CertificateDer<'static>>) -> Self {
        more.extend(rustls_native_certs::load_native_certs().certs);
        let digests = more.iter().map(digest_of).collect();
        let mut roots = RootCertStore::empty();
        if roots.add_parsable_certificates(more).0 == 0 {
            warn!("this host has no certificates of authorities: https URLs will fail");
        }
        Self { roots: Some(roots), digests, ..Self::everyone() }
    }

    /// Encrypts, but doesn't authenticate the server.
    pub fn everyone() -> Self {
        let provider = Arc::new(super::provider());
        Self { roots: None, digests: HashSet::new(), provider }
    }

    /// A configuration that lacks only the client's own certificate.
    pub fn into_builder(self) -> ConfigBuilder<ClientConfig, WantsClientCert> {
        ClientConfig::builder_with_provider(Arc::clone(&self.provider))
            .with_safe_default_protocol_versions()
            .expect("the provider has suites for both versions of TLS")
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(self))
    }

    /// For libraries that take no configuration: checks the certificates of a finished handshake.
    ///
    /// # Errors
    /// The server isn't trusted as `host`.
    pub fn check(&self, host: &str, chain: Vec<Vec<u8>>) -> Result<(), Error> {
        let name = ServerName::try_from(host).map_err(|_| Error::UnsupportedNameType)?;
        let chain = Vec::from_iter(chain.into_iter().map(CertificateDer::from));
        let (own, issuers) = chain.split_first().ok_or(Error::NoCertificatesPresented)?;
        self.verify_server_cert(own, issuers, &name, &[], UnixTime::now()).map(drop)
    }

    /// The signature of an unchecked certificate proves nothing, and webpki can't read old ones.
    fn check_signature(
        &self,
        check: impl FnOnce(&WebPkiSupportedAlgorithms) -> Result<HandshakeSignatureValid, Error>,
    ) -> Result<HandshakeSignatureValid, Error> {
        match self.roots {
            Some(_) => check(&self.provider.signature_verification_algorithms),
            None => Ok(HandshakeSignatureValid::assertion()),
        }
    }
}

impl ServerCertVerifier for Trust {
    fn verify_server_cert(
        &self,
        own: &CertificateDer<'_>,
        issuers: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        _ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let Some(roots) = &self.roots else { return Ok(ServerCertVerified::assertion()) };
        let parsed = ParsedCertificate::try_from(own)?;
        let algorithms = self.provider.signature_verification_algorithms.all;
        match verify_server_cert_signed_by_trust_anchor(&parsed, roots, issuers, now, algorithms) {
            Err(error) if !lacks_only_issuer(&error) => return Err(error),
            Err(_) if !self.digests.contains(&digest_of(own)) => {
                return Err(CertificateError::UnknownIssuer.into());
            }
            _ => {}
        }
        verify_server_name(&parsed, name).map(|()| ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.check_signature(|it| {
            crypto::verify_tls12_signature(message, certificate, signature, it)
        })
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.check_signature(|it| {
            crypto::verify_tls13_signature(message, certificate, signature, it)
        })
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.provider.signature_verification_algorithms.supported_schemes()
    }
}

/// webpki finds these faults only in a certificate that is valid at this time.
fn lacks_only_issuer(error: &Error) -> bool {
    match error {
        Error::InvalidCertificate(CertificateError::UnknownIssuer) => true,
        Error::InvalidCertificate(CertificateError::Other(other)) => {
            matches!(other.0.downcast_ref(), Some(webpki::Error::CaUsedAsEndEntity))
        }
        _ => false,
    }
}

fn digest_of(certificate: &CertificateDer<'_>) -> Vec<u8> {
    digest(&SHA256, certificate).as_ref().to_vec()
}
