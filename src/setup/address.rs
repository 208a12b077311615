//! The host's address: notices that it has changed, and tells a host that has moved from a copy of one.
//!
//! A host follows the interface that had its address. It never takes the address of another one, which may be public
//! while the private one is only late.

use std::fs;
use std::net::{IpAddr, SocketAddr, UdpSocket};
use std::sync::Arc;
use std::time::Duration;

use meros_cli::{Failure, errln};
use meros_proto::ids::AgentId;
use meros_runtime::client::role::{self, Peer, RoleClient};
use nix::ifaddrs::getifaddrs;
use tokio::sync::watch;
use warp::http::Request;

use super::host::{self, Mark};
use super::role::{Role, default_route_address};

/// The file with the name of the interface that has the host's address. A second line has that address if the roles
/// find it by themselves, as converted ones may.
const INTERFACE: &str = "interface-v1";
const PROBE_TIMEOUT: Duration = Duration::from_secs(4);

/// A change of the address of a host that is a member.
#[derive(Debug, Clone, Copy)]
pub(super) struct Move {
    pub(super) from: IpAddr,
    pub(super) to: IpAddr,
}

pub(super) fn is_own(address: IpAddr) -> bool {
    UdpSocket::bind((address, 0)).is_ok()
}

/// The address under which the cluster knows this host.
pub(super) fn known() -> Option<IpAddr> {
    named().or_else(|| remembered(1)?.parse().ok())
}

fn named() -> Option<IpAddr> {
    host::roles().into_iter().find_map(|role| host::settings(role).ok()?.advertised_ip())
}

/// The private network that has this host's address, and so presumably all of its cluster.
pub(super) fn private_network() -> Option<&'static str> {
    let is_outward = |it: &IpAddr| it.is_ipv4() && !it.is_loopback();
    let routed = || Some(default_route_address()).filter(is_outward);
    let is_inner = |device: &str| {
        device == "lo" || ["meros", "mrs", "docker"].iter().any(|it| device.starts_with(it))
    };
    let first = || addresses().filter(|it| !is_inner(&it.0)).map(|it| it.1).find(is_outward);
    let IpAddr::V4(address) = known().or_else(routed).or_else(first)? else { return None };
    match address.octets() {
        [10, ..] => Some("10.0.0.0/8"),
        [100, 64..128, ..] => Some("100.64.0.0/10"),
        [172, 16..32, ..] => Some("172.16.0.0/12"),
        [192, 168, ..] => Some("192.168.0.0/16"),
        _ => None,
    }
}

/// Says what is wrong if the host has lost its address. One that it never had, as behind NAT, isn't lost.
pub(crate) fn loss() -> Option<String> {
    if Mark::Copy.is_set() {
        return Some(
            "this host is a copy of another one, and starts no role: `meros leave` empties it"
                .to_owned(),
        );
    }
    let (known, interface) = (known().filter(|it| !is_own(*it))?, interface()?);
    let command = if host::roles().contains(&Role::Master) { "init" } else { "join TOKEN" };
    Some(format!(
        "the cluster knows this host as {known}, which {interface} no longer has: run `sudo meros {command} --advertise IP`"
    ))
}

/// Decides whether a member moves: to `wanted`, or with its interface.
pub(super) async fn find_move(wanted: Option<IpAddr>) -> Result<Option<Move>, Failure> {
    let copy = |what: String| {
        Failure::new(what).hint(
            "`meros leave` empties it, so that it can join as a new host; if the original is gone for good, \
             --advertise lets it take its place",
        )
    };
    let Some(from) = known() else { return Ok(None) };
    if Mark::Copy.is_set() && wanted.is_none() {
        return Err(copy("this host is a copy of another one".to_owned()));
    }
    let followed = || first_address(&interface()?, from).filter(|_| !is_own(from));
    let change = wanted.or_else(followed).filter(|to| *to != from).map(|to| Move { from, to });
    if let Some(Move { to, .. }) = change.filter(|it| is_own(from) && !is_own(it.to)) {
        return Err(Failure::new(format!(
            "the cluster knows this host as {from}, and {to} isn't one of its addresses"
        )));
    }
    if !is_own(from) && (change.is_some() || Mark::Copy.is_set()) && answers_elsewhere(from).await {
        Mark::Copy.set()?;
        return Err(copy(format!("this host is a copy of {from}, which is running")));
    }
    // At the same address, an older disk is a snapshot that somebody has restored.
    let own = change.map_or(from, |it| it.to).to_string();
    if wanted.is_none()
        && let Some(other) = find_successor().await.filter(|it| *it != own)
    {
        Mark::Copy.set()?;
        return Err(copy(format!("this host is an outdated copy of {other}, which has run since")));
    }
    Mark::Copy.clear()?;
    if let Some(loss) = loss().filter(|_| change.is_none()) {
        errln!("warning: {loss}");
    }
    Ok(change)
}

/// Notes the interface whose first address is the host's. A further address may move between hosts, so it isn't followed.
pub(super) fn remember_interface() -> Result<(), Failure> {
    let found = || Some(default_route_address()).filter(|it| !it.is_loopback());
    let Some(known) = named().or_else(found).filter(|it| is_own(*it)) else { return Ok(()) };
    let name = addresses().find(|(_, address)| *address == known).map(|(name, _)| name);
    let Some(name) = name.filter(|name| first_address(name, known) == Some(known)) else {
        return host::remove_file(&host::file(INTERFACE));
    };
    let text = if named().is_some() { format!("{name}\n") } else { format!("{name}\n{known}\n") };
    match fs::read_to_string(host::file(INTERFACE)) {
        Ok(before) if before == text => Ok(()),
        _ => host::write(&host::file(INTERFACE), &text, 0o644),
    }
}

fn interface() -> Option<String> {
    remembered(0)
}

fn remembered(line: usize) -> Option<String> {
    Some(fs::read_to_string(host::file(INTERFACE)).ok()?.lines().nth(line)?.trim().to_owned())
}

/// The first address of the family of `like` that other hosts could use.
fn first_address(interface: &str, like: IpAddr) -> Option<IpAddr> {
    let is_usable = |address: &IpAddr| match address {
        IpAddr::V4(v4) => like.is_ipv4() && !v4.is_link_local() && !v4.is_loopback(),
        IpAddr::V6(v6) => like.is_ipv6() && !v6.is_unicast_link_local() && !v6.is_loopback(),
    };
    addresses().filter(|(name, _)| name == interface).map(|(_, address)| address).find(is_usable)
}

fn addresses() -> impl Iterator<Item = (String, IpAddr)> {
    getifaddrs().into_iter().flatten().filter_map(|entry| {
        let address = entry.address?;
        let v4 = address.as_sockaddr_in().map(|it| IpAddr::V4(it.ip()));
        Some((
            entry.interface_name,
            v4.or_else(|| Some(IpAddr::V6(address.as_sockaddr_in6()?.ip())))?,
        ))
    })
}

/// The address at which this host's agent has run from a newer disk.
async fn find_successor() -> Option<String> {
    let work_dir = host::settings(Role::Agent).ok()?.work_dir(Role::Agent);
    let (id, identity) = (host::inventory().ok()?.id?, host::identity(Role::Agent).ok()??);
    meros_agent::boots::find_successor(&work_dir, &id, identity).await
}

/// Whether an agent with this host's id proves itself at `address`.
async fn answers_elsewhere(address: IpAddr) -> bool {
    let probe = async {
        let identity = host::identity(Role::Agent).ok()??;
        let peer = Peer::Agent(AgentId::parse(&host::inventory().ok()?.id?).ok()?);
        let port = host::settings(Role::Agent).ok()?.local_address(Role::Agent).port();
        let client = RoleClient::new(watch::channel(Some(Arc::new(identity))).1);
        let request = Request::get("/health").body(role::whole("")).ok()?;
        client.send(&peer, &SocketAddr::new(address, port).to_string(), request).await.ok()
    };
    tokio::time::timeout(PROBE_TIMEOUT, probe).await.is_ok_and(|answer| answer.is_some())
}
