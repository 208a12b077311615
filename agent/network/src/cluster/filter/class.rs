//! The two chains of the members that have the same rights: for connections from them, and to them.

use std::collections::BTreeSet;

use ipnet::Ipv4Net;
use meros_networks::policy::UNRESTRICTED;
use meros_networks::{Group, View, net_of};
use meros_proto::networks::rule::Effect;
use meros_proto::networks::{Member, Rule, Selector};

use super::cache::{RECALL, REMEMBER};
use super::script::{Entry, Item, element, listed};
use super::skeleton::DESTINATION;
use crate::order::{PUBLIC, TUNNELLED};
use crate::tools::digest;

const NAME_DIGITS: usize = 24;

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Class {
    pub(super) groups: BTreeSet<Group>,
    reaches_link_local: bool,
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Chains {
    from: String,
    to: String,
    /// Those that the rules refer to.
    pub(super) sets: BTreeSet<Set>,
}

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Set {
    pub(super) group: Group,
    /// `None`: the members' addresses. Otherwise the host ports on other hosts that lead to these ports of them.
    pub(super) host_ports: Option<Ports>,
}

/// Ranges of TCP and of UDP. `None` is all ports and protocols.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Ports(Option<[Vec<(u16, u16)>; 2]>);

impl Class {
    pub(super) fn of(member: &Member) -> Self {
        let reaches_link_local = member.namespace == UNRESTRICTED;
        Self { groups: Group::of_member(member).collect(), reaches_link_local }
    }

    /// The elements that lead a member's connections to the chains.
    pub(super) fn dispatch(&self, address: std::net::Ipv4Addr) -> [Entry; 2] {
        let name = self.name();
        [("sources", "from"), ("targets", "to")]
            .map(|(map, way)| element(map, address, format!("goto {way}_{name}")))
    }

    pub(super) fn entries(&self, chains: &Chains) -> [Entry; 2] {
        let name = self.name();
        [("from", &chains.from), ("to", &chains.to)]
            .map(|(way, rules)| (Item::Chain(format!("{way}_{name}")), rules.clone()))
    }

    pub(super) fn compile(&self, view: &View) -> Chains {
        let networks = Vec::from_iter(self.groups.iter().filter_map(|group| match group {
            Group::Network(name) => Some((group, view.networks().get(name)?)),
            Group::App(_) => None,
        }));
        let rules = |effect| view.rules().values().filter(move |it| it.effect() == effect);
        let from_here = |effect| rules(effect).filter(|it| self.is_selected(&it.from));
        let to_here = Vec::from_iter(rules(Effect::Allow).filter(|it| self.is_selected(&it.to)));
        let common = Vec::from_iter(networks.iter().map(|(it, _)| ((*it).clone(), Ports(None))));
        let mut chains = Chains::default();

        let allowed = from_here(Effect::Allow).flat_map(|rule| groups(rule, &rule.to));
        let allowed = BTreeSet::from_iter(allowed);
        chains.from = chains.for_members("ct reply ip saddr", &common, &allowed);
        for (group, ports) in common.iter().cloned().chain(allowed) {
            let set = chains.refer_to(&group, Some(ports));
            for protocol in ["tcp", "udp"] {
                chains.from +=
                    &format!("ct protocol {protocol} {DESTINATION} @{set} jump by_tunnel\n");
            }
        }
        chains.from += &match networks.iter().all(|(_, it)| it.internal) {
            true => "jump to_others\ndrop\n".to_owned(),
            false => self.way_out(&Vec::from_iter(from_here(Effect::LimitOut))),
        };

        let allowed = to_here.iter().flat_map(|rule| groups(rule, &rule.from));
        chains.to = chains.for_members("ct original ip saddr", &common, &allowed.collect());
        chains.to += "jump from_others\n";
        for rule in to_here {
            chains.to += &for_prefixes(rule, &rule.from, "ct original ip saddr", "goto allow");
        }
        chains.to += "drop\n";
        chains
    }

    fn way_out(&self, limits: &[&Rule]) -> String {
        let mut rules = String::new();
        if limits.is_empty() {
            rules += &format!("ct mark & {} == {PUBLIC} goto allow\n", PUBLIC | TUNNELLED);
        }
        rules += "jump to_others\n";
        if !self.reaches_link_local {
            rules += "ct reply ip saddr 169.254.0.0/16 drop\n";
        }
        for rule in limits {
            rules += &for_prefixes(rule, &rule.to, "ct reply ip saddr", "goto way_out");
        }
        rules + if limits.is_empty() { "goto way_out\n" } else { "drop\n" }
    }

    fn is_selected(&self, selector: &Option<Selector>) -> bool {
        selector.iter().flat_map(Group::of_selector).any(|it| self.groups.contains(&it))
    }

    fn name(&self) -> String {
        digest(&format!("{self:?}"), NAME_DIGITS)
    }
}

impl Chains {
    /// Allows the members at the connection's other end. Common networks come first, since most packets match them.
    fn for_members(
        &mut self,
        address: &str,
        common: &[(Group, Ports)],
        by_rules: &BTreeSet<(Group, Ports)>,
    ) -> String {
        let mut allow = |(group, ports): &(Group, Ports), chain: &str| {
            let set = self.refer_to(group, None);
            ports.rules(&format!("{address} @{set}"), &format!("goto {chain}"))
        };
        let mut rules = String::from_iter(common.iter().map(|it| allow(it, "allow")));
        if !by_rules.is_empty() {
            rules += &format!("jump {RECALL}\n");
            rules.extend(by_rules.iter().map(|it| allow(it, REMEMBER)));
        }
        rules
    }

    fn refer_to(&mut self, group: &Group, host_ports: Option<Ports>) -> String {
        let set = Set { group: group.clone(), host_ports };
        let name = set.name();
        self.sets.insert(set);
        name
    }
}

impl Set {
    pub(super) fn name(&self) -> String {
        format!("group_{}", digest(&format!("{self:?}"), NAME_DIGITS))
    }

    pub(super) fn entry(&self) -> Entry {
        let ports = if self.host_ports.is_some() { " . inet_proto . inet_service" } else { "" };
        (Item::Set(self.name()), format!("ipv4_addr{ports}"))
    }
}

impl Ports {
    fn of(rule: &Rule) -> Self {
        let of_protocol = |is_udp: bool| {
            let ranges = rule.ports.iter().filter(|it| it.udp == is_udp && it.first <= it.last);
            let bounded = ranges.filter_map(|it| {
                Some((it.first.try_into().ok()?, it.last.try_into().unwrap_or(u16::MAX)))
            });
            let mut merged = Vec::<(u16, u16)>::new();
            for (first, last) in BTreeSet::from_iter(bounded) {
                match merged.last_mut() {
                    Some((_, end)) if first <= end.saturating_add(1) => *end = last.max(*end),
                    _ => merged.push((first, last)),
                }
            }
            merged
        };
        Self((!rule.ports.is_empty()).then(|| [false, true].map(of_protocol)))
    }

    pub(super) fn contains(&self, port: u16, is_udp: bool) -> bool {
        self.0.as_ref().is_none_or(|ranges| {
            ranges[usize::from(is_udp)].iter().any(|(first, last)| (first..=last).contains(&&port))
        })
    }

    fn rules(&self, condition: &str, verdict: &str) -> String {
        let Some(ranges) = &self.0 else { return format!("{condition} {verdict}\n") };
        let range = |(first, last): &(u16, u16)| match first == last {
            true => first.to_string(),
            false => format!("{first}-{last}"),
        };
        let rule = |(protocol, ranges): (&str, &Vec<(u16, u16)>)| {
            let ports = listed(ranges.iter().map(range));
            format!("ct protocol {protocol} ct reply proto-src {ports} {condition} {verdict}\n")
        };
        ["tcp", "udp"].into_iter().zip(ranges).filter(|it| !it.1.is_empty()).map(rule).collect()
    }
}

fn groups(rule: &Rule, selector: &Option<Selector>) -> Vec<(Group, Ports)> {
    let ports = Ports::of(rule);
    selector.iter().flat_map(Group::of_selector).map(|group| (group, ports.clone())).collect()
}

fn for_prefixes(rule: &Rule, selector: &Option<Selector>, address: &str, verdict: &str) -> String {
    let prefixes = selector.iter().flat_map(|it| &it.prefixes).filter_map(net_of).collect();
    let condition = match &*Ipv4Net::aggregate(&prefixes) {
        [] => return String::new(),
        [all] if all.prefix_len() == 0 => String::new(),
        prefixes => format!("{address} {}", listed(prefixes)),
    };
    Ports::of(rule).rules(&condition, verdict)
}
