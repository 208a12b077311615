//! The chains that don't depend on members, networks or rules.
//!
//! A member may ask for a host port of another host's member, directly or through a virtual address. If it may
//! reach that member, the connection takes the tunnel and keeps its source, so both hosts judge it. Everything else
//! that members send out is masqueraded, and gets a TTL that no operating system uses. By that the other host
//! refuses it, without having to know this host. Source ports wouldn't do: clients behind NAT use all of them.
//!
//! Containers on bridges get another such TTL, by which members' private ports refuse them on any host. So do the
//! clients for which a host is the NAT router.
//!
//! The check of TTLs doesn't recognize a container behind a proxy, or behind a router that resets
//! them. Because of these TTLs, `traceroute` in a member shows the hops only with `-I`.

use std::net::Ipv4Addr;

use ipnet::Ipv4Net;

use super::cache;
use super::relays::CLIENT_PORTS;
use super::script::{DESTINATION, listed};
use crate::cluster::layout::Layout;
use crate::cluster::records::{
    ANSWERING_SET, EXPOSED_SET, REFUSED_SET, TRIED_SET, UNENCRYPTED_MAX, UNENCRYPTED_SET,
    VACANT_SET,
};
use crate::cluster::tunnel::VXLAN_ID;
use crate::cluster::{DEVICES, LINKS, TABLE, TUNNELS};
use crate::order::{
    ALLOWED, BALANCED, BRIDGED_TTLS, FORWARDED, HOST_PORTS, LEAVING, MEMBER_SOURCES, MEMBER_TTL,
    MEMBER_TTLS, OWN_MARK, POLICY, PUBLIC, RELAYED, ROUTED_TTLS, SOURCE_CHECK, TUNNELLED,
    repeated_nat_chain,
};

pub(in crate::cluster) const GUARDED_CHAIN: &str = "filter";
/// Each chain on a hook costs every packet time, so services add their rules to this one.
pub(super) const FORWARD_CHAIN: &str = "forwarded";
pub(in crate::cluster) const BRIDGE_VERDICT: &str = "jump from_bridge";

pub(in crate::cluster) struct Skeleton<'a> {
    pub(in crate::cluster) layout: &'a Layout,
    /// Where other hosts reach this one.
    pub(in crate::cluster) address: Ipv4Addr,
    /// Rules with the [`BRIDGE_VERDICT`] for the packets of containers that aren't members.
    pub(in crate::cluster) bridge_rules: &'a str,
    pub(in crate::cluster) tunnel_port: u16,
    pub(in crate::cluster) publish_address: Option<Ipv4Net>,
}

impl Skeleton<'_> {
    /// Replaces the table by one without members.
    pub(in crate::cluster) fn script(&self) -> String {
        let chains = [
            self.source_check(),
            self.relaying(),
            self.bypasses(),
            self.late_answers(),
            self.judgement(),
            self.translation(),
            self.passage(),
        ];
        format!(
            "add table {TABLE}
            delete table {TABLE}
            table {TABLE} {{
                set links {{ type ifname . ipv4_addr; }}
                set gateways {{ type ipv4_addr; }}
                set peers {{ type ipv4_addr; }}
                set {TRIED_SET} {{ type ipv4_addr; flags dynamic, timeout; timeout 3s; size 8192; }}
                set published {{ type ipv4_addr . inet_proto . inet_service; }}
                set private {{ type ipv4_addr . inet_proto . inet_service; }}
                set relayed_ports {{ type ipv4_addr . inet_proto . inet_service; }}
                set relaying {{ type ipv4_addr; }}
                set {VACANT_SET} {{ type ipv4_addr . inet_service; flags timeout; timeout 10m; }}
                set {EXPOSED_SET} {{ type ipv4_addr; flags dynamic, timeout; timeout 1h; size 65536; }}
                set waiting {{ type ipv4_addr . inet_service . ipv4_addr; flags dynamic, timeout; timeout 1m; size 65536; }}
                set {REFUSED_SET} {{ type ipv4_addr; flags dynamic, timeout; timeout 1m; size 65536; }}
                set {ANSWERING_SET} {{ type ipv4_addr . inet_service; flags dynamic, timeout; timeout 7d; size 65536; }}
                set {UNENCRYPTED_SET} {{ type ipv4_addr . inet_service; flags dynamic, timeout; timeout 1h; size {UNENCRYPTED_MAX}; }}
                set remote_ports {{ type ipv4_addr . inet_proto . inet_service; }}
                map ports {{ type inet_proto . inet_service : ipv4_addr . inet_service; }}
                set own_ports {{ type inet_proto . inet_service; }}
                map sources {{ type ipv4_addr : verdict; }}
                map targets {{ type ipv4_addr : verdict; }}
                {}
            }}\n{}",
            chains.concat(),
            cache::create()
        )
    }

    /// WireGuard itself checks that a source is its peer's. VXLAN trusts all peers.
    fn source_check(&self) -> String {
        let (pools, subnets) = (listed(&self.layout.pools), listed(&self.layout.subnets));
        let untracked = self.untracked();
        let strangers = match self.layout.is_encrypted {
            true => String::new(),
            false => format!(
                "chain received {{
                    type filter hook input priority {POLICY}
                    udp dport {} ip saddr != @peers drop
                }}",
                self.tunnel_port
            ),
        };
        format!(
            "chain from_link {{
                iifname . ip saddr != @links drop
                ip daddr 127.0.0.0/8 drop
            }}
            chain from_tunnel {{
                ip saddr {subnets} drop
                ip saddr != {pools} ip saddr != @peers drop
            }}
            chain arriving {{
                type filter hook prerouting priority {SOURCE_CHECK}
                iifname \"{LINKS}*\" goto from_link
                iifname \"{TUNNELS}*\" goto from_tunnel
                ip saddr {pools} iifname != \"lo\" drop
                {untracked}
            }}
            {strangers}\n"
        )
    }

    /// The chain of a member's class ends with a verdict. It jumps to `to_others` or `from_others` for what
    /// no group allows, which return only for an address outside the pools.
    fn judgement(&self) -> String {
        let (pools, subnets) = (listed(&self.layout.pools), listed(&self.layout.subnets));
        let gateway = self.layout.gateway;
        let for_protocols =
            |rule: &str| ["tcp", "udp"].map(|it| format!("ct protocol {it} {rule}")).join("\n");
        let dns =
            for_protocols(&format!("ct reply ip saddr {gateway} ct reply proto-src 53 goto allow"));
        let remote_ports = for_protocols(&format!("{DESTINATION} @remote_ports drop"));
        let published =
            for_protocols(&format!("{DESTINATION} @published ct status dnat goto allow"));
        let private = for_protocols(&format!("{DESTINATION} @private drop"));
        let (bridge_rules, not_relayed) = (self.bridge_rules, !RELAYED);
        let record_unencrypted = self.record_unencrypted();
        format!(
            "chain allow {{ meta mark set meta mark | {ALLOWED} accept; }}
            chain by_tunnel {{
                ct status confirmed ct mark & {TUNNELLED} == 0 return
                iifname != \"{DEVICES}*\" drop
                ct mark set ct mark & {not_relayed} | {TUNNELLED} meta mark set meta mark | {TUNNELLED} goto allow
            }}
            chain way_out {{
                {record_unencrypted}
                ct direction original meta l4proto {{ tcp, udp }} ip ttl set {MEMBER_TTL}
                goto allow
            }}
            chain to_others {{
                {dns}
                {remote_ports}
                ct mark & {TUNNELLED} != 0 drop
                ct reply ip saddr {pools} ct reply ip saddr != {gateway} drop
                ip daddr @peers jump to_peer
            }}
            chain not_private {{
                {private}
            }}
            chain from_others {{
                ct original ip saddr @gateways goto allow
                ct original ip saddr {pools} drop
                ct direction reply fib daddr type local goto allow
                ct direction original ip ttl {MEMBER_TTLS} ct mark & {PUBLIC} == 0 drop
                ct direction original ip ttl {BRIDGED_TTLS} ct mark & {PUBLIC} == 0 jump not_private
                ct state new ip ttl {ROUTED_TTLS} ct mark & {PUBLIC} == 0 jump not_private
                ct mark & {BALANCED} != 0 ct status dnat goto allow
                {published}
            }}
            chain without_member {{
                ct original ip saddr {gateway} goto allow
                ct reply ip saddr {gateway} ct original ip saddr @gateways goto allow
                ct original ip saddr {pools} drop
                ct reply ip saddr {subnets} drop
                ct direction reply ct mark & {RELAYED} != 0 goto allow
                jump from_others
                drop
            }}
            chain judge {{
                ct original ip saddr vmap @sources
                ct reply ip saddr vmap @targets
                goto without_member
            }}
            chain judge_link {{
                ct state related iifname . ct original ip saddr != @links iifname . ct reply ip saddr != @links drop
                jump relay
                goto judge
            }}
            chain judge_tunnel {{
                ct direction original ip saddr != {pools} jump from_peer
                ct direction original ip daddr != {subnets} drop
                goto judge
            }}
            chain {GUARDED_CHAIN} {{
                type filter hook prerouting priority {POLICY}
                iifname \"{LINKS}*\" goto judge_link
                iifname \"{TUNNELS}*\" goto judge_tunnel
                {bridge_rules}
                ct mark & {BALANCED} != 0 jump relay
                ip daddr {pools} ip saddr @relaying ct direction original jump bypassing
                ip daddr {pools} iifname != \"lo\" goto judge
            }}\n"
        )
    }

    /// A source is kept unless the answer would then take another way. Translating it to itself ends the NAT.
    ///
    /// `own_ports` has the keys of `ports`, because Linux 6.1 can't use a map as a set. Behind NAT, the address that
    /// peers ask for through the tunnel isn't a local one.
    fn translation(&self) -> String {
        let (pools, gateway) = (listed(&self.layout.pools), self.layout.gateway);
        let local = match self.publish_address {
            None => "fib daddr type local".to_owned(),
            Some(address) => format!("ip daddr {address}"),
        };
        let untracked = self.untracked();
        let (address, translate) = (self.address, "dnat ip to meta l4proto . th dport map @ports");
        let forward = format!("{local} {translate}");
        let is_balanced_relay = format!("ct mark & {0} == {0}", RELAYED | BALANCED);
        let arriving = format!(
            "ip daddr != 127.0.0.0/8 {forward}
            iifname \"{TUNNELS}*\" ip daddr {address} {translate}"
        );
        let incoming = repeated_nat_chain("incoming", "prerouting", HOST_PORTS, &arriving);
        let own = repeated_nat_chain("own", "output", HOST_PORTS, &forward);
        format!(
            "{incoming}
            {own}
            chain sent {{
                type filter hook output priority {OWN_MARK}
                {untracked}
                ip saddr 127.0.0.0/8 meta l4proto . th dport @own_ports meta mark set meta mark | {ALLOWED}
            }}
            chain inward {{
                oifname . ip saddr @links snat to {gateway}
                oifname \"{TUNNELS}*\" {is_balanced_relay} meta l4proto udp snat to {address}:{CLIENT_PORTS}
                oifname \"{TUNNELS}*\" ct mark & {RELAYED} != 0 snat to {address}
                ip saddr 127.0.0.0/8 snat to {gateway}
                oifname \"{TUNNELS}*\" ip saddr != {pools} snat to {gateway}
                oifname \"{TUNNELS}*\" ct mark & {} == {PUBLIC} snat to {gateway}
                snat to ip saddr
            }}
            chain outgoing {{
                type nat hook postrouting priority {MEMBER_SOURCES}
                oifname \"{DEVICES}*\" goto inward
                ip saddr {pools} oifname != \"lo\" masquerade
            }}\n",
            PUBLIC | TUNNELLED
        )
    }

    /// Masquerading would give a container's own VXLAN packets the address of a peer. The last chain
    /// keeps the network's packets off the LAN if the routing rules are lost. A published port is public, so its
    /// clients must not look like containers on a bridge.
    fn passage(&self) -> String {
        let pools = listed(&self.layout.pools);
        let forged = self.for_vxlan("drop");
        let clamp = "tcp option maxseg size set rt mtu";
        format!(
            "chain {FORWARD_CHAIN} {{
                type filter hook forward priority {FORWARDED}
                tcp flags & syn == syn meta mark & {ALLOWED} != 0 {clamp}
                {forged}
                ct mark & {PUBLIC} != 0 ct direction original ip ttl {BRIDGED_TTLS} ip ttl set 64
                oifname \"{TUNNELS}*\" add @{TRIED_SET} {{ rt ip nexthop }}
            }}
            chain leaving {{
                type filter hook postrouting priority {LEAVING}
                ct mark & {RELAYED} != 0 oifname \"{TUNNELS}*\" add @{TRIED_SET} {{ rt ip nexthop }}
                oifname \"{DEVICES}*\" accept
                oifname \"lo\" accept
                ip daddr {pools} drop
                ip saddr {pools} ct direction original drop
                ct mark & {RELAYED} != 0 ct direction original drop
                ct status snat ip daddr . meta l4proto . th dport @relayed_ports jump routed
            }}\n"
        )
    }

    /// Tracking the tunnel's packets would add two flows for each inner connection. Other ports stay tracked
    /// whatever their payload, since other rules rely on that.
    fn untracked(&self) -> String {
        self.for_vxlan(&format!("udp dport {} notrack", self.tunnel_port))
    }

    /// A rule for packets with the header of our VXLAN.
    fn for_vxlan(&self, statement: &str) -> String {
        match self.layout.is_encrypted {
            true => String::new(),
            false => format!("meta l4proto udp @th,64,64 0x08000000{VXLAN_ID:06x}00 {statement}"),
        }
    }
}
