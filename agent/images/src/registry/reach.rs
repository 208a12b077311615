//! Keeps the pulls of confined tasks from what only the host reaches: its loopback and link-local addresses.

use std::net::SocketAddr;

use meros_namespaces::is_host_local;
use reqwest::Url;
use reqwest::dns::{Name, Resolve, Resolving};

use super::endpoint::Endpoint;
use crate::settings::{Settings, Source};

/// Whether the operator has named a host. It may then be anywhere, and redirect anywhere.
pub(super) fn is_configured(settings: &Settings, endpoint: &Endpoint) -> bool {
    endpoint.mirrored.is_some()
        || matches!(&settings.default_source, Some(Source::Registry(url)) if *url == endpoint.url)
        || settings.insecure_registries.name(&endpoint.url)
        || settings.certificates.join(endpoint.host()).is_dir()
}

/// Checks a URL before it is used. A name that doesn't resolve here may do so at a proxy.
pub(super) async fn check_url(url: &Url) -> Result<(), String> {
    let host = url.host_str().unwrap_or_default().trim_matches(['[', ']']);
    tokio::net::lookup_host((host, 0)).await.into_iter().flatten().try_for_each(check)
}

fn check(address: SocketAddr) -> Result<(), String> {
    match is_host_local(address.ip()) {
        true => Err(format!(
            "a task of a namespace can't pull from {}, unless the agent's --insecure-registries names the registry",
            address.ip()
        )),
        false => Ok(()),
    }
}

/// Checks again when connecting, because a name's address can change.
pub(super) struct Checked;

impl Resolve for Checked {
    fn resolve(&self, name: Name) -> Resolving {
        Box::pin(async move {
            let all = Vec::from_iter(tokio::net::lookup_host((name.as_str(), 0)).await?);
            all.iter().copied().try_for_each(check)?;
            Ok(Box::new(all.into_iter()) as Box<dyn Iterator<Item = SocketAddr> + Send>)
        })
    }
}
