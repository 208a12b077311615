//! Where the URIs of a confined task may lead. The agent fetches with the host's network, so it keeps them from its
//! loopback, link-local addresses and containers, and from the cluster's hosts and virtual addresses, where the tasks
//! of other namespaces are.

use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr};
use std::sync::{Arc, Mutex, OnceLock};

use ipnet::Ipv4Net;
use meros_agent_services::Resolver;
use meros_namespaces::is_host_local;
use nix::ifaddrs::getifaddrs;
use reqwest::dns::{Name, Resolve, Resolving};
use reqwest::{ClientBuilder, Url, redirect};

/// The beginnings of the names of the built-in runtime's bridges, and of Docker's.
const BRIDGES: [&str; 3] = ["meros", "docker", "br-"];

/// Clones are the same one.
#[derive(Debug, Clone)]
pub(super) struct Reach(Arc<Known>);

#[derive(Debug, Default)]
struct Known {
    /// The operator's exceptions, as `host:port`.
    shared: Vec<String>,
    /// Who knows the cluster's hosts, and the range of virtual addresses.
    cluster: OnceLock<(Resolver, Ipv4Net)>,
    /// As of the last fetch.
    hosts: Mutex<BTreeSet<IpAddr>>,
}

impl Reach {
    pub(super) fn new(shared: Vec<String>) -> Self {
        Self(Arc::new(Known { shared, ..Known::default() }))
    }

    pub(super) fn join(&self, resolver: Resolver, virtual_addresses: Ipv4Net) {
        self.0.cluster.get_or_init(|| (resolver, virtual_addresses));
    }

    pub(super) fn is_shared(&self, url: &Url) -> bool {
        let port = url.port_or_known_default().unwrap_or_default();
        self.0.shared.contains(&format!("{}:{port}", url.host_str().unwrap_or_default()))
    }

    /// Learns the cluster's hosts, and checks the first URL of a fetch.
    pub(super) async fn prepare(&self, url: &Url) -> Result<(), String> {
        let unknown =
            "a task of a namespace can't fetch while the agent doesn't know the cluster's hosts";
        let (resolver, _) = self.0.cluster.get().ok_or(unknown)?;
        let hosts = resolver.cluster_hosts().await.ok_or(unknown)?;
        *self.0.hosts.lock().map_err(|_| unknown)? = hosts;
        self.check_url(url)
    }

    /// Makes a client check each address that it connects to, or else stay on shared servers. A proxy would connect in
    /// its place, so there is none.
    pub(super) fn confine(
        &self,
        builder: ClientBuilder,
        is_shared: bool,
        redirections_max: usize,
    ) -> ClientBuilder {
        let reach = self.clone();
        let follow = move |attempt: redirect::Attempt<'_>| {
            let checked = match is_shared {
                false => reach.check_url(attempt.url()),
                true if reach.is_shared(attempt.url()) => Ok(()),
                true => {
                    Err("a task of a namespace can't fetch from where a shared server redirects it"
                        .to_owned())
                }
            };
            match checked {
                Err(why) => attempt.error(why),
                Ok(()) if attempt.previous().len() > redirections_max => {
                    attempt.error("too many redirects")
                }
                Ok(()) => attempt.follow(),
            }
        };
        let builder = builder.no_proxy().redirect(redirect::Policy::custom(follow));
        if is_shared { builder } else { builder.dns_resolver(self.clone()) }
    }

    /// Checks a URL that has an address. Names are checked when they are resolved.
    fn check_url(&self, url: &Url) -> Result<(), String> {
        let host = url.host_str().unwrap_or_default().trim_matches(['[', ']']);
        host.parse().map_or(Ok(()), |it| self.check(it))
    }

    fn check(&self, address: IpAddr) -> Result<(), String> {
        let address = address.to_canonical();
        let is_virtual = matches!((address, self.0.cluster.get()), (IpAddr::V4(it), Some((_, all))) if all.contains(&it));
        let is_foreign = self.0.hosts.lock().is_ok_and(|it| !it.contains(&address));
        match is_host_local(address) || is_virtual || !is_foreign || is_on_host(address)? {
            true => Err(format!(
                "a task of a namespace can't fetch from {address}, unless the agent's --shared-servers names the server"
            )),
            false => Ok(()),
        }
    }
}

impl Resolve for Reach {
    fn resolve(&self, name: Name) -> Resolving {
        let reach = self.clone();
        Box::pin(async move {
            let all = Vec::from_iter(tokio::net::lookup_host((name.as_str(), 0)).await?);
            all.iter().try_for_each(|it| reach.check(it.ip()))?;
            Ok(Box::new(all.into_iter()) as Box<dyn Iterator<Item = SocketAddr> + Send>)
        })
    }
}

/// Whether it is this host's, or on one of its bridges.
fn is_on_host(address: IpAddr) -> Result<bool, String> {
    let all = getifaddrs().map_err(|error| format!("list the host's networks: {error}"))?;
    Ok(all.into_iter().any(|device| {
        let Some((own, mask)) = device.address.zip(device.netmask) else { return false };
        let is_bridge = BRIDGES.iter().any(|name| device.interface_name.starts_with(name));
        match address {
            IpAddr::V4(it) => {
                (own.as_sockaddr_in().zip(mask.as_sockaddr_in())).is_some_and(|(own, mask)| {
                    it == own.ip() || is_bridge && it & mask.ip() == own.ip() & mask.ip()
                })
            }
            IpAddr::V6(it) => {
                (own.as_sockaddr_in6().zip(mask.as_sockaddr_in6())).is_some_and(|(own, mask)| {
                    it == own.ip() || is_bridge && it & mask.ip() == own.ip() & mask.ip()
                })
            }
        }
    }))
}
