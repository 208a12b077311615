//! Which addresses are the cluster network's on this host. Pure.
//!
//! What the host already routes is left out of the pools. Otherwise a pool that overlaps the LAN would
//! cut the host off from its masters.

use std::net::Ipv4Addr;

use ipnet::Ipv4Net;
use meros_networks::{net_of, overlap};
use meros_proto::networks::{Assignment, Prefix};

use crate::netlink::{MAIN_TABLE, Route};

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Layout {
    pub(super) pools: Vec<Ipv4Net>,
    /// This host's part of `pools`.
    pub(super) subnets: Vec<Ipv4Net>,
    pub(super) gateway: Ipv4Addr,
    pub(super) is_encrypted: bool,
}

/// What a host has apart from the cluster network.
pub(super) struct Host<'a> {
    pub(super) address: Ipv4Addr,
    pub(super) routes: &'a [Route],
    /// The gateway and members that exist. A route that has come later doesn't take their subnets away.
    pub(super) in_use: &'a [Ipv4Addr],
}

/// What keeps a host from using all of the pools.
#[derive(Debug, Default)]
pub(super) struct Overlaps {
    /// For operators.
    pub(super) problems: Vec<String>,
    /// Where it can have no subnet.
    pub(super) unusable: Vec<Ipv4Net>,
}

/// The host's own address in the network, which is also its members' gateway and DNS server.
pub fn gateway(assignment: &Assignment) -> Option<Ipv4Addr> {
    gateway_of(&assignment.subnets)
}

pub(super) fn gateway_of(subnets: &[Prefix]) -> Option<Ipv4Addr> {
    Some(net_of(subnets.first()?)?.network().to_bits().checked_add(1)?.into())
}

impl Layout {
    /// There is no layout if the host can't have its gateway.
    pub(super) fn of(assignment: &Assignment, host: &Host<'_>) -> (Option<Self>, Overlaps) {
        let (mut pools, mut problems) = (Vec::new(), Vec::new());
        for pool in assignment.pools.iter().filter_map(net_of) {
            let mut rest = without(vec![pool], host.address.into());
            if pool.contains(&host.address) {
                problems.push(format!(
                    "The pool {pool} contains this host's address {}. Use another pool.",
                    host.address
                ));
            }
            let routes = host.routes.iter().filter(|it| it.table == MAIN_TABLE && !it.is_default());
            for route @ Route { to, .. } in routes.filter(|it| overlap(it.to, pool)) {
                if takes_from(route, pool) {
                    rest = without(rest, *to);
                    problems.push(format!(
                        "The pool {pool} overlaps this host's route to {to}, so containers with \
                         those addresses can't be reached from here. Use another pool."
                    ));
                } else {
                    problems.push(format!(
                        "The pool {pool} hides a part of this host's route to {to}."
                    ));
                }
            }
            pools.extend(rest);
        }
        let mut subnets = Vec::from_iter(assignment.subnets.iter().filter_map(net_of));
        let is_in_use = |subnet: &&Ipv4Net| {
            !subnet.contains(&host.address) && host.in_use.iter().any(|it| subnet.contains(it))
        };
        pools.extend(subnets.iter().filter(is_in_use));
        let pools = Ipv4Net::aggregate(&pools);
        subnets.retain(|subnet| pools.iter().any(|pool| pool.contains(subnet)));
        let all = Vec::from_iter(assignment.pools.iter().filter_map(net_of));
        let unusable = Ipv4Net::aggregate(&pools.iter().copied().fold(all, without));
        let gateway = gateway(assignment).filter(|it| subnets.iter().any(|own| own.contains(it)));
        let is_encrypted = !assignment.unencrypted;
        let layout = gateway.map(|gateway| Self { pools, subnets, gateway, is_encrypted });
        (layout, Overlaps { problems, unusable })
    }

    pub(super) fn is_own(&self, address: Ipv4Addr) -> bool {
        address != self.gateway && self.subnets.iter().any(|it| it.contains(&address))
    }

    /// Whether another host may have these addresses.
    pub(super) fn is_remote(&self, addresses: Ipv4Net) -> bool {
        self.pools.iter().any(|it| it.contains(&addresses))
            && !self.subnets.iter().any(|it| overlap(*it, addresses))
    }
}

/// Whether addresses of the pool stay with the route. A wide route through a router, such as 10.0.0.0/8, rarely has
/// hosts everywhere.
pub(super) fn takes_from(route: &Route, pool: Ipv4Net) -> bool {
    pool.contains(&route.to) || (route.via.is_none() && route.to.contains(&pool))
}

fn without(mut open: Vec<Ipv4Net>, hole: Ipv4Net) -> Vec<Ipv4Net> {
    let mut rest = Vec::new();
    while let Some(net) = open.pop() {
        if !overlap(net, hole) {
            rest.push(net);
        } else if !hole.contains(&net) {
            open.extend(net.subnets(net.prefix_len() + 1).into_iter().flatten());
        }
    }
    rest
}

#[cfg(test)]
mod tests {
    use meros_networks::prefix_of;

    use super::*;

    #[test]
    fn what_the_host_routes_is_left_out_of_the_pools() {
        let net = |text: &str| text.parse::<Ipv4Net>().unwrap();
        let assignment = Assignment {
            pools: vec![prefix_of(net("10.8.0.0/22"))],
            subnets: vec![prefix_of(net("10.8.0.0/24"))],
            ..Assignment::default()
        };
        let (router, gateway) = (Some([192, 0, 2, 9].into()), [[10, 8, 0, 1].into()]);
        for (to, via, in_use, pools, problems) in [
            ("0.0.0.0/0", router, &[][..], Some("[10.8.0.0/22]"), 0),
            ("10.9.0.0/24", None, &[], Some("[10.8.0.0/22]"), 0),
            ("10.8.2.0/24", router, &[], Some("[10.8.0.0/23, 10.8.3.0/24]"), 1),
            ("10.0.0.0/8", router, &[], Some("[10.8.0.0/22]"), 1),
            ("10.0.0.0/8", None, &[], None, 1),
            ("10.0.0.0/8", None, &gateway, Some("[10.8.0.0/24]"), 1),
        ] {
            let routes = [Route { via, ..Route::new(MAIN_TABLE, net(to), 2) }];
            let host = Host { address: [192, 0, 2, 1].into(), routes: &routes, in_use };
            let (layout, overlaps) = Layout::of(&assignment, &host);
            let size = |nets: &[Ipv4Net]| nets.iter().map(|it| 1 << (32 - it.prefix_len())).sum();
            let usable: u32 = layout.as_ref().map_or(0, |it| size(&it.pools));
            assert_eq!(size(&overlaps.unusable), 1_024 - usable, "{to} via {via:?}");
            let claimed = layout.map(|it| format!("{:?}", it.pools));
            assert_eq!(
                (claimed.as_deref(), overlaps.problems.len()),
                (pools, problems),
                "{to} via {via:?}"
            );
        }
    }
}
