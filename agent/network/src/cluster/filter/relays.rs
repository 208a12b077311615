//! The skeleton's chains that keep connections to the host ports of other hosts' members in the tunnel.
//!
//! Unless a member opens it by its own right, such a connection is *relayed*: those of the host's own programs,
//! of published ports and of bridges. They take the tunnel with the addresses and the TTL that they would have on the
//! LAN, so the other host judges them alike, and no client needs to know of the tunnel.
//!
//! A member's host drops what a peer sends to such a port outside the tunnel. Datagrams keep taking
//! the tunnel for 10 minutes after a member's end, which covers a restart.
//!
//! A host can forget a relayed flow, as after `conntrack -F`. So that no answer leaves unencrypted,
//! a member's datagram is dropped if it goes to a peer's port of 32768 or above, from a port that
//! has received a relayed datagram within 7 days. Any other datagram from a mapped port begins an
//! unencrypted connection, because gossip needs that, and is reported for an hour.
//!
//! A client behind a host's NAT may be given the source port of a relayed UDP flow that only the
//! member's host remembers. Its datagrams are then dropped until it takes another port.
//!
//! A host relays nothing while its table is missing. Its ICMP errors that quote relayed packets
//! then leave unencrypted too.

use super::script::listed;
use super::skeleton::Skeleton;
use crate::cluster::records::{
    ANSWERING_SET, EXPOSED_SET, REFUSED_SET, UNENCRYPTED_SET, VACANT_SET,
};
use crate::order::{
    BALANCED, BRIDGED_TTL, BRIDGED_TTLS, MEMBER_TTLS, OWN_RELAYS, RELAYED, ROUTED_TTL, ROUTED_TTLS,
    TRACE_TTL, TUNNELLED,
};

/// From the first port that Linux gives to clients.
pub(super) const CLIENT_PORTS: &str = "32768-65535";

impl Skeleton<'_> {
    /// A connection that has had an answer keeps its path, since NAT has tied it to its device.
    ///
    /// A peer may still relay to the port of a member that has ended. That is treated as if it came over the LAN,
    /// so the client is refused at once. A member's answer to a connection that this host has forgotten is dropped:
    /// it would begin one in the other direction, whose replies take the LAN. ICMP errors quote the payload, so they take the tunnel.
    pub(super) fn relaying(&self) -> String {
        let (pools, address) = (listed(&self.layout.pools), self.address);
        let relayed_or_balanced = RELAYED | BALANCED;
        let from_peer = match self.layout.is_encrypted {
            true => format!(
                "ct original ip daddr != {address} drop
                ip daddr != {pools} ip saddr . meta l4proto . th sport @relayed_ports drop
                ip daddr != {pools} meta l4proto udp fib daddr type local ct mark set ct mark | {RELAYED}
                ip daddr != {pools} accept
                meta l4proto udp update @{ANSWERING_SET} {{ ip daddr . udp dport }}
                ct mark set ct mark | {RELAYED}"
            ),
            false => "drop".to_owned(),
        };
        format!(
            "chain relay_new {{
                ct status seen-reply return
                ct status confirmed ct mark & {TUNNELLED} != 0 return
                ip daddr . meta l4proto . th dport @relayed_ports ct mark set ct mark | {RELAYED}
                ip daddr @relaying ip daddr . udp dport @{VACANT_SET} ct mark set ct mark | {RELAYED}
            }}
            chain relay {{
                jump relay_new
                ct mark & {RELAYED} != 0 meta mark set meta mark | {TUNNELLED}
            }}
            chain relay_own {{
                type route hook output priority {OWN_RELAYS}
                ct direction original ip daddr @peers jump relay
                meta l4proto icmp ct mark & {relayed_or_balanced} == {RELAYED} ip daddr @peers jump relay
            }}
            chain from_bridge {{
                ct direction original meta l4proto {{ tcp, udp }} ip daddr != 224.0.0.0/4 \
                    ip ttl > {TRACE_TTL} ip ttl set {BRIDGED_TTL}
                jump relay
            }}
            chain from_peer {{
                {from_peer}
            }}\n"
        )
    }

    /// Judges what a peer that should relay has sent to a member over the LAN. The peer hasn't heard of the port
    /// yet, or has lost its table. A SYN has no payload, and is repeated through the tunnel once the peer can.
    /// That is usual while a member starts, so only a SYN that comes this way twice is reported.
    ///
    /// A peer may also be the NAT router of other hosts, for which it doesn't relay. It marks their packets in `routed`.
    /// Containers keep the TTLs by which ports refuse them.
    pub(super) fn bypasses(&self) -> String {
        let (address, attempt) = (self.address, "ip saddr . tcp sport . ip daddr");
        format!(
            "chain exposed {{
                update @{EXPOSED_SET} {{ ip saddr }}
                drop
            }}
            chain refused {{
                {attempt} @waiting update @{REFUSED_SET} {{ ip saddr }}
                update @waiting {{ {attempt} }}
                drop
            }}
            chain routed {{
                ip ttl != {MEMBER_TTLS} ip ttl != {BRIDGED_TTLS} ip ttl set {ROUTED_TTL}
            }}
            chain bypassing {{
                ct mark & {BALANCED} != 0 return
                ct mark & {RELAYED} != 0 meta l4proto {{ tcp, udp }} goto exposed
                ct status confirmed return
                ct original ip daddr != {address} return
                ip ttl {ROUTED_TTLS} return
                tcp flags & syn == syn goto refused
                meta l4proto udp goto exposed
            }}\n"
        )
    }

    /// If the member's own host has forgotten a relayed connection, an answer would leave as a new one, over the LAN.
    /// It is dropped, and the client's next packet restores the connection.
    ///
    /// Members also begin UDP flows from the port on which they listen, as gossip does. So a datagram counts as an
    /// answer only if it goes to a client's port, from a port to which peers have relayed. The clients of a load
    /// balancer can have any port, so `inward` gives them one of those.
    pub(super) fn late_answers(&self) -> String {
        let rules = match self.layout.is_encrypted {
            true => format!(
                "ct status confirmed,dnat return
                meta l4proto udp ct mark & {RELAYED} != 0 return
                tcp flags & syn == 0 ip saddr . meta l4proto . th sport @published drop
                udp dport {CLIENT_PORTS} ip saddr . udp sport @{ANSWERING_SET} drop"
            ),
            false => String::new(),
        };
        format!(
            "chain to_peer {{
                {rules}
            }}\n"
        )
    }

    /// What [`late_answers`](Self::late_answers) lets pass may be an answer all the same, so the agent reports it.
    pub(super) fn record_unencrypted(&self) -> String {
        match self.layout.is_encrypted {
            true => format!(
                "meta l4proto udp ct direction original ct mark & {RELAYED} == 0 ip daddr @peers \
                    ip saddr . meta l4proto . th sport @published update @{UNENCRYPTED_SET} {{ ip daddr . udp dport }}"
            ),
            false => String::new(),
        }
    }
}
