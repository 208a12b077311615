//! The two chains of the members that have the same groups: for connections from them, and to them.

use std::collections::BTreeSet;
use std::net::Ipv4Addr;

use meros_networks::policy::UNRESTRICTED;
use meros_networks::{Group, View};
use meros_proto::networks::Member;

use super::cache::RECALL;
use super::rights::{Rights, Way};
use super::script::{DESTINATION, Entry, Item, SOURCE, TARGET, element, listed, name_of};
use crate::cluster::layout::Layout;
use crate::order::{PUBLIC, TUNNELLED};

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Class {
    pub(super) groups: BTreeSet<Group>,
    reaches_link_local: bool,
}

impl Class {
    pub(super) fn of(member: &Member) -> Self {
        let reaches_link_local = member.namespace == UNRESTRICTED;
        Self { groups: Group::of_member(member).collect(), reaches_link_local }
    }

    /// The elements that lead a member's connections to the chains.
    pub(super) fn dispatch(&self, address: Ipv4Addr) -> [Entry; 2] {
        [("sources", "from"), ("targets", "to")]
            .map(|(map, way)| element(map, address, format!("goto {}", name_of(way, self))))
    }

    /// `rights` has those of each of its groups.
    pub(super) fn chains(&self, view: &View, layout: &Layout, rights: &[&Rights]) -> [Entry; 2] {
        let mut from = for_members(TARGET, Way::ToMembers, layout, rights);
        for set in rights.iter().filter_map(|it| it.host_ports.as_ref()) {
            for protocol in ["tcp", "udp"] {
                from += &format!("ct protocol {protocol} {DESTINATION} @{set} jump by_tunnel\n");
            }
        }
        let leads_out = |group: &Group| match group {
            Group::Network(name) => view.networks().get(name).is_some_and(|it| !it.internal),
            Group::App(_) => false,
        };
        from += &match self.groups.iter().any(leads_out) {
            true => self.way_out(rights),
            false => "jump to_others\ndrop\n".to_owned(),
        };
        let to = format!(
            "{}jump from_others\n{}drop\n",
            for_members(SOURCE, Way::FromMembers, layout, rights),
            jumps(Way::FromOutside, rights)
        );
        [("from", from), ("to", to)].map(|(way, rules)| (Item::Chain(name_of(way, self)), rules))
    }

    fn way_out(&self, rights: &[&Rights]) -> String {
        let (mut rules, is_limited) = (String::new(), rights.iter().any(|it| it.is_limited));
        if !is_limited {
            rules += &format!("ct mark & {} == {PUBLIC} goto allow\n", PUBLIC | TUNNELLED);
        }
        rules += "jump to_others\n";
        if !self.reaches_link_local {
            rules += &format!("{TARGET} 169.254.0.0/16 drop\n");
        }
        rules
            + &jumps(Way::ToOutside, rights)
            + if is_limited { "drop\n" } else { "goto way_out\n" }
    }
}

/// Allows the members at the connection's other end. Common networks come first, since most packets match them.
fn for_members(address: &str, way: Way, layout: &Layout, rights: &[&Rights]) -> String {
    let common = rights.iter().filter_map(|it| it.peers.as_ref());
    let mut rules = String::from_iter(common.map(|set| format!("{address} @{set} goto allow\n")));
    let (by_rules, pools) = (rights.iter().filter_map(|it| it.chain(way)), listed(&layout.pools));
    for chain in by_rules.clone().next().map(|_| RECALL).into_iter().chain(by_rules) {
        rules += &format!("{address} {pools} jump {chain}\n");
    }
    rules
}

fn jumps(way: Way, rights: &[&Rights]) -> String {
    rights.iter().filter_map(|it| it.chain(way)).map(|chain| format!("jump {chain}\n")).collect()
}
