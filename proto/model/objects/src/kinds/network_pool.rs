//! Pools: the addresses of the cluster's networks, which agents get in subnets.

use std::net::Ipv4Addr;
use std::ops::RangeInclusive;

use meros_networks::{Ipv4Net, overlap};
use serde::{Deserialize, Serialize};

use crate::{Kind, Spec, Table, check_name};

/// The prefix lengths that subnets may have.
const SUBNET_LENGTHS: RangeInclusive<u8> = 20..=30;
/// Addresses that hosts don't route: "this network", loopback, link-local, multicast and reserved.
const UNUSABLE: [Ipv4Net; 4] = [
    Ipv4Net::new_assert(Ipv4Addr::UNSPECIFIED, 8),
    Ipv4Net::new_assert(Ipv4Addr::new(127, 0, 0, 0), 8),
    Ipv4Net::new_assert(Ipv4Addr::new(169, 254, 0, 0), 16),
    Ipv4Net::new_assert(Ipv4Addr::new(224, 0, 0, 0), 3),
];

/// The spec of a pool.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "camelCase")]
pub struct NetworkPool {
    /// Its addresses, as in `10.200.0.0/16`.
    pub cidr: String,
    /// The prefix length of its subnets.
    pub subnet_length: u8,
    /// Traffic between hosts is encrypted unless all pools turn this off.
    pub encrypted: bool,
}

impl Default for NetworkPool {
    fn default() -> Self {
        Self { cidr: String::new(), subnet_length: 26, encrypted: true }
    }
}

impl Spec for NetworkPool {
    const KIND: Kind = Kind {
        name: "network-pool",
        plural: "network-pools",
        is_namespaced: false,
        check_name,
        normalize: Self::normalize,
        columns: &[
            ("CIDR", "/spec/cidr"),
            ("SUBNET LENGTH", "/spec/subnetLength"),
            ("ASSIGNED", "/status/assigned"),
            ("ENCRYPTED", "/spec/encrypted"),
        ],
    };

    fn validate(&self) -> Result<(), String> {
        let net = parse_cidr(&self.cidr).map_err(|why| format!("cidr: {why}"))?;
        if let Some(unusable) = UNUSABLE.iter().find(|it| overlap(**it, net)) {
            return Err(format!("cidr: containers can't have addresses in {unusable}"));
        }
        if !SUBNET_LENGTHS.contains(&self.subnet_length) {
            let (least, most) = SUBNET_LENGTHS.into_inner();
            return Err(format!("subnetLength: it must be from {least} to {most}"));
        }
        match net.prefix_len() <= self.subnet_length {
            true => Ok(()),
            false => Err(format!("cidr: {net} is smaller than a subnet (/{})", self.subnet_length)),
        }
    }
}

impl NetworkPool {
    /// A pool with the defaults.
    ///
    /// # Errors
    /// What is wrong with `cidr`.
    pub fn of(cidr: &str) -> Result<Self, String> {
        let pool = Self { cidr: cidr.to_owned(), ..Self::default() };
        pool.validate().map(|()| pool)
    }

    /// Its addresses. `None` if the spec is invalid.
    pub fn net(&self) -> Option<Ipv4Net> {
        parse_cidr(&self.cidr).ok()
    }
}

impl Table {
    /// The addresses of all pools.
    pub fn pools(&self) -> impl Iterator<Item = Ipv4Net> {
        let all = self.list(NetworkPool::KIND.name, None);
        all.filter_map(|it| it.spec::<NetworkPool>()?.net())
    }

    /// Whether traffic between hosts is encrypted. A pool that this release can't read keeps it so.
    pub fn encrypts_networks(&self) -> bool {
        let mut all = self.list(NetworkPool::KIND.name, None).peekable();
        all.peek().is_none() || all.any(|it| it.spec::<NetworkPool>().is_none_or(|it| it.encrypted))
    }
}

/// Parses a range of IPv4 addresses.
///
/// # Errors
/// What is wrong with the text.
pub fn parse_cidr(text: &str) -> Result<Ipv4Net, String> {
    match text.parse::<Ipv4Net>() {
        Ok(net) if net == net.trunc() => Ok(net),
        Ok(net) => Err(format!("the range of {net} begins at {}", net.trunc())),
        Err(_) => Err(format!("'{text:.60}' is no range of IPv4 addresses such as 10.200.0.0/16")),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_pool_has_whole_subnets_of_routable_addresses() {
        let spec = NetworkPool::normalize(json!({"cidr": "10.0.0.0/26"}));
        assert_eq!(spec, Ok(json!({"cidr": "10.0.0.0/26", "subnetLength": 26, "encrypted": true})));
        for (spec, reason) in [
            (json!({}), "is no range"),
            (json!({"cidr": "fd00::/64"}), "is no range"),
            (json!({"cidr": "10.0.0.1/16"}), "begins at 10.0.0.0/16"),
            (json!({"cidr": "10.0.0.0/27"}), "smaller than a subnet"),
            (json!({"cidr": "64.0.0.0/2"}), "in 127.0.0.0/8"),
            (json!({"cidr": "239.1.0.0/16"}), "in 224.0.0.0/3"),
            (json!({"cidr": "10.0.0.0/16", "subnetLength": 31}), "from 20 to 30"),
        ] {
            assert!(NetworkPool::normalize(spec).is_err_and(|it| it.contains(reason)), "{reason}");
        }
    }
}
