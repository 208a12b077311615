//! The priorities of all our nftables chains, by hook and in the order in which a packet passes them, and our marks.
//!
//! The kernel tracks connections at -200. Of the NAT chains of one hook, the first that translates is the last to run.

/// Prerouting: drops forged addresses before they are tracked.
pub const SOURCE_CHECK: i32 = -300;
/// Prerouting: sees a private port before any runtime translates it.
pub const PRIVATE_PORTS: i32 = -150;
/// Output: sees the host's own packets before they are tracked, and before NAT routes them anew.
pub const OWN_MARK: i32 = -300;
/// Prerouting, NAT: the addresses of services in the cluster network.
pub const SERVICE_ADDRESSES: i32 = -120;
/// Prerouting and output, NAT: virtual addresses, and ports that are published on every agent.
pub const BALANCER: i32 = -110;
/// Prerouting and output, NAT. Docker's have the same priority.
pub const HOST_PORTS: i32 = -100;
/// Prerouting: the cluster network's filter. It knows the real destination, and its mark selects the route.
pub const POLICY: i32 = -90;
/// Output: sends the host's own connections to other hosts' members through the tunnel. It follows NAT.
pub const OWN_RELAYS: i32 = -90;

/// Forward and output: refuses what is still virtual after NAT.
pub const UNSERVED: i32 = -10;
/// Forward: after the host's firewall.
pub const FORWARDED: i32 = 10;

/// Postrouting, NAT: the cluster network keeps its members' addresses from the masquerading that follows.
pub const MEMBER_SOURCES: i32 = 80;
/// Postrouting, NAT.
pub const BALANCER_SOURCES: i32 = 90;
/// Postrouting, NAT.
pub const BRIDGE_SOURCES: i32 = 100;
/// Postrouting: the last look at a packet.
pub const LEAVING: i32 = 110;

/// Connection mark: a load balancer chose the destination.
pub const BALANCED: u32 = 0x2000;
/// Connection mark: the client asked for a port that is published on every agent.
pub const PUBLIC: u32 = 0x0080;
/// Packet mark: the cluster network's filter has allowed it.
pub const ALLOWED: u32 = 0x1000;
/// Packet and connection mark: it goes to a host port of another host's member, through the tunnel.
pub const TUNNELLED: u32 = 0x0040;
/// Connection mark: a host has relayed it through the tunnel, with its own address as the source. Both hosts set it.
pub const RELAYED: u32 = 0x0020;

/// Holds the number that was drawn for a connection's first packet, since nft 1.0.2 can't draw one within a key.
/// Unlike a mark, it selects no route.
pub const SLOT: &str = "meta priority";
/// Its type in the key of a map.
pub const SLOT_TYPE: &str = "classid";

/// The TTL with which members' packets leave the cluster network. Hosts begin with 64, 128 or 255.
pub const MEMBER_TTL: u8 = 160;
/// What it can be on arrival.
pub const MEMBER_TTLS: &str = "129-160";
/// The TTL that the packets of other containers get, unless theirs is at most [`TRACE_TTL`].
pub const BRIDGED_TTL: u8 = 192;
/// Lower TTLs stay, so that `traceroute` works.
pub const TRACE_TTL: u8 = 32;
/// What the TTL of those containers' packets can be on arrival.
pub const BRIDGED_TTLS: &str = "{ 0-32, 161-192 }";
/// The TTL that a host gives to packets for members, if it is only their NAT router.
pub const ROUTED_TTL: u8 = 224;
/// What it can be on arrival.
pub const ROUTED_TTLS: &str = "193-224";

/// Two NAT chains with the same `rules`, at this priority and the next.
///
/// A packet that is in a chain while a transaction commits meets the old rules with the new elements, and may match
/// nothing. The second chain then translates it. Only a connection's first packet passes NAT chains.
pub fn repeated_nat_chain(name: &str, hook: &str, priority: i32, rules: &str) -> String {
    let chain = |(suffix, priority): (&str, i32)| {
        format!("chain {name}{suffix} {{ type nat hook {hook} priority {priority}\n{rules}\n}}\n")
    };
    [("", priority), ("_again", priority + 1)].map(chain).concat()
}
