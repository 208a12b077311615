//! What the operator can set.

use std::net::{IpAddr, Ipv6Addr};
use std::path::PathBuf;
use std::time::Duration;

use ipnet::IpNet;

/// The settings of a [`Proxy`](crate::Proxy).
#[derive(Debug, Clone)]
#[expect(missing_docs, reason = "the flags of meros-gateway describe the fields")]
pub struct Settings {
    pub threads: usize,
    pub trusted_proxies: Vec<IpNet>,
    pub proxy_protocol: bool,
    pub access_log: Option<PathBuf>,
    pub access_log_bytes_max: u64,
    pub connections_max: u32,
    pub client_connections_max: u32,
    pub body_bytes_max: u64,
    pub requests_per_second_max: u32,
    pub waiting_max: u32,
    pub start_timeout: Duration,
    pub answer_timeout: Duration,
    pub client_timeout: Duration,
}

/// Parses an address or a CIDR.
pub fn parse_network(text: &str) -> Option<IpNet> {
    text.parse().ok().or_else(|| Some(text.parse::<IpAddr>().ok()?.to_canonical().into()))
}

pub(crate) fn contains(networks: &[IpNet], ip: IpAddr) -> bool {
    networks.iter().any(|network| network.contains(&ip))
}

/// What limits count as one client: with IPv6, a host has a whole /64.
pub(crate) fn limited_as(ip: IpAddr) -> IpAddr {
    match ip {
        IpAddr::V4(_) => ip,
        IpAddr::V6(ip) => Ipv6Addr::from_bits(ip.to_bits() >> 64 << 64).into(),
    }
}
