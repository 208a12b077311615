//! The host's network devices by name.

use std::io;
use std::net::IpAddr;

/// Indexes and names. The kernel counts indexes up.
pub(crate) fn all() -> io::Result<Vec<(u32, String)>> {
    let all = nix::net::if_::if_nameindex()?;
    Ok(all.iter().map(|it| (it.index(), it.name().to_string_lossy().into_owned())).collect())
}

/// The device that has an address.
pub(crate) fn with_address(address: IpAddr) -> Option<String> {
    let has_it = |it: &nix::ifaddrs::InterfaceAddress| {
        it.address.and_then(|it| Some(it.as_sockaddr_in()?.ip())).is_some_and(|it| it == address)
    };
    let label = nix::ifaddrs::getifaddrs().ok()?.find(has_it)?.interface_name;
    // It may be `DEVICE:ALIAS`.
    label.split(':').next().map(str::to_owned)
}

/// Bridges with other names may lead to other hosts.
pub fn is_docker_network(device: &str) -> bool {
    let id = device.strip_prefix("br-").unwrap_or_default();
    id.len() == 12 && id.bytes().all(|digit| digit.is_ascii_hexdigit())
}
