//! The routing rules that make the network fail closed, and the host's address in it.
//!
//! The routes to members are in a table that only marked packets and the host's own use. For all others the pools
//! are unreachable. Each of our devices checks the route back to a packet's source, with its mark. So without the
//! filter, members can't send through this host either.
//!
//! That check has a gap if the host sets `rp_filter` to 2 for all devices, because the kernel uses
//! the higher value. While the filter's table is missing, a member with `CAP_NET_RAW` can then send
//! out with a source outside the pools.

use std::collections::BTreeSet;
use std::io;
use std::net::{IpAddr, Ipv4Addr};

use ipnet::Ipv4Net;
use netlink_packet_core::NLM_F_CREATE;
use netlink_packet_route::address::{AddressAttribute, AddressMessage};
use netlink_packet_route::route::RouteProtocol;
use netlink_packet_route::rule::{RuleAction, RuleAttribute, RuleMessage};
use netlink_packet_route::{AddressFamily, RouteNetlinkMessage as Message};

use super::layout::Layout;
use crate::netlink::{Netlink, PUT, address_message};
use crate::order::{ALLOWED, TUNNELLED};
use crate::settings::{FORWARDS, ROUTES_LOOPBACK, Setting};

/// Routes to this host's members, and to the peers' subnets.
pub(super) const MEMBERS_TABLE: u32 = 28_018;
/// Routes to the peers' own addresses through the tunnel, for host ports.
pub(super) const HOSTS_TABLE: u32 = 28_019;
/// Before the rules of VPNs and of clouds' network set-ups.
const FIRST_PRIORITY: u32 = 71;
const PRIORITIES: u32 = 6;
pub(super) const GATEWAY_LABEL: &str = "lo:meros";
const LOOPBACK_INDEX: u32 = 1;
const LOOPBACK: Ipv4Net = Ipv4Net::new_assert(Ipv4Addr::new(127, 0, 0, 0), 8);

/// The filter is for IPv4 only.
const NO_IPV6: Setting = Setting("ipv6", "disable_ipv6", 1);
/// The device checks the route back to a packet's source.
const STRICT: Setting = Setting("ipv4", "rp_filter", 1);
/// For WireGuard, which checks sources itself. Relayed connections have a peer's own address, whose route is the
/// LAN. Without the filter's mark, the pools still have no route at all.
const LOOSE: Setting = Setting("ipv4", "rp_filter", 2);
const WITH_MARK: Setting = Setting("ipv4", "src_valid_mark", 1);
/// The settings of a member's link. A device gets its settings before it is up.
pub(super) const OF_LINK: &[Setting] = &[NO_IPV6, STRICT, WITH_MARK, FORWARDS, ROUTES_LOOPBACK];
const OF_VXLAN: &[Setting] = &[NO_IPV6, STRICT, WITH_MARK, FORWARDS];
const OF_WIREGUARD: &[Setting] = &[NO_IPV6, LOOSE, WITH_MARK, FORWARDS];

#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Rule {
    priority: u32,
    from: Ipv4Net,
    to: Ipv4Net,
    mark: u32,
    /// It matches only the host's own packets.
    is_local: bool,
    /// 0: the destination is unreachable.
    table: u32,
}

/// Adds before it deletes, so that the pools are never routed like other addresses.
pub(super) fn set_rules(netlink: &Netlink, layout: Option<&Layout>) -> io::Result<()> {
    let wanted = layout.map(rules).unwrap_or_default();
    let mut all = RuleMessage::default();
    all.header.family = AddressFamily::Inet;
    let present = netlink.dump(Message::GetRule(all))?.into_iter().filter_map(|it| match it {
        Message::NewRule(message) => Rule::of(&message),
        _ => None,
    });
    let present = BTreeSet::from_iter(present);
    for rule in wanted.difference(&present) {
        netlink.change(Message::NewRule(rule.message()), NLM_F_CREATE)?;
    }
    present.difference(&wanted).try_for_each(|it| netlink.delete(Message::DelRule(it.message())))
}

pub(super) fn gateways(netlink: &Netlink) -> io::Result<Vec<Ipv4Addr>> {
    let mut all = AddressMessage::default();
    all.header.family = AddressFamily::Inet;
    let ours = |message| match message {
        Message::NewAddress(address) => gateway_in(&address),
        _ => None,
    };
    Ok(netlink.dump(Message::GetAddress(all))?.into_iter().filter_map(ours).collect())
}

pub(super) fn gateway_in(message: &AddressMessage) -> Option<Ipv4Addr> {
    let is_ours = message.attributes.contains(&AddressAttribute::Label(GATEWAY_LABEL.to_owned()));
    message.attributes.iter().find_map(|it| match it {
        AddressAttribute::Local(IpAddr::V4(address)) if is_ours => Some(*address),
        _ => None,
    })
}

/// It is on the loopback device, so that it outlives any tunnel.
pub(super) fn set_gateway(netlink: &Netlink, wanted: Option<Ipv4Addr>) -> io::Result<()> {
    let message = |address: Ipv4Addr| {
        let mut message = address_message(LOOPBACK_INDEX, address.into());
        message.attributes.push(AddressAttribute::Label(GATEWAY_LABEL.to_owned()));
        message
    };
    for old in gateways(netlink)?.into_iter().filter(|it| Some(*it) != wanted) {
        netlink.delete(Message::DelAddress(message(old)))?;
    }
    wanted.map_or(Ok(()), |it| netlink.change(Message::NewAddress(message(it)), PUT))
}

/// The settings of the tunnel's device.
pub(super) fn of_tunnel(layout: &Layout) -> &'static [Setting] {
    if layout.is_encrypted { OF_WIREGUARD } else { OF_VXLAN }
}

fn rules(layout: &Layout) -> BTreeSet<Rule> {
    let at = |step: u32| Rule { priority: FIRST_PRIORITY + step, ..Rule::default() };
    let of_pool = |pool: &Ipv4Net| {
        let (from, to) = (*pool, *pool);
        // Relayed connections have any source. VXLAN's own packets inherit the mark, and would loop.
        let to_hosts_from = if layout.is_encrypted { Ipv4Net::default() } else { from };
        [
            Rule { from: to_hosts_from, mark: TUNNELLED, table: HOSTS_TABLE, ..at(0) },
            Rule { from, mark: TUNNELLED, ..at(1) },
            Rule { to, mark: ALLOWED, table: MEMBERS_TABLE, ..at(2) },
            // Host ports on 127.0.0.1 need `route_localnet`, which must not open the host's loopback.
            Rule { from: LOOPBACK, to, ..at(3) },
            Rule { to, is_local: true, table: MEMBERS_TABLE, ..at(4) },
            Rule { to, ..at(5) },
        ]
    };
    layout.pools.iter().flat_map(of_pool).collect()
}

impl Rule {
    /// `None` if it isn't one of ours.
    pub(super) fn of(message: &RuleMessage) -> Option<Self> {
        let (mut rule, mut is_ours) = (Self::default(), false);
        for attribute in &message.attributes {
            match attribute {
                RuleAttribute::Priority(priority) => rule.priority = *priority,
                RuleAttribute::Source(IpAddr::V4(from)) => {
                    rule.from = Ipv4Net::new(*from, message.header.src_len).ok()?;
                }
                RuleAttribute::Destination(IpAddr::V4(to)) => {
                    rule.to = Ipv4Net::new(*to, message.header.dst_len).ok()?;
                }
                RuleAttribute::FwMark(mark) => rule.mark = *mark,
                RuleAttribute::Iifname(_) => rule.is_local = true,
                RuleAttribute::Table(table) => rule.table = *table,
                RuleAttribute::Protocol(protocol) => is_ours = *protocol == RouteProtocol::Kernel,
                _ => {}
            }
        }
        let is_in_range = (FIRST_PRIORITY..FIRST_PRIORITY + PRIORITIES).contains(&rule.priority);
        let has_our_table = [0, MEMBERS_TABLE, HOSTS_TABLE].contains(&rule.table);
        (is_ours && is_in_range && has_our_table).then_some(rule)
    }

    fn message(&self) -> RuleMessage {
        let mut message = RuleMessage::default();
        let header = &mut message.header;
        (header.family, header.src_len, header.dst_len) =
            (AddressFamily::Inet, self.from.prefix_len(), self.to.prefix_len());
        header.action = if self.table == 0 { RuleAction::Unreachable } else { RuleAction::ToTable };
        let attributes = [
            (true, RuleAttribute::Priority(self.priority)),
            // systemd-networkd removes the rules of any other origin.
            (true, RuleAttribute::Protocol(RouteProtocol::Kernel)),
            (header.src_len > 0, RuleAttribute::Source(self.from.network().into())),
            (header.dst_len > 0, RuleAttribute::Destination(self.to.network().into())),
            (self.mark > 0, RuleAttribute::FwMark(self.mark)),
            (self.mark > 0, RuleAttribute::FwMask(self.mark)),
            (self.is_local, RuleAttribute::Iifname("lo".to_owned())),
            (self.table > 0, RuleAttribute::Table(self.table)),
        ];
        message.attributes.extend(attributes.into_iter().filter(|it| it.0).map(|it| it.1));
        message
    }
}
