//! Names and addresses of hosts.

use std::net::{IpAddr, Ipv4Addr, SocketAddr, ToSocketAddrs, UdpSocket};

/// The port of a master whose address names none.
pub const MASTER_PORT: u16 = 5050;
/// The same for the batch framework.
pub const BATCH_PORT: u16 = 4400;

/// The host's own name.
pub fn own() -> String {
    rustix::system::uname().nodename().to_string_lossy().into_owned()
}

/// The name for a role that listens on `ip`: the address itself, which needs no name resolution, or
/// the host's own name if it is unspecified.
pub fn of_listener(ip: IpAddr) -> String {
    if ip.is_unspecified() { own() } else { ip.to_string() }
}

/// Whether `name` can be part of a URL. Doesn't resolve it.
pub fn is_usable(name: &str) -> bool {
    !name.is_empty() && !name.contains(|c: char| c.is_whitespace() || c.is_control() || c == '/')
}

/// Appends `port` to a bare host name or address. Leaves URLs and `HOST:PORT` as they are.
pub fn with_port(address: &str, port: u16) -> String {
    let address = address.trim();
    match address.is_empty() || (address.contains(':') && !address.ends_with(']')) {
        true => address.to_owned(),
        false => format!("{address}:{port}"),
    }
}

/// The address under which others reach this host: `listening` where that names one, else the
/// source address of the route to a master. Resolves names, so it may block.
pub fn reachable_address(listening: IpAddr, masters: &[String]) -> IpAddr {
    if !listening.is_unspecified() {
        return listening;
    }
    let mut found = masters.iter().filter_map(|master| {
        let master = master.to_socket_addrs().ok()?.next()?;
        let any: SocketAddr =
            if master.is_ipv4() { ([0, 0, 0, 0], 0).into() } else { ([0u16; 8], 0).into() };
        // Connecting a datagram socket sends nothing: it only asks the routing table.
        let socket = UdpSocket::bind(any).ok()?;
        socket.connect(master).ok()?;
        Some(socket.local_addr().ok()?.ip())
    });
    found.next().unwrap_or(IpAddr::V4(Ipv4Addr::LOCALHOST))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::net::{Ipv4Addr, Ipv6Addr};

    #[test]
    fn a_specific_address_is_the_name_and_an_unspecified_one_never() {
        assert_eq!(of_listener(Ipv4Addr::LOCALHOST.into()), "127.0.0.1");
        for any in [Ipv4Addr::UNSPECIFIED.into(), Ipv6Addr::UNSPECIFIED.into()] {
            assert_eq!(of_listener(any), own());
        }
    }

    #[test]
    fn names_that_are_invalid_in_a_url_are_unusable() {
        for (name, usable) in
            [("host-1.example", true), ("::1", true), ("", false), ("a b", false), ("a/b", false)]
        {
            assert_eq!(is_usable(name), usable, "{name}");
        }
    }

    #[test]
    fn the_address_that_routes_to_the_master_is_announced() {
        let local: IpAddr = [127, 0, 0, 1].into();
        let any: IpAddr = [0, 0, 0, 0].into();
        let master = ["127.0.0.1:5050".to_owned()];
        assert_eq!(reachable_address(any, &master), local);
        assert_eq!(reachable_address(any, &["no such name:1".to_owned()]), local);
        let other: IpAddr = [127, 0, 0, 9].into();
        assert_eq!(reachable_address(other, &master), other);
    }
}
