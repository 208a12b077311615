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
    let own = authority.map(certificates).transpose().map_err(|why| format!("authority: {why}"))?;
    let building = tokio::task::spawn_blocking(|| also_trusting(own.unwrap_or_default()));
    building.await.map_err(|it| it.to_string())
}

/// A [`builder`] that trusts the host's authorities, and `own`. Blocks.
pub fn also_trusting(own: Vec<CertificateDer<'static>>) -> ClientBuilder {
    builder(Trust::of_host(own).into_builder().with_no_client_auth())
}

/// The certificates in a text.
///
/// # Errors
/// There is none.
pub fn certificates(pem: &str) -> Result<Vec<CertificateDer<'static>>, String> {
    let all = Vec::from_iter(CertificateDer::pem_slice_iter(pem.as_bytes()).flatten());
    if all.is_empty() { Err("it has no certificate in PEM".to_owned()) } else { Ok(all) }
}
