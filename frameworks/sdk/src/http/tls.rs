//! TLS for `https://`. Trusts the system's CA certificates, or those that `SSL_CERT_FILE` and
//! `SSL_CERT_DIR` name.

use std::sync::{Arc, LazyLock};

use hyper_rustls::{HttpsConnector, HttpsConnectorBuilder};
use hyper_util::client::legacy::connect::HttpConnector;
use rustls::ClientConfig;
use rustls::crypto::ring;

/// Loaded once, because there are hundreds.
static CLIENT_CONFIG: LazyLock<Result<ClientConfig, String>> = LazyLock::new(|| {
    let versions = ClientConfig::builder_with_provider(Arc::new(ring::default_provider()))
        .with_safe_default_protocol_versions()
        .map_err(|error| error.to_string())?;
    let (found, mut roots) =
        (rustls_native_certs::load_native_certs(), rustls::RootCertStore::empty());
    roots.add_parsable_certificates(found.certs);
    if roots.is_empty() {
        let causes: String = found.errors.iter().map(|error| format!(": {error}")).collect();
        return Err(format!("no CA certificates were found{causes}"));
    }
    Ok(versions.with_root_certificates(roots).with_no_client_auth())
});

/// The protocol inside of TLS.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum InnerProtocol {
    Http1,
    Http2,
}

/// Adds TLS to the connections of `connector`.
///
/// # Errors
/// There are no CA certificates.
pub(crate) fn with_tls(
    mut connector: HttpConnector,
    inside: InnerProtocol,
) -> Result<HttpsConnector<HttpConnector>, String> {
    connector.enforce_http(false);
    let builder = HttpsConnectorBuilder::new().with_tls_config(CLIENT_CONFIG.clone()?).https_only();
    Ok(match inside {
        InnerProtocol::Http1 => builder.enable_http1().wrap_connector(connector),
        InnerProtocol::Http2 => builder.enable_http2().wrap_connector(connector),
    })
}
