//! Finds what a name means to a member. Pure. A lookup costs the same however many other services there are.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::net::{IpAddr, Ipv4Addr};
use std::sync::{Arc, PoisonError, RwLock, RwLockReadGuard, RwLockWriteGuard};

use ipnet::Ipv4Net;
use meros_networks::policy::UNRESTRICTED;
use meros_networks::{Change, Group, View, net_of};
use meros_proto::networks::Member;
use meros_proto::networks::rule::Effect;
use meros_proto::services::{Endpoint, endpoint};
use meros_services::names::{DCOS_ZONE, MESOS_ZONE, SERVICE_ZONE, below};

use super::service::{Key, Kind, Service, before, group_of, group_of_network, keys, namespace_of};
use crate::directory::{Answer, ENDPOINTS_MAX};

const REVERSE_ZONE: &str = "in-addr.arpa.";

/// Clones are the same one.
#[derive(Clone, Default)]
pub(crate) struct Members(Arc<RwLock<Index>>);

#[derive(Default)]
pub(crate) struct Index {
    pools: Vec<Ipv4Net>,
    subnets: Vec<Ipv4Net>,
    gateway: Option<Ipv4Addr>,
    /// Whether each is internal.
    networks: HashMap<String, bool>,
    /// The groups that rules open to each group.
    allowed: HashMap<Group, BTreeSet<Group>>,
    members: HashMap<Ipv4Addr, Member>,
    names: HashMap<Key, Holders>,
    /// Those that the kernel translates.
    addresses: HashMap<Service, Ipv4Addr>,
    services: HashMap<Ipv4Addr, Service>,
}

type Holders = BTreeMap<Service, BTreeSet<Ipv4Addr>>;

/// What an entry of the endpoint table is to a client.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Sight {
    Hidden,
    /// It has the records that it has for all clients.
    Plain,
    /// A member that the client reaches at this address.
    Member(Ipv4Addr),
}

/// The index as one member sees it.
pub(crate) struct Client<'a> {
    index: &'a Index,
    member: &'a Member,
    /// Its networks come first.
    reach: Vec<Group>,
}

impl Members {
    pub(crate) fn read(&self) -> RwLockReadGuard<'_, Index> {
        self.0.read().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn write(&self) -> RwLockWriteGuard<'_, Index> {
        self.0.write().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Index {
    /// Whether the address is one that this host gives to containers. It need not have a member.
    pub(crate) fn is_for_members(&self, address: Ipv4Addr) -> bool {
        self.gateway != Some(address) && self.subnets.iter().any(|it| it.contains(&address))
    }

    pub(crate) fn client(&self, address: Ipv4Addr) -> Option<Client<'_>> {
        let member = self.members.get(&address)?;
        let networks = member.networks.iter().filter(|it| self.networks.contains_key(*it));
        let opened = Group::of_member(member).filter_map(|it| self.allowed.get(&it)).flatten();
        let reach = networks.cloned().map(Group::Network).chain(opened.cloned()).collect();
        Some(Client { index: self, member, reach })
    }

    pub(crate) fn apply(&mut self, view: &View, changes: &[Change]) {
        for change in changes {
            match change {
                Change::Assignment => {
                    let assignment = view.assignment();
                    self.pools = assignment.pools.iter().filter_map(net_of).collect();
                    self.subnets = assignment.subnets.iter().filter_map(net_of).collect();
                    self.gateway = meros_agent_network::gateway(assignment);
                }
                Change::Member { address, .. } => {
                    self.remove(*address);
                    view.members().get(address).into_iter().for_each(|it| self.add(&it.member));
                }
                Change::Policy | Change::Peer { .. } => {}
            }
        }
        if changes.contains(&Change::Policy) {
            self.take_policy(view);
        }
    }

    pub(crate) fn set_address(&mut self, service: &Service, address: Option<Ipv4Addr>) {
        // Another service may have the old address by now.
        if let Some(old) = self.addresses.remove(service)
            && self.services.get(&old) == Some(service)
        {
            self.services.remove(&old);
        }
        if let Some(address) = address {
            self.addresses.insert(service.clone(), address);
            self.services.insert(address, service.clone());
        }
    }

    fn take_policy(&mut self, view: &View) {
        self.networks = view.networks().values().map(|it| (it.name.clone(), it.internal)).collect();
        self.allowed.clear();
        for rule in view.rules().values().filter(|it| it.effect() == Effect::Allow) {
            for from in rule.from.iter().flat_map(Group::of_selector) {
                let opened = rule.to.iter().flat_map(Group::of_selector);
                self.allowed.entry(from).or_default().extend(opened);
            }
        }
    }

    fn add(&mut self, member: &Member) {
        let (address, service) = (member.address.into(), Service::of(member));
        for key in keys(member) {
            self.names.entry(key).or_default().entry(service.clone()).or_default().insert(address);
        }
        self.members.insert(address, member.clone());
    }

    fn remove(&mut self, address: Ipv4Addr) {
        let Some(member) = self.members.remove(&address) else { return };
        let service = Service::of(&member);
        for key in keys(&member) {
            let Some(holders) = self.names.get_mut(&key) else { continue };
            if holders.get_mut(&service).is_some_and(|it| it.remove(&address) && it.is_empty()) {
                holders.remove(&service);
            }
            if holders.is_empty() {
                self.names.remove(&key);
            }
        }
    }
}

impl Client<'_> {
    /// `name` is in lower case and ends with a dot. `None`: it is no name of a member in reach.
    pub(crate) fn find(&self, name: &str) -> Option<Answer> {
        if let Some(digits) = below(name, REVERSE_ZONE) {
            let reversed: Ipv4Addr = digits.strip_suffix('.')?.parse().ok()?;
            return self.reverse(reversed.to_bits().swap_bytes().into());
        }
        if [MESOS_ZONE, DCOS_ZONE].iter().any(|zone| below(name, zone).is_some()) {
            return None;
        }
        match below(name, SERVICE_ZONE) {
            None => self.find_service(name.strip_suffix('.')?, |it| self.bare(it)),
            Some(_) => self
                .find_instance(name)
                .or_else(|| self.find_service(in_framework(name)?, |it| self.in_zone(it))),
        }
    }

    /// Whether a name of the services' zone has others below it. Frameworks count as that, known or not.
    pub(crate) fn has_children(&self, name: &str) -> bool {
        below(name, SERVICE_ZONE).is_some()
            && in_framework(name).is_none_or(|it| self.holders(Kind::Parent, it, true).is_some())
    }

    /// Whether a name of the services' zone may be a search domain's guess at the name of a member.
    pub(crate) fn finds_later(&self, name: &str) -> bool {
        let name = in_framework(name).unwrap_or_default();
        let name = name.strip_prefix("tasks.").unwrap_or(name);
        name.match_indices('.').any(|(dot, _)| self.bare(&name[..dot]).is_some())
    }

    pub(crate) fn has_way_out(&self) -> bool {
        self.member.networks.iter().any(|it| self.index.networks.get(it) == Some(&false))
    }

    /// Tasks outside the networks are reached by the way out. Only their roles say whose they are.
    pub(crate) fn sight(&self, endpoint: &Endpoint) -> Sight {
        let pools = &self.index.pools;
        let mut addresses = endpoint.container_addresses.iter().filter_map(|it| it.parse().ok());
        let in_pool = addresses.find(|it: &Ipv4Addr| pools.iter().any(|pool| pool.contains(it)));
        if let Some(address) = in_pool.filter(|_| endpoint.host_local_network) {
            return self.reached(address).map_or(Sight::Hidden, |_| Sight::Member(address));
        }
        let namespace = &*self.member.namespace;
        let is_visible = match endpoint.kind() {
            _ if namespace == UNRESTRICTED => true,
            endpoint::Kind::Task => endpoint.role.split('/').next() == Some(namespace),
            endpoint::Kind::Framework => {
                endpoint.name.rsplit_once('.').is_none_or(|it| it.1 == namespace)
            }
            endpoint::Kind::Agent | endpoint::Kind::Master => true,
        };
        if self.has_way_out() && is_visible { Sight::Plain } else { Sight::Hidden }
    }

    fn find_service<'a>(
        &self,
        name: &str,
        holders_of: impl Fn(&str) -> Option<(Kind, &'a Holders)>,
    ) -> Option<Answer> {
        let (name, (kind, holders), lists_all) = match holders_of(name) {
            Some(found) => (name, found, false),
            None => {
                let name = name.strip_prefix("tasks.")?;
                (name, holders_of(name)?, true)
            }
        };
        // A job may be called like an app.
        let has_app = holders.keys().any(Service::is_app);
        let services = holders.iter().filter(|(service, _)| service.is_app() == has_app);
        // Projects that share a network often have services of the same name.
        let own_group = self.member.names.first().and_then(|it| group_of(it));
        let is_own = |it: &Service| own_group.is_some() && group_of(&it.name) == own_group;
        let has_own = services.clone().any(|it| is_own(it.0));
        let wants_own = has_own || self.is_own_name(name);
        let services = services.filter(|it| !wants_own || is_own(it.0));
        let is_ready = |it: &&Ipv4Addr| self.index.members.get(it).is_some_and(|it| it.ready);
        let addresses: Vec<_> = if lists_all || kind == Kind::Hostname {
            services.flat_map(|it| it.1).take(ENDPOINTS_MAX).copied().collect()
        } else {
            let is_shared = holders.len() > 1;
            let has_ready = |it: &(&Service, &BTreeSet<_>)| it.1.iter().any(|it| is_ready(&it));
            let prefers_ready = is_shared && services.clone().any(|it| has_ready(&it));
            let services = services.filter(|it| !prefers_ready || has_ready(it));
            services.flat_map(|it| self.addresses_of(it)).take(ENDPOINTS_MAX).collect()
        };
        Some(Answer::of_addresses(addresses.into_iter().map(IpAddr::from)))
    }

    /// Whether it is one of the member's own names, as it is or with the search domain of a network.
    fn is_own_name(&self, name: &str) -> bool {
        let Member { own_names, networks, namespace, .. } = self.member;
        let networks = networks.iter().filter_map(|it| Some(it.split_once('/')?.1));
        let groups = networks.map(|it| group_of_network(namespace, it));
        let mut shorts = groups.filter_map(|it| before(name, &it)).chain([name]);
        !own_names.is_empty() && shorts.any(|short| own_names.iter().any(|it| it == short))
    }

    /// A service's only instance gets its own address, since programs listen on what their name resolves to.
    fn addresses_of(&self, (service, members): (&Service, &BTreeSet<Ipv4Addr>)) -> Vec<Ipv4Addr> {
        let is_alone = members.len() == 1 && members.contains(&self.member.address.into());
        if let Some(address) = self.index.addresses.get(service).filter(|_| !is_alone) {
            return vec![*address];
        }
        let is_ready = |it: &Ipv4Addr| self.index.members.get(it).is_some_and(|it| it.ready);
        let has_ready = members.iter().any(is_ready);
        members.iter().copied().filter(|it| !has_ready || is_ready(it)).collect()
    }

    /// musl tries no search domain for a name with a dot, so the client's group is tried here.
    fn bare(&self, name: &str) -> Option<(Kind, &Holders)> {
        let group = self.member.names.first().and_then(|it| group_of(it));
        let in_group =
            group.and_then(|it| self.holders(Kind::Whole, &format!("{name}.{it}"), false));
        let found = in_group.or_else(|| self.first_of_kinds(name, false));
        found.or_else(|| self.in_namespace(name)).or_else(|| self.job(name))
    }

    /// The id of a job begins with its namespace, so `shop.report` is also `report.shop` and `report`.
    fn job(&self, name: &str) -> Option<(Kind, &Holders)> {
        let namespace = &*self.member.namespace;
        let id = format!("{namespace}.{}", before(name, namespace).unwrap_or(name));
        self.holders(Kind::Whole, &id, false).filter(|it| !it.1.keys().any(Service::is_app))
    }

    /// A job is in no group of apps, so it gets the names at the top of its namespace.
    fn in_namespace(&self, name: &str) -> Option<(Kind, &Holders)> {
        let whole = format!("{name}.{}", self.member.namespace);
        self.holders(Kind::Whole, &whole, false).filter(|_| !Service::of(self.member).is_app())
    }

    fn in_zone(&self, name: &str) -> Option<(Kind, &Holders)> {
        self.first_of_kinds(name, true)
    }

    fn first_of_kinds(&self, name: &str, is_in_zone: bool) -> Option<(Kind, &Holders)> {
        let kinds = [Kind::Whole, Kind::InNetwork, Kind::Short, Kind::Hostname];
        kinds.into_iter().find_map(|kind| self.holders(kind, name, is_in_zone))
    }

    /// Another namespace can open itself to the client unasked. So it has only the names that it owns, and only in
    /// our zone: it could otherwise take those of the client's database or of a public server.
    fn holders(&self, kind: Kind, name: &str, is_in_zone: bool) -> Option<(Kind, &Holders)> {
        let may_have = |namespace: &str| {
            let owns = namespace == UNRESTRICTED || below(name, namespace).is_some();
            let is_owned = match kind {
                Kind::Whole => owns && (namespace == UNRESTRICTED || name != namespace),
                Kind::Parent => owns,
                Kind::InNetwork | Kind::Short | Kind::Hostname => false,
            };
            namespace == self.member.namespace || is_in_zone && is_owned
        };
        let mut groups = self.reach.iter().filter(|it| may_have(namespace_of(it)));
        let holders =
            groups.find_map(|it| self.index.names.get(&(it.clone(), kind, name.to_owned())));
        Some((kind, holders?))
    }

    /// Addresses of the pools are never asked for upstream.
    fn reverse(&self, address: Ipv4Addr) -> Option<Answer> {
        if let Some(service) = self.index.services.get(&address) {
            let has = |group: &Group| {
                let key = (group.clone(), Kind::Whole, service.name.clone());
                self.index.names.get(&key).is_some_and(|it| it.contains_key(service))
            };
            let name = self.reach.iter().any(has).then(|| format!("{}.", service.name));
            return Some(Answer::of_pointer(name));
        }
        let is_ours = self.index.pools.iter().any(|it| it.contains(&address));
        is_ours.then(|| Answer::of_pointer(self.reached(address).map(instance_name)))
    }

    /// The name that a reverse lookup gives.
    fn find_instance(&self, name: &str) -> Option<Answer> {
        let address = name.split('.').next()?.replace('-', ".").parse().ok()?;
        (instance_name(self.reached(address)?) == name).then(|| Answer::of_address(address.into()))
    }

    fn reached(&self, address: Ipv4Addr) -> Option<&Member> {
        let member = self.index.members.get(&address)?;
        Group::of_member(member).any(|it| self.reach.contains(&it)).then_some(member)
    }
}

/// `db.shop` of `db.shop.marathon.meros.internal.`. Networks span frameworks, so any label will do for that.
fn in_framework(name: &str) -> Option<&str> {
    Some(before(name, SERVICE_ZONE)?.rsplit_once('.')?.0)
}

/// `10-200-0-2.db.meros.internal.`
fn instance_name(member: &Member) -> String {
    let address = Ipv4Addr::from(member.address).to_string().replace('.', "-");
    let service = member.names.first().and_then(|it| it.split('.').next());
    format!("{address}.{}.{SERVICE_ZONE}", service.unwrap_or("task"))
}

#[cfg(test)]
mod tests;
