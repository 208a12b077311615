//! What the table should contain for a view. A member's change costs the same however many there are.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{Ipv4Addr, SocketAddr, SocketAddrV4};
use std::sync::Arc;

use meros_networks::{Change, Group, View};
use meros_proto::networks::Peer;

use super::cache;
use super::class::Class;
use super::rights::{Rights, Set};
use super::script::{Entry, Item, commands, element};
use crate::PortMapping;
use crate::cluster::layout::{Layout, gateway_of};
use crate::cluster::ledger::Ledger;
use crate::cluster::links::link_name;
use crate::cluster::records;

/// Tells whether a port of this host is private. It must know a member's ports before the view has that member.
pub type IsPrivate = Arc<dyn Fn(u16) -> bool + Send + Sync>;

pub(in crate::cluster) struct Ruleset {
    layout: Layout,
    is_private: IsPrivate,
    ledger: Ledger<Item, String>,
    members: BTreeMap<Ipv4Addr, Known>,
    by_group: BTreeMap<Group, BTreeSet<Ipv4Addr>>,
    /// Those of this host's members, and how many each has.
    classes: BTreeMap<Class, ([Entry; 2], usize)>,
    /// For the groups of those classes, and how many classes each has.
    rights: BTreeMap<Group, (Rights, usize)>,
    /// How many rights refer to each.
    sets: BTreeMap<Group, BTreeMap<Set, usize>>,
    peers: BTreeMap<String, Vec<Entry>>,
    stale_flows: BTreeSet<(u16, Option<SocketAddr>)>,
    /// UDP ports of peers that have lost their member since the last script.
    vacated: BTreeSet<SocketAddrV4>,
}

/// What the table needs of a member.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Known {
    class: Class,
    place: Place,
    ports: Vec<PortMapping>,
    /// For a member of this host: the ports to which no public host port leads.
    private: Vec<PortMapping>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Place {
    Here,
    Host(Ipv4Addr),
}

impl Ruleset {
    pub(in crate::cluster) fn of(view: &View, layout: &Layout, is_private: IsPrivate) -> Self {
        let mut ruleset = Self {
            layout: layout.clone(),
            is_private,
            ledger: Ledger::new(),
            members: BTreeMap::new(),
            by_group: BTreeMap::new(),
            classes: BTreeMap::new(),
            rights: BTreeMap::new(),
            sets: BTreeMap::new(),
            peers: BTreeMap::new(),
            stale_flows: BTreeSet::new(),
            vacated: BTreeSet::new(),
        };
        ruleset.ledger.add([element("gateways", layout.gateway, "")]);
        view.peers().keys().for_each(|host| ruleset.update_peer(view, host, None));
        view.members().keys().for_each(|address| ruleset.update_member(view, *address));
        ruleset
    }

    pub(in crate::cluster) fn apply(&mut self, view: &View, changes: &[Change]) {
        if changes.contains(&Change::Policy) {
            self.update_policy(view);
        }
        for change in changes {
            match change {
                Change::Member { address, .. } => self.update_member(view, *address),
                Change::Peer { host, before } => {
                    self.update_peer(view, host, before.as_ref());
                    if let (Some(before), Some(now)) = (before, view.peers().get(host))
                        && address_of(before) != address_of(now)
                    {
                        let moved = view.members().iter();
                        moved
                            .filter(|(_, it)| it.host.as_ref() == Some(host))
                            .for_each(|(address, _)| self.update_member(view, *address));
                    }
                }
                Change::Assignment | Change::Policy => {}
            }
        }
    }

    /// The commands for what has changed since the last call. At first that is everything but the skeleton.
    pub(in crate::cluster) fn take_script(&mut self) -> String {
        let differences = self.ledger.take_differences();
        let takes_away = differences.iter().any(|it| it.before.is_some() && it.before != it.after);
        let vacated = records::script_to_vacate(&std::mem::take(&mut self.vacated));
        commands(&differences) + &vacated + &takes_away.then(cache::replace).unwrap_or_default()
    }

    /// UDP host ports that lead elsewhere than before, and with each the other host that has it.
    pub(in crate::cluster) fn take_stale_flows(&mut self) -> BTreeSet<(u16, Option<SocketAddr>)> {
        std::mem::take(&mut self.stale_flows)
    }

    pub(in crate::cluster) fn is_own(&self, address: Ipv4Addr) -> bool {
        self.members.get(&address).is_some_and(|it| it.place == Place::Here)
    }

    /// The UDP ports of a member to which host ports lead.
    pub(in crate::cluster) fn mapped_udp_ports(
        &self,
        address: Ipv4Addr,
    ) -> impl Iterator<Item = SocketAddrV4> {
        let ports = self.members.get(&address).into_iter().flat_map(|it| &it.ports);
        ports.filter(|it| it.udp).map(move |it| SocketAddrV4::new(address, it.container))
    }

    fn update_peer(&mut self, view: &View, host: &str, before: Option<&Peer>) {
        self.ledger.remove(self.peers.remove(host).unwrap_or_default());
        let Some(peer) = view.peers().get(host) else { return };
        let gateway = gateway_of(&peer.subnets).filter(|it| self.layout.is_remote((*it).into()));
        let mut entries = vec![element("peers", address_of(peer), "")];
        entries.extend(gateway.map(|it| element("gateways", it, "")));
        if self.layout.is_encrypted {
            let address = address_of(peer);
            for (protocol, ports) in
                [("tcp", &peer.relayed_tcp_ports), ("udp", &peer.relayed_udp_ports)]
            {
                let keys = port_numbers(ports).map(|it| format!("{address} . {protocol} . {it}"));
                entries.extend(keys.map(|key| element("relayed_ports", key, "")));
            }
            let known = before.map_or(&[][..], |it| &it.relayed_udp_ports[..]);
            let new = port_numbers(&peer.relayed_udp_ports);
            let new = new.filter(|port| !known.contains(&u32::from(*port)));
            self.stale_flows.extend(new.map(|port| (port, Some((address, port).into()))));
            let old = port_numbers(known)
                .filter(|port| !peer.relayed_udp_ports.contains(&u32::from(*port)));
            self.vacated.extend(old.map(|port| SocketAddrV4::new(address, port)));
            // Without a subnet it has no table.
            if gateway.is_some() && peer.tunnel.as_ref().is_some_and(|it| it.relays) {
                entries.push(element("relaying", address, ""));
            }
        }
        self.ledger.add(entries.clone());
        self.peers.insert(host.to_owned(), entries);
    }

    fn update_policy(&mut self, view: &View) {
        for (group, (mut rights, count)) in std::mem::take(&mut self.rights) {
            if !rights.is_current(&group, view) {
                let old = std::mem::replace(&mut rights, Rights::of(&group, view));
                // In this order, sets that both refer to keep their elements.
                self.add_rights(&rights);
                self.remove_rights(&old);
            }
            self.rights.insert(group, (rights, count));
        }
        for (class, (old, count)) in std::mem::take(&mut self.classes) {
            let chains = self.chains(view, &class);
            self.ledger.remove(old);
            self.ledger.add(chains.clone());
            self.classes.insert(class, (chains, count));
        }
    }

    fn update_member(&mut self, view: &View, address: Ipv4Addr) {
        let new = self.known(view, address);
        if self.members.get(&address) == new.as_ref() {
            return;
        }
        if let Some(new) = new.as_ref().filter(|it| it.place == Place::Here) {
            self.join_class(view, &new.class);
        }
        if let Some(old) = self.members.remove(&address) {
            self.ledger.remove(self.entries(address, &old));
            for group in &old.class.groups {
                if self
                    .by_group
                    .get_mut(group)
                    .is_some_and(|it| it.remove(&address) && it.is_empty())
                {
                    self.by_group.remove(group);
                }
            }
            if old.place == Place::Here {
                self.leave_class(&old.class);
            }
            self.stale_flows.extend(old.udp_ports());
        }
        if let Some(new) = new {
            self.ledger.add(self.entries(address, &new));
            for group in &new.class.groups {
                self.by_group.entry(group.clone()).or_default().insert(address);
            }
            self.stale_flows.extend(new.udp_ports());
            self.members.insert(address, new);
        }
    }

    /// An address that isn't its host's to give counts as no member.
    fn known(&self, view: &View, address: Ipv4Addr) -> Option<Known> {
        let located = view.members().get(&address)?;
        let place = match &located.host {
            None if self.layout.is_own(address) => Place::Here,
            Some(host) if self.layout.is_remote(address.into()) => {
                Place::Host(address_of(view.peers().get(host)?))
            }
            _ => return None,
        };
        let port = |number: u32| u16::try_from(number).ok().filter(|it| *it > 0);
        let ports = located.member.ports.iter().filter_map(|it| {
            let (host, container) = (port(it.host_port)?, port(it.container_port)?);
            Some(PortMapping { host, container, udp: it.udp })
        });
        let ports = Vec::from_iter(ports);
        let (mut private, public): (Vec<PortMapping>, _) =
            ports.iter().partition(|it| place == Place::Here && (self.is_private)(it.host));
        private.retain(|port| {
            !public.iter().any(|it| (it.container, it.udp) == (port.container, port.udp))
        });
        Some(Known { class: Class::of(&located.member), place, ports, private })
    }

    fn entries(&self, address: Ipv4Addr, member: &Known) -> Vec<Entry> {
        let sets = member.class.groups.iter().filter_map(|group| self.sets.get(group)).flatten();
        let mut entries = Vec::from_iter(sets.flat_map(|(set, _)| member.elements(address, set)));
        if let Place::Host(host) = member.place {
            entries.extend(
                member.ports.iter().map(|it| element("remote_ports", host_port(host, it), "")),
            );
        } else {
            entries.push(element("links", format!("\"{}\" . {address}", link_name(address)), ""));
            entries.extend(member.class.dispatch(address));
            for port @ PortMapping { host, container, .. } in &member.ports {
                let protocol = protocol_of(port);
                let target = format!("{address} . {container}");
                entries.push(element("ports", format!("{protocol} . {host}"), target));
                entries.push(element("own_ports", format!("{protocol} . {host}"), ""));
                let key = format!("{address} . {protocol} . {container}");
                entries.extend(member.private.contains(port).then(|| element("private", &key, "")));
                entries.push(element("published", key, ""));
            }
        }
        entries
    }

    fn join_class(&mut self, view: &View, class: &Class) {
        if let Some((_, count)) = self.classes.get_mut(class) {
            return *count += 1;
        }
        for group in &class.groups {
            if let Some((_, count)) = self.rights.get_mut(group) {
                *count += 1;
            } else {
                let rights = Rights::of(group, view);
                self.add_rights(&rights);
                self.rights.insert(group.clone(), (rights, 1));
            }
        }
        let chains = self.chains(view, class);
        self.ledger.add(chains.clone());
        self.classes.insert(class.clone(), (chains, 1));
    }

    fn leave_class(&mut self, class: &Class) {
        let Some(chains) = take_last_use(&mut self.classes, class) else { return };
        self.ledger.remove(chains);
        for group in &class.groups {
            if let Some(rights) = take_last_use(&mut self.rights, group) {
                self.remove_rights(&rights);
            }
        }
    }

    fn chains(&self, view: &View, class: &Class) -> [Entry; 2] {
        let rights = Vec::from_iter(class.groups.iter().map(|group| &self.rights[group].0));
        class.chains(view, &self.layout, &rights)
    }

    fn add_rights(&mut self, rights: &Rights) {
        self.ledger.add(rights.entries());
        for set in &rights.sets {
            let users =
                self.sets.entry(set.group.clone()).or_default().entry(set.clone()).or_default();
            *users += 1;
            if *users == 1 {
                self.ledger.add(self.content(set));
            }
        }
    }

    fn remove_rights(&mut self, rights: &Rights) {
        self.ledger.remove(rights.entries());
        for set in &rights.sets {
            let Some(of_group) = self.sets.get_mut(&set.group) else { continue };
            if let Some(users @ 2..) = of_group.get_mut(set) {
                *users -= 1;
                continue;
            }
            of_group.remove(set);
            if of_group.is_empty() {
                self.sets.remove(&set.group);
            }
            self.ledger.remove(self.content(set));
        }
    }

    fn content(&self, set: &Set) -> Vec<Entry> {
        let addresses = self.by_group.get(&set.group).into_iter().flatten();
        addresses.flat_map(|it| self.members[it].elements(*it, set)).chain([set.entry()]).collect()
    }
}

impl Known {
    fn elements(&self, address: Ipv4Addr, set: &Set) -> Vec<Entry> {
        match (&set.host_ports, self.place) {
            (None, _) => vec![element(&set.name, address, "")],
            (Some(_), Place::Here) => Vec::new(),
            (Some(wanted), Place::Host(host)) => {
                let ports = self.ports.iter().filter(|it| wanted.contains(it.container, it.udp));
                ports.map(|it| element(&set.name, host_port(host, it), "")).collect()
            }
        }
    }

    fn udp_ports(&self) -> impl Iterator<Item = (u16, Option<SocketAddr>)> {
        self.ports.iter().filter(|it| it.udp).map(|it| match self.place {
            Place::Here => (it.host, None),
            Place::Host(host) => (it.host, Some((host, it.host).into())),
        })
    }
}

/// Counts one use less, and removes the value if that was the last.
fn take_last_use<K: Ord, V>(counted: &mut BTreeMap<K, (V, usize)>, key: &K) -> Option<V> {
    if let Some((_, count @ 2..)) = counted.get_mut(key) {
        *count -= 1;
        return None;
    }
    counted.remove(key).map(|(value, _)| value)
}

fn address_of(peer: &Peer) -> Ipv4Addr {
    peer.tunnel.as_ref().map_or(0, |it| it.address).into()
}

fn port_numbers(ports: &[u32]) -> impl Iterator<Item = u16> {
    ports.iter().filter_map(|port| u16::try_from(*port).ok())
}

fn host_port(host: Ipv4Addr, port: &PortMapping) -> String {
    format!("{host} . {} . {}", protocol_of(port), port.host)
}

fn protocol_of(port: &PortMapping) -> &'static str {
    if port.udp { "udp" } else { "tcp" }
}
