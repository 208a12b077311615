//! The registries that need no trusted certificate, and may use plain HTTP.

use std::net::IpAddr;

use ipnet::IpNet;
use reqwest::Url;

/// Hosts and networks. By default, as in Docker, only loopback.
#[derive(Debug, Clone, Default)]
pub struct InsecureRegistries {
    /// `host[:port]`
    hosts: Vec<String>,
    networks: Vec<IpNet>,
    /// For tests, whose servers are all on loopback.
    pub(crate) excludes_loopback: bool,
}

impl InsecureRegistries {
    /// Each entry is `HOST[:PORT]` or a network such as `10.0.0.0/8`. Like Docker, it ignores a scheme.
    pub fn new(entries: &[String]) -> Self {
        let mut all = Self::default();
        for entry in entries.iter().map(|it| it.trim()) {
            let host = entry.split_once("://").map_or(entry, |(_, host)| host);
            match entry.parse() {
                Ok(network) => all.networks.push(network),
                Err(_) => all.hosts.push(host.trim_end_matches('/').to_ascii_lowercase()),
            }
        }
        all
    }

    /// Whether an entry is the host and port of `url`.
    pub(super) fn name(&self, url: &Url) -> bool {
        let port = url.port_or_known_default().unwrap_or(0);
        let with_port = format!("{}:{port}", url.host_str().unwrap_or_default());
        self.hosts.iter().any(|it| it == url.authority() || *it == with_port)
    }

    /// A name is in a network if one of its addresses is.
    pub(super) async fn contain(&self, url: &Url) -> bool {
        let (host, port) = (host_of(url), url.port_or_known_default().unwrap_or(0));
        if self.name(url) || (is_loopback(url) && !self.excludes_loopback) {
            return true;
        }
        let is_listed = |address: IpAddr| self.networks.iter().any(|it| it.contains(&address));
        !self.networks.is_empty()
            && tokio::net::lookup_host((host, port))
                .await
                .is_ok_and(|mut found| found.any(|it| is_listed(it.ip())))
    }
}

pub(super) fn is_loopback(url: &Url) -> bool {
    let host = host_of(url);
    host == "localhost" || host.parse().is_ok_and(|it: IpAddr| it.is_loopback())
}

fn host_of(url: &Url) -> &str {
    url.host_str().unwrap_or_default().trim_matches(['[', ']'])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_registry_is_insecure_by_its_name_or_its_network() {
        let of = |entries: &str| {
            InsecureRegistries::new(&Vec::from_iter(entries.split(',').map(str::to_owned)))
        };
        for (entries, url, is_insecure) in [
            ("", "https://127.0.0.2:5000", true),
            ("", "https://[::1]", true),
            ("a.test:5000", "https://a.test:5000", true),
            ("a.test", "https://a.test:5000", false),
            ("b.test, http://A.test/", "https://a.test", true),
            ("a.test:443", "https://a.test", true),
            ("192.0.2.0/25", "https://192.0.2.7:5000", true),
            ("192.0.2.0/25", "https://192.0.2.200", false),
        ] {
            let url = url.parse().expect("a URL");
            assert_eq!(of(entries).contain(&url).await, is_insecure, "{entries} {url}");
        }
    }
}
