//! What rules allow the members of one group. All classes with that group share these chains, so a new app costs
//! the same however many rules its networks have.

use std::collections::{BTreeMap, BTreeSet};

use ipnet::Ipv4Net;
use meros_networks::{Group, View, net_of};
use meros_proto::networks::rule::Effect;
use meros_proto::networks::{Rule, Selector};

use super::cache::REMEMBER;
use super::script::{Entry, Item, SOURCE, TARGET, listed, name_of};

#[derive(Debug, Default)]
pub(super) struct Rights {
    /// The rules that name the group.
    rules: Vec<Rule>,
    /// The name and the rules of each chain that has any. A chain returns what it doesn't allow.
    chains: BTreeMap<Way, (String, String)>,
    /// The set of a network's members.
    pub(super) peers: Option<String>,
    /// The set of the host ports on other hosts that lead to what the group may reach.
    pub(super) host_ports: Option<String>,
    /// Its members may connect out only where a rule says so.
    pub(super) is_limited: bool,
    pub(super) sets: BTreeSet<Set>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Way {
    ToMembers,
    FromMembers,
    ToOutside,
    FromOutside,
}

/// What a group's members add to a set of the table.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Set {
    pub(super) group: Group,
    pub(super) name: String,
    /// `None`: their addresses. Otherwise the host ports on other hosts that lead to these ports of them.
    pub(super) host_ports: Option<Ports>,
}

/// Ranges of TCP and of UDP. `None` is all ports and protocols.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Ports(Option<[Vec<(u16, u16)>; 2]>);

impl Rights {
    pub(super) fn of(group: &Group, view: &View) -> Self {
        let rules = Vec::from_iter(rules_of(group, view));
        let with = |effect, side: fn(&Rule) -> &Option<Selector>| {
            let applies = |it: &&Rule| it.effect() == effect && selects(side(it), group);
            Vec::from_iter(rules.iter().copied().filter(applies))
        };
        let (outward, inward) =
            (with(Effect::Allow, |it| &it.from), with(Effect::Allow, |it| &it.to));
        let limits = with(Effect::LimitOut, |it| &it.from);
        let mut rights = Self { is_limited: !limits.is_empty(), ..Self::default() };
        rights.rules = rules.iter().copied().cloned().collect();

        let mut targets = BTreeSet::from_iter(outward.iter().flat_map(|it| groups(it, &it.to)));
        let sources = inward.iter().flat_map(|it| groups(it, &it.from)).collect();
        let to_outside = limits.iter().map(|it| for_prefixes(it, &it.to, TARGET, "goto way_out"));
        let from_outside = inward.iter().map(|it| for_prefixes(it, &it.from, SOURCE, "goto allow"));
        let chains = [
            (Way::ToMembers, rights.for_members(TARGET, &targets)),
            (Way::FromMembers, rights.for_members(SOURCE, &sources)),
            (Way::ToOutside, to_outside.collect()),
            (Way::FromOutside, from_outside.collect()),
        ];
        for (way, rules) in chains.into_iter().filter(|it| !it.1.is_empty()) {
            rights.chains.insert(way, (name_of("rules", &(way, group)), rules));
        }

        if is_network(group, view) {
            rights.peers = Some(rights.members_of(group));
            targets.insert((group.clone(), Ports(None)));
        }
        let name = name_of("ports", group);
        rights.host_ports = (!targets.is_empty()).then(|| name.clone());
        let set = |(group, ports)| Set { group, name: name.clone(), host_ports: Some(ports) };
        rights.sets.extend(targets.into_iter().map(set));
        rights
    }

    /// Whether [`Self::of`] would give the same. Asking is much faster.
    pub(super) fn is_current(&self, group: &Group, view: &View) -> bool {
        self.peers.is_some() == is_network(group, view) && rules_of(group, view).eq(&self.rules)
    }

    pub(super) fn chain(&self, way: Way) -> Option<&str> {
        self.chains.get(&way).map(|(name, _)| &**name)
    }

    pub(super) fn entries(&self) -> impl Iterator<Item = Entry> {
        self.chains.values().map(|(name, rules)| (Item::Chain(name.clone()), rules.clone()))
    }

    fn for_members(&mut self, address: &str, allowed: &BTreeSet<(Group, Ports)>) -> String {
        let allow = |(group, ports): &(Group, Ports)| {
            let set = self.members_of(group);
            ports.rules(&format!("{address} @{set}"), &format!("goto {REMEMBER}"))
        };
        allowed.iter().map(allow).collect()
    }

    fn members_of(&mut self, group: &Group) -> String {
        let name = name_of("group", group);
        self.sets.insert(Set { group: group.clone(), name: name.clone(), host_ports: None });
        name
    }
}

impl Set {
    pub(super) fn entry(&self) -> Entry {
        let ports = if self.host_ports.is_some() { " . inet_proto . inet_service" } else { "" };
        (Item::Set(self.name.clone()), format!("ipv4_addr{ports}"))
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

fn is_network(group: &Group, view: &View) -> bool {
    matches!(group, Group::Network(name) if view.networks().contains_key(name))
}

fn rules_of<'a>(group: &Group, view: &'a View) -> impl Iterator<Item = &'a Rule> {
    view.rules().values().filter(move |it| selects(&it.from, group) || selects(&it.to, group))
}

fn selects(selector: &Option<Selector>, group: &Group) -> bool {
    selector.as_ref().is_some_and(|it| match group {
        Group::Network(name) => it.networks.contains(name),
        Group::App(name) => it.apps.contains(name),
    })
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
