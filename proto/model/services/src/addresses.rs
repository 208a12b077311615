//! The virtual address of a service follows from its name, so hosts agree on it unless two names collide.

use std::net::Ipv4Addr;

use meros_proto::networks::Member;

use crate::names;

/// Of `--virtual-ip-range`.
pub const DEFAULT_RANGE: &str = "240.0.0.0/5";

/// All addresses of a range but its first and last, in the order in which a host tries them for a name.
pub fn candidates(
    name: &str,
    first: Ipv4Addr,
    last: Ipv4Addr,
) -> impl Iterator<Item = Ipv4Addr> + use<> {
    let first = first.to_bits().saturating_add(1);
    let count = u64::from(last.to_bits().saturating_sub(first));
    let start = names::digest(name) % count.max(1);
    (0..count).map(move |step| Ipv4Addr::from_bits(first + ((start + step) % count) as u32))
}

/// What relates the instances of a service in the cluster's networks, beside its name and namespace: the id of
/// their app. Tasks without one are related only in the same networks.
pub fn owner_of(member: &Member) -> String {
    if member.app.is_empty() { member.networks.join(",") } else { member.app.clone() }
}

/// The id of a member's service, whose digits are its name for [`candidates`]. It is the same in all releases.
pub fn service_id(member: &Member) -> u64 {
    let name = member.names.first().map_or("", String::as_str);
    names::digest(&format!("{name} {} {}", member.namespace, owner_of(member)))
}
