//! What a host has before it takes part in the cluster network. Changes nothing.

use std::io;
use std::net::Ipv4Addr;

use ipnet::Ipv4Net;
use meros_networks::overlap;

use super::layout::takes_from;
use super::routing::{self, HOSTS_TABLE, MEMBERS_TABLE};
use crate::netlink::{Netlink, Route};

/// The routes and addresses of this host.
#[derive(Debug)]
pub struct Survey {
    /// Without default routes and ours.
    routes: Vec<Route>,
    /// Of the host and of its name servers.
    addresses: Vec<Ipv4Addr>,
    /// Whether an agent has set the network up, which may have ended since.
    pub is_installed: bool,
}

impl Survey {
    pub fn take() -> io::Result<Self> {
        let netlink = Netlink::open()?;
        let (mut routes, gateways) = (netlink.routes()?, routing::gateways(&netlink)?);
        routes.retain(|it| !it.is_default() && ![MEMBERS_TABLE, HOSTS_TABLE].contains(&it.table));
        let own =
            nix::ifaddrs::getifaddrs()?.filter_map(|it| Some(it.address?.as_sockaddr_in()?.ip()));
        let resolver = std::fs::read_to_string("/etc/resolv.conf").unwrap_or_default();
        let servers =
            resolver.lines().filter_map(|it| it.strip_prefix("nameserver")?.trim().parse().ok());
        let addresses = own.chain(servers).filter(|it| !gateways.contains(it)).collect();
        Ok(Self { routes, addresses, is_installed: !gateways.is_empty() })
    }

    /// A range that the host doesn't use. Docker's and our bridges take theirs from 172.16.0.0/12 later on.
    pub fn free_pool(&self) -> Option<Ipv4Net> {
        let usual = (200..=255).map(|second| [10, second]);
        let others = [[198, 18], [198, 19], [100, 80], [172, 16]];
        let mut all =
            usual.chain(others).map(|[a, b]| Ipv4Net::new_assert([a, b, 0, 0].into(), 16));
        all.find(|pool| {
            self.conflict(*pool).is_none() && !self.routes.iter().any(|it| overlap(it.to, *pool))
        })
    }

    /// What keeps the host from using all of `pool`. A wider route through a router doesn't.
    pub fn conflict(&self, pool: Ipv4Net) -> Option<String> {
        let route = self.routes.iter().find(|it| takes_from(it, pool));
        route.map(|it| format!("{pool} overlaps this host's route to {}", it.to)).or_else(|| {
            let address = self.addresses.iter().find(|it| pool.contains(*it))?;
            Some(format!("{pool} contains {address}, which is this host or its name server"))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::netlink::MAIN_TABLE;

    #[test]
    fn the_default_pool_avoids_routes_and_addresses() {
        let (router, usual) = (Some([192, 0, 2, 9].into()), "10.200.0.0/16".parse().unwrap());
        for (to, via, address, free, conflicts) in [
            ("10.0.0.0/24", None, "10.0.0.1", "10.200.0.0/16", false),
            ("10.200.7.0/24", router, "10.201.0.1", "10.202.0.0/16", true),
            ("192.0.2.0/24", None, "10.200.0.2", "10.201.0.0/16", true),
            ("10.0.0.0/8", router, "192.0.2.1", "198.18.0.0/16", false),
            ("10.0.0.0/8", None, "10.0.0.1", "198.18.0.0/16", true),
        ] {
            let routes = vec![Route { via, ..Route::new(MAIN_TABLE, to.parse().unwrap(), 2) }];
            let addresses = vec![address.parse().unwrap()];
            let survey = Survey { routes, addresses, is_installed: false };
            assert_eq!(survey.free_pool(), free.parse().ok(), "{to}");
            assert_eq!(survey.conflict(usual).is_some(), conflicts, "{to}");
        }
    }
}
