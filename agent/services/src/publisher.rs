//! Gives services their addresses, and passes the view on to the DNS server.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::net::Ipv4Addr;

use ipnet::Ipv4Net;
use meros_agent_network::{Backend, ServiceTable, gateway};
use meros_networks::{Change, Located, View};

use crate::addresses::VirtualAddresses;
use crate::dns::Resolver;
use crate::members::{Index, Members, Service};

/// For each batch of changes, call [`route`](Self::route), apply them to the kernel, and call
/// [`publish`](Self::publish). The first batch has the whole view. Both may block.
pub struct MemberNames {
    resolver: Resolver,
    addresses: VirtualAddresses,
    /// Those that have an address, with the number of their members.
    services: HashMap<Service, usize>,
    members: HashMap<Ipv4Addr, Service>,
    /// Changes of addresses that the kernel may not have yet.
    unconfirmed: BTreeMap<Service, Option<Ipv4Addr>>,
    /// The hosts whose members count as not ready.
    silent: BTreeSet<String>,
    is_recovered: bool,
    name_server: Option<Ipv4Addr>,
}

impl MemberNames {
    /// Services get addresses of `range` that the load balancer doesn't use.
    pub fn new(resolver: Resolver, range: Ipv4Net) -> Self {
        Self {
            addresses: VirtualAddresses::new(range, resolver.used_addresses()),
            resolver,
            services: HashMap::new(),
            members: HashMap::new(),
            unconfirmed: BTreeMap::new(),
            silent: BTreeSet::new(),
            is_recovered: false,
            name_server: None,
        }
    }

    /// The DNS server for members; `None` leaves them the host's.
    pub fn name_server(&self) -> Option<Ipv4Addr> {
        self.name_server
    }

    /// `silent` are the hosts that don't answer through the tunnel. Returns whether the kernel has to learn anything.
    pub fn route(
        &mut self,
        view: &View,
        changes: &[Change],
        silent: BTreeSet<String>,
        table: &mut ServiceTable,
    ) -> bool {
        if !std::mem::replace(&mut self.is_recovered, true) {
            *self.resolver.members().write() = Index::default();
            let former = table.take_over(self.addresses.range()).into_iter();
            self.addresses.prefer(former.map(|(id, address)| (id.to_string(), address)).collect());
        }
        // Leaving comes last, so that a service keeps its address when its only member is replaced.
        let mut left = Vec::new();
        let changed = changes.iter().filter_map(|it| match it {
            Change::Member { address, .. } => Some(*address),
            _ => None,
        });
        let former = std::mem::replace(&mut self.silent, silent);
        let hosts = former.symmetric_difference(&self.silent);
        let affected = Vec::from_iter(hosts.flat_map(|it| view.addresses_on(it)));
        for address in changed.chain(affected.iter().copied()) {
            left.extend(self.members.remove(&address));
            let found = view.members().get(&address).filter(|it| !it.member.names.is_empty());
            let backend = found.and_then(|Located { host, member }| {
                let service = Service::of(member);
                let is_silent = host.as_ref().is_some_and(|it| self.silent.contains(it));
                let (id, is_ready) = (service.id(), member.ready && !is_silent);
                Some(Backend { service: self.join(address, service)?, id, is_ready })
            });
            table.set(address, backend);
        }
        left.into_iter().for_each(|it| self.leave(it));
        !changes.is_empty() || !affected.is_empty()
    }

    /// A first packet that finds no rule is refused, so DNS has an address only once it `is_in_kernel`.
    pub fn publish(&mut self, view: &View, changes: &[Change], is_in_kernel: bool) {
        let mut index = self.resolver.members().write();
        index.apply(view, changes);
        for (service, address) in &self.unconfirmed {
            index.set_address(service, address.filter(|_| is_in_kernel));
        }
        drop(index);
        if is_in_kernel {
            self.unconfirmed.clear();
        }
        // The gateway is on the host only after a reconciliation.
        if let Some(gateway) = gateway(view.assignment())
            && (changes.contains(&Change::Assignment) || self.name_server.is_none())
        {
            self.name_server = self.resolver.on_bridge(gateway.into());
        }
        self.resolver.fallback().take_over();
    }

    /// `None` if the range is used up. The service's name then has the addresses of its members.
    fn join(&mut self, member: Ipv4Addr, service: Service) -> Option<Ipv4Addr> {
        let (address, is_new) = self.addresses.assign(&service.id().to_string())?;
        if is_new {
            self.unconfirmed.insert(service.clone(), Some(address));
        }
        *self.services.entry(service.clone()).or_default() += 1;
        self.members.insert(member, service);
        Some(address)
    }

    fn leave(&mut self, service: Service) {
        if let Some(count @ 2..) = self.services.get_mut(&service) {
            *count -= 1;
            return;
        }
        self.services.remove(&service);
        self.addresses.release(&service.id().to_string());
        self.unconfirmed.insert(service, None);
    }
}

impl Members {
    /// Those of an agent that has ended, with the addresses that it has left in the kernel. Blocks.
    pub(crate) fn of_saved(view: &View) -> Self {
        let (members, addresses) = (Self::default(), ServiceTable::in_kernel());
        let added = view.members().keys().map(|it| Change::Member { address: *it, before: None });
        let mut index = members.write();
        index.apply(view, &Vec::from_iter(added.chain([Change::Assignment, Change::Policy])));
        for service in view.members().values().map(|it| Service::of(&it.member)) {
            index.set_address(&service, addresses.get(&service.id()).copied());
        }
        drop(index);
        members
    }
}
