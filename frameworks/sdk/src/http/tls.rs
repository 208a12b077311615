//! TLS for `https://`. Trusts the system's CA certificates, or those that `SSL_CERT_FILE` and
//! `SSL_CERT_DIR` name, and those given to [`trust_authorities`].

use std::sync::{Arc, LazyLock, PoisonError, RwLock};

use hyper_rustls::{FixedServerNameResolver, HttpsConnector, HttpsConnectorBuilder};
use hyper_util::client::legacy::connect::HttpConnector;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{verify_server_cert_signed_by_trust_anchor, verify_server_name};
use rustls::crypto::{self, CryptoProvider};
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{ClientConfig, DigitallySignedStruct, Error, RootCertStore, SignatureScheme};

/// Loaded once, because there are hundreds. With the errors of loading them.
static SYSTEM: LazyLock<(RootCertStore, String)> = LazyLock::new(|| {
    let (found, mut roots) = (rustls_native_certs::load_native_certs(), RootCertStore::empty());
    roots.add_parsable_certificates(found.certs);
    (roots, found.errors.iter().map(|error| format!(": {error}")).collect())
});

static ADDED: RwLock<RootCertStore> = RwLock::new(RootCertStore { roots: Vec::new() });

/// The protocol inside of TLS.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum InnerProtocol {
    Http1,
    Http2,
}

/// Makes all clients of this process trust the CA certificates in `pem`, beside those of the system. Replaces
/// those of an earlier call, for new connections.
///
/// # Errors
/// There is no valid certificate in it. Nothing has changed then.
pub fn trust_authorities(pem: &[u8]) -> Result<(), String> {
    let mut roots = RootCertStore::empty();
    match roots.add_parsable_certificates(CertificateDer::pem_slice_iter(pem).flatten()) {
        (0, _) => return Err("it has no valid certificate in PEM".to_owned()),
        _ => *ADDED.write().unwrap_or_else(PoisonError::into_inner) = roots,
    }
    Ok(())
}

/// Adds TLS to the connections of `connector`. Servers must have `name` if it is given, else that of the URL.
///
/// # Errors
/// There are no CA certificates, or the name is invalid.
pub(crate) fn with_tls(
    mut connector: HttpConnector,
    inside: InnerProtocol,
    name: Option<&str>,
) -> Result<HttpsConnector<HttpConnector>, String> {
    if ADDED.read().unwrap_or_else(PoisonError::into_inner).is_empty() && SYSTEM.0.is_empty() {
        return Err(format!("no CA certificates were found{}", SYSTEM.1));
    }
    let provider = Arc::new(meros_proto::tls::provider());
    let config = ClientConfig::builder_with_provider(Arc::clone(&provider))
        .with_safe_default_protocol_versions()
        .map_err(|error| error.to_string())?
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(CurrentRoots(provider)))
        .with_no_client_auth();
    connector.enforce_http(false);
    let mut builder = HttpsConnectorBuilder::new().with_tls_config(config).https_only();
    if let Some(name) = name {
        let name = ServerName::try_from(name.to_owned()).map_err(|error| error.to_string())?;
        builder = builder.with_server_name_resolver(FixedServerNameResolver::new(name));
    }
    Ok(match inside {
        InnerProtocol::Http1 => builder.enable_http1().wrap_connector(connector),
        InnerProtocol::Http2 => builder.enable_http2().wrap_connector(connector),
    })
}

/// The usual verification, with the authorities at the time of the handshake.
#[derive(Debug)]
struct CurrentRoots(Arc<CryptoProvider>);

impl ServerCertVerifier for CurrentRoots {
    fn verify_server_cert(
        &self,
        own: &CertificateDer<'_>,
        issuers: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        _ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let own = ParsedCertificate::try_from(own)?;
        let algorithms = self.0.signature_verification_algorithms.all;
        let check = |roots: &RootCertStore| {
            verify_server_cert_signed_by_trust_anchor(&own, roots, issuers, now, algorithms)
        };
        let of_added = check(&ADDED.read().unwrap_or_else(PoisonError::into_inner));
        of_added.or_else(|_| check(&SYSTEM.0))?;
        verify_server_name(&own, name).map(|()| ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let algorithms = &self.0.signature_verification_algorithms;
        crypto::verify_tls12_signature(message, certificate, signature, algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let algorithms = &self.0.signature_verification_algorithms;
        crypto::verify_tls13_signature(message, certificate, signature, algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.0.signature_verification_algorithms.supported_schemes()
    }
}
