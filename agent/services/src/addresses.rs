//! Gives each service name a virtual address.
//!
//! The address is a hash of the name, so a service that comes back has the same one. Hosts may
//! differ after a collision, which does no harm: each resolves names itself.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;
use std::sync::{Arc, Mutex, MutexGuard};

use ipnet::Ipv4Net;
use meros_runtime::sync::lock;
use meros_services::addresses::candidates;

/// The addresses that are taken on this host, by the balancer and by the services in the cluster's networks.
pub(crate) type Used = Arc<Mutex<BTreeSet<Ipv4Addr>>>;

pub(crate) struct VirtualAddresses {
    range: Ipv4Net,
    by_name: BTreeMap<String, Ipv4Addr>,
    used: Used,
    /// What an earlier agent assigned. Clients may still use it.
    preferred: BTreeMap<String, Ipv4Addr>,
}

impl VirtualAddresses {
    pub(crate) fn new(range: Ipv4Net, used: Used) -> Self {
        Self { range, by_name: BTreeMap::new(), used, preferred: BTreeMap::new() }
    }

    pub(crate) fn range(&self) -> Ipv4Net {
        self.range
    }

    pub(crate) fn prefer(&mut self, addresses: BTreeMap<String, Ipv4Addr>) {
        self.preferred = addresses;
    }

    pub(crate) fn get(&self, name: &str) -> Option<Ipv4Addr> {
        self.by_name.get(name).copied()
    }

    /// The name's address, and whether it is new; `None` if the range is used up.
    pub(crate) fn assign(&mut self, name: &str) -> Option<(Ipv4Addr, bool)> {
        if let Some(address) = self.get(name) {
            return Some((address, false));
        }
        let hashed = candidates(name, self.range.network(), self.range.broadcast());
        let preferred = self.preferred.remove(name).filter(|it| self.range.contains(it));
        let address = preferred.into_iter().chain(hashed).find(|it| self.used().insert(*it))?;
        self.by_name.insert(name.to_owned(), address);
        Some((address, true))
    }

    /// Whether it had an address.
    pub(crate) fn release(&mut self, name: &str) -> bool {
        self.by_name.remove(name).is_some_and(|address| self.used().remove(&address))
    }

    fn used(&self) -> MutexGuard<'_, BTreeSet<Ipv4Addr>> {
        lock(&self.used)
    }
}

impl Drop for VirtualAddresses {
    fn drop(&mut self) {
        self.by_name.values().for_each(|address| _ = self.used().remove(address));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn colliding_names_get_different_addresses_and_keep_them_across_a_restart() {
        let range = "240.0.0.0/29".parse().unwrap();
        let names = ["a", "b", "c", "d", "e", "f"];
        let mut first = VirtualAddresses::new(range, Used::default());
        let given = BTreeSet::from_iter(names.map(|name| first.assign(name).unwrap().0));
        assert_eq!(given, range.hosts().collect());
        assert_eq!(first.assign("g"), None);
        assert_eq!(VirtualAddresses::new(range, Arc::clone(&first.used)).assign("g"), None);

        let mut second = VirtualAddresses::new(range, Used::default());
        second.prefer(first.by_name.clone());
        for name in names.into_iter().rev() {
            assert_eq!(second.assign(name).map(|it| it.0), first.get(name), "{name}");
        }
        assert!(second.release("a") && second.assign("g").is_some());
    }
}
