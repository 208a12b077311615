//! Decides which subnet of the pools a host gets.
//!
//! A host that was cut off may still route a subnet to its last owner, so one is reused as late as possible: first come
//! those that were never assigned, then the free ones in turn, and last those that were released recently.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;
use std::sync::Arc;

use meros_networks::{Ipv4Net, overlap};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::kinds::network_host::NetworkHost;
use crate::kinds::network_pool::NetworkPool;
use crate::{Key, Object, Spec, Table};

/// The most subnets of a host.
pub const SUBNETS_MAX: usize = 256;
/// So many released subnets of a pool are remembered.
const RELEASED_MAX: usize = 256;

/// The changes of one transaction.
pub struct Ledger<'a> {
    table: &'a Table,
    pools: Vec<Pool>,
    /// The hosts that have changed. `None`: it is removed.
    hosts: BTreeMap<String, Option<Vec<Ipv4Net>>>,
    /// Read only when a subnet must be reused.
    assigned: Option<BTreeSet<Ipv4Net>>,
}

/// The status of a pool. Subnets are numbered from 0.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
struct Status {
    assigned: u32,
    /// The subnets from this one on were never assigned.
    unused: u32,
    /// Where the search for a free one continues.
    next: u32,
    /// Oldest first.
    released: Vec<u32>,
}

struct Pool {
    object: Arc<Object>,
    net: Ipv4Net,
    subnet_length: u8,
    status: Status,
}

impl<'a> Ledger<'a> {
    /// Without any change.
    pub fn new(table: &'a Table) -> Self {
        let pools = table.list(NetworkPool::KIND.name, None).filter_map(|object| {
            let spec = object.spec::<NetworkPool>().filter(|it| it.validate().is_ok())?;
            let (net, status) = (spec.net()?, Status::deserialize(&object.status).ok()?);
            Some(Pool {
                object: Arc::clone(object),
                net,
                subnet_length: spec.subnet_length,
                status,
            })
        });
        Self { table, pools: pools.collect(), hosts: BTreeMap::new(), assigned: None }
    }

    /// The status of a new pool.
    pub fn unused() -> Value {
        json!(Status::default())
    }

    /// Gives a host further subnets, until it has `wanted`. None overlaps what is `unusable` there.
    ///
    /// # Errors
    /// Why it has fewer.
    pub fn assign(
        &mut self,
        host: &str,
        wanted: usize,
        unusable: &[Ipv4Net],
    ) -> Result<(), String> {
        for _ in self.subnets_of(host).len()..wanted.min(SUBNETS_MAX) {
            let subnet = self.take(unusable).ok_or_else(|| {
                let which = if unusable.is_empty() { "" } else { " that this host can use" };
                format!("the network pools have no free subnet{which}: add one with `meros network pool add`")
            })?;
            if let Some(assigned) = &mut self.assigned {
                assigned.insert(subnet);
            }
            let subnets = [self.subnets_of(host), vec![subnet]].concat();
            self.hosts.insert(host.to_owned(), Some(subnets));
        }
        match wanted <= SUBNETS_MAX {
            true => Ok(()),
            false => Err(format!("an agent gets at most {SUBNETS_MAX} subnets")),
        }
    }

    /// Gives a host those of `claimed` that are free subnets of a pool. A restored backup lacks later assignments.
    pub fn adopt(&mut self, host: &str, claimed: &[Ipv4Net]) {
        let (mut subnets, mut assigned) = (self.subnets_of(host), self.take_assigned());
        let before = subnets.len();
        for subnet in claimed {
            let has_it =
                |it: &&mut Pool| it.net.contains(subnet) && it.subnet_length == subnet.prefix_len();
            if let Some(pool) = self.pools.iter_mut().find(has_it)
                && subnets.len() < SUBNETS_MAX
                && assigned.insert(*subnet)
            {
                pool.adopt(*subnet);
                subnets.push(*subnet);
            }
        }
        self.assigned = Some(assigned);
        if subnets.len() > before {
            self.hosts.insert(host.to_owned(), Some(subnets));
        }
    }

    /// Frees these subnets of a host.
    pub fn give_back(&mut self, host: &str, subnets: &[Ipv4Net]) {
        let (freed, kept): (Vec<_>, _) =
            self.subnets_of(host).into_iter().partition(|it| subnets.contains(it));
        if !freed.is_empty() {
            self.assigned = None;
            self.hosts.insert(host.to_owned(), Some(kept));
        }
        for subnet in freed {
            if let Some(pool) = self.pools.iter_mut().find(|it| it.net.contains(&subnet)) {
                pool.release(subnet);
            }
        }
    }

    /// Frees all subnets of a host, and forgets it.
    pub fn release(&mut self, host: &str) {
        self.give_back(host, &self.subnets_of(host));
        if self.table.get(&Key::of::<NetworkHost>("", host)).is_some() {
            self.hosts.insert(host.to_owned(), None);
        }
    }

    /// The objects to put, some of them unchanged, and those to remove.
    pub fn finish(self) -> (Vec<Object>, Vec<Key>) {
        let pool = |it: Pool| Object { status: json!(it.status), ..Object::clone(&it.object) };
        let (mut put, mut removed) = (Vec::from_iter(self.pools.into_iter().map(pool)), Vec::new());
        for (host, subnets) in self.hosts {
            let key = Key::of::<NetworkHost>("", &host);
            let texts = subnets.map(|it| it.iter().map(Ipv4Net::to_string).collect());
            match texts.map(|subnets| json!(NetworkHost { subnets })) {
                None => removed.push(key),
                Some(spec) => put.push(Object { key, spec, ..Object::default() }),
            }
        }
        (put, removed)
    }

    fn subnets_of(&self, host: &str) -> Vec<Ipv4Net> {
        let stored = || self.table.spec::<NetworkHost>("", host).unwrap_or_default().nets();
        self.hosts.get(host).map_or_else(stored, |it| it.clone().unwrap_or_default())
    }

    fn take_assigned(&mut self) -> BTreeSet<Ipv4Net> {
        self.assigned.take().unwrap_or_else(|| {
            let stored = self.table.list(NetworkHost::KIND.name, None).map(|it| &it.key.name);
            stored.chain(self.hosts.keys()).flat_map(|it| self.subnets_of(it)).collect()
        })
    }

    fn take(&mut self, unusable: &[Ipv4Net]) -> Option<Ipv4Net> {
        let fits = |subnet: Ipv4Net| !unusable.iter().any(|it| overlap(*it, subnet));
        let is_open = |pool: &&mut Pool| !unusable.iter().any(|it| it.contains(&pool.net));
        if let Some(subnet) =
            self.pools.iter_mut().filter(is_open).find_map(|it| it.take_unused(fits))
        {
            return Some(subnet);
        }
        if self.pools.iter().any(Pool::has_forgotten_subnet) {
            let assigned = self.take_assigned();
            let assigned = self.assigned.insert(assigned);
            let mut pools =
                self.pools.iter_mut().filter(is_open).filter(|it| it.has_forgotten_subnet());
            if let Some(subnet) =
                pools.find_map(|pool| pool.take_next(|it| fits(it) && !assigned.contains(&it)))
            {
                return Some(subnet);
            }
        }
        self.pools.iter_mut().find_map(|it| it.take_released(fits))
    }
}

impl Pool {
    fn count(&self) -> u32 {
        1 << (self.subnet_length - self.net.prefix_len())
    }

    fn subnet(&self, number: u32) -> Ipv4Net {
        let first = u32::from(self.net.network()) + (number << (32 - self.subnet_length));
        Ipv4Net::new_assert(Ipv4Addr::from(first), self.subnet_length)
    }

    /// Whether one is free that wasn't released recently.
    fn has_forgotten_subnet(&self) -> bool {
        self.status.assigned as usize + self.status.released.len() < self.count() as usize
    }

    fn take(&mut self, number: u32) -> Ipv4Net {
        self.status.assigned += 1;
        self.subnet(number)
    }

    /// Those that it passes over count as forgotten.
    fn take_unused(&mut self, fits: impl Fn(Ipv4Net) -> bool) -> Option<Ipv4Net> {
        let number = (self.status.unused..self.count()).find(|it| fits(self.subnet(*it)))?;
        self.status.unused = number + 1;
        Some(self.take(number))
    }

    fn take_next(&mut self, fits: impl Fn(Ipv4Net) -> bool) -> Option<Ipv4Net> {
        let Status { next, unused, released, .. } = &self.status;
        let mut numbers = (*next..*unused).chain(0..*next);
        let number = numbers.find(|it| fits(self.subnet(*it)) && !released.contains(it))?;
        self.status.next = number + 1;
        Some(self.take(number))
    }

    fn take_released(&mut self, fits: impl Fn(Ipv4Net) -> bool) -> Option<Ipv4Net> {
        let oldest = self.status.released.iter().position(|it| fits(self.subnet(*it)))?;
        let number = self.status.released.remove(oldest);
        Some(self.take(number))
    }

    fn number_of(&self, subnet: Ipv4Net) -> u32 {
        (u32::from(subnet.network()) - u32::from(self.net.network())) >> (32 - self.subnet_length)
    }

    /// The unused ones before it are assigned last, since other hosts may claim them.
    fn adopt(&mut self, subnet: Ipv4Net) {
        let number = self.number_of(subnet);
        self.status.assigned += 1;
        self.status.unused = self.status.unused.max(number + 1);
        self.status.released.retain(|it| *it != number);
    }

    fn release(&mut self, subnet: Ipv4Net) {
        let number = self.number_of(subnet);
        let Status { assigned, released, .. } = &mut self.status;
        *assigned = assigned.saturating_sub(1);
        released.push(number);
        released.drain(..released.len().saturating_sub(RELEASED_MAX));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Event;

    fn add_pool(table: &mut Table, name: &str, cidr: &str) {
        let (key, spec) = (Key::of::<NetworkPool>("", name), json!(NetworkPool::of(cidr).unwrap()));
        let object = Object { key, spec, status: Ledger::unused(), ..Object::default() };
        table.apply(&Event::Put(object.into()));
    }

    fn change<T>(table: &mut Table, decide: impl FnOnce(&mut Ledger<'_>) -> T) -> T {
        let mut ledger = Ledger::new(table);
        let result = decide(&mut ledger);
        let (put, removed) = ledger.finish();
        put.into_iter().for_each(|it| table.apply(&Event::Put(it.into())));
        removed.into_iter().for_each(|it| table.apply(&Event::Remove(it)));
        result
    }

    fn assign(table: &mut Table, host: &str, wanted: usize) -> Result<String, String> {
        change(table, |it| it.assign(host, wanted, &[]))?;
        Ok(table.spec::<NetworkHost>("", host).unwrap().subnets.join(" "))
    }

    #[test]
    fn subnets_are_reused_last_and_in_the_order_of_their_release() {
        let mut table = Table::default();
        add_pool(&mut table, "a", "10.0.0.0/24");
        assert_eq!(assign(&mut table, "1", 1).unwrap(), "10.0.0.0/26");
        assert_eq!(assign(&mut table, "2", 2).unwrap(), "10.0.0.64/26 10.0.0.128/26");
        assert_eq!(assign(&mut table, "1", 1).unwrap(), "10.0.0.0/26");
        change(&mut table, |it| ["2", "1", "2", "unknown"].map(|host| it.release(host)));
        assert!(table.spec::<NetworkHost>("", "1").is_none());
        add_pool(&mut table, "b", "10.9.0.0/26");
        let all = "10.0.0.192/26 10.9.0.0/26 10.0.0.64/26 10.0.0.128/26 10.0.0.0/26";
        assert_eq!(assign(&mut table, "3", 5).unwrap(), all);
        assert!(assign(&mut table, "4", 1).unwrap_err().contains("no free subnet"));
    }

    #[test]
    fn a_host_exchanges_a_subnet_that_it_cannot_use_and_others_get_what_it_passes_over() {
        let mut table = Table::default();
        add_pool(&mut table, "a", "10.0.0.0/24");
        assign(&mut table, "1", 1).unwrap();
        let unusable = ["10.0.0.0/25", "10.0.0.200/32"].map(|it| it.parse().unwrap());
        let refusal = change(&mut table, |it| {
            it.give_back("1", &["10.0.0.0/26".parse().unwrap()]);
            it.assign("1", 2, &unusable)
        });
        assert!(refusal.unwrap_err().contains("that this host can use"));
        assert_eq!(assign(&mut table, "1", 1).unwrap(), "10.0.0.128/26");
        assert_eq!(assign(&mut table, "2", 3).unwrap(), "10.0.0.192/26 10.0.0.64/26 10.0.0.0/26");
    }

    #[test]
    fn a_host_keeps_the_subnets_that_it_claims_if_they_are_free() {
        let mut table = Table::default();
        add_pool(&mut table, "a", "10.0.0.0/24");
        assign(&mut table, "1", 1).unwrap();
        let claimed =
            ["10.0.0.128/26", "10.0.0.0/26", "10.0.0.64/27", "10.9.0.0/26", "10.0.0.128/26"];
        change(&mut table, |it| it.adopt("2", &claimed.map(|it| it.parse().unwrap())));
        assert_eq!(assign(&mut table, "2", 1).unwrap(), "10.0.0.128/26");
        assert_eq!(assign(&mut table, "3", 2).unwrap(), "10.0.0.192/26 10.0.0.64/26");
        assert!(assign(&mut table, "4", 1).is_err());
    }

    #[test]
    fn no_subnet_is_assigned_twice_when_releases_are_forgotten() {
        let mut table = Table::default();
        add_pool(&mut table, "a", "10.0.0.0/16");
        for host in ["1", "2", "3", "4"] {
            assign(&mut table, host, SUBNETS_MAX).unwrap();
        }
        assert!(assign(&mut table, "1", SUBNETS_MAX + 1).unwrap_err().contains("at most"));
        let subnets = |table: &mut Table, host| assign(table, host, SUBNETS_MAX).unwrap();
        let [second, fourth] = ["2", "4"].map(|host| subnets(&mut table, host));
        change(&mut table, |it| ["4", "2"].map(|host| it.release(host)));
        assert_eq!(["5", "6"].map(|host| subnets(&mut table, host)), [fourth, second]);
        assert!(assign(&mut table, "7", 1).is_err());
    }
}
