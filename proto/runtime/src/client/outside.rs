//! Requests to servers outside the cluster: registries, webhooks, identity providers and the like.

use reqwest::redirect::Policy;
use reqwest::{Client, ClientBuilder};
use rustls::ClientConfig;
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;

use crate::tls::public::Trust;

/// It follows no redirection unless told to, since a request's credentials would go along.
pub fn builder(tls: ClientConfig) -> ClientBuilder {
    Client::builder().tls_backend_preconfigured(tls).redirect(Policy::none())
}

/// A [`builder`] that trusts the host's authorities, and those in an object's field `authority`.
///
/// # Errors
/// The field has no certificate.
pub async fn trusting(authority: Option<&str>) -> Result<ClientBuilder, String> {
    let pem = authority.unwrap_or_default();
    let own = Vec::from_iter(CertificateDer::pem_slice_iter(pem.as_bytes()).flatten());
    if own.is_empty() && authority.is_some() {
        return Err("authority: it has no certificate in PEM".to_owned());
    }
    let trust = tokio::task::spawn_blocking(|| Trust::of_host(own)).await;
    Ok(builder(trust.map_err(|it| it.to_string())?.into_builder().with_no_client_auth()))
}
