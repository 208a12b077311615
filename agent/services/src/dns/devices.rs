//! The host's network devices, and which clients are behind them.

use std::net::IpAddr;
use std::time::{Duration, Instant};

use ipnet::Ipv4Net;
use meros_agent_network::devices::is_docker_network;

/// Clients of other hosts can't make us list the devices more often.
const LISTING_INTERVAL: Duration = Duration::from_millis(200);

/// Tells this host's clients from others, which can reach a gateway if they have a route to it.
pub(super) struct LocalClients {
    own: Ipv4Net,
    /// Docker's named networks, whose containers use the server on its default bridge.
    docker_networks: Option<(Instant, Vec<Ipv4Net>)>,
}

impl LocalClients {
    /// For the listener with this address and subnet.
    pub(super) fn new(own: Ipv4Net) -> Self {
        Self { own, docker_networks: None }
    }

    pub(super) fn contains(&mut self, client: IpAddr) -> bool {
        let IpAddr::V4(client) = client else { return false };
        if self.own.addr().is_loopback() || self.own.contains(&client) {
            return true;
        }
        self.docker_networks.take_if(|(listed, _)| listed.elapsed() > LISTING_INTERVAL);
        let list = || (Instant::now(), subnets(is_docker_network).collect());
        self.docker_networks.get_or_insert_with(list).1.iter().any(|it| it.contains(&client))
    }
}

/// The IPv4 addresses of some devices, with their subnets.
pub(super) fn subnets(is_wanted: impl Fn(&str) -> bool) -> impl Iterator<Item = Ipv4Net> {
    let all = nix::ifaddrs::getifaddrs().into_iter().flatten();
    all.filter(move |it| is_wanted(&it.interface_name)).filter_map(|it| {
        let [address, mask] = [it.address, it.netmask].map(|it| Some(it?.as_sockaddr_in()?.ip()));
        Ipv4Net::with_netmask(address?, mask?).ok()
    })
}
