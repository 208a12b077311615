//! The addresses of services, which lead to their members on every port. Only this host's members can use them.
//!
//! A service's ready members have consecutive slots, and so have its others. Its address leads to a chain that
//! draws one of so many slots. The last member fills the slot of one that leaves, so a change costs a few elements.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;
use std::process::{Command, Stdio};

use ipnet::Ipv4Net;

use super::script::{Entry, Item, commands, element};
use super::skeleton::FORWARD_CHAIN;
use crate::cluster::ledger::Ledger;
use crate::cluster::{LINKS, TABLE};
use crate::order::{SERVICE_ADDRESSES, SLOT, SLOT_TYPE, UNSERVED, repeated_nat_chain};

/// Each address with its service's id as a comment. Only the next agent reads it.
const IDS: &str = "service_ids";
/// The first slot of the members that aren't ready, and of those that are.
const FIRST_SLOTS: [usize; 2] = [1 << 24, 0];

/// Changes take effect with the next change or reconciliation of the network.
#[derive(Debug)]
pub struct ServiceTable {
    range: Option<Ipv4Net>,
    ledger: Ledger<Item, String>,
    /// With each member's position in its list.
    backends: BTreeMap<Ipv4Addr, (Backend, usize)>,
    /// By address and id: the members that aren't ready, and those that are.
    services: BTreeMap<(Ipv4Addr, u64), [Vec<Ipv4Addr>; 2]>,
    /// The members that each address has lost.
    departed: BTreeMap<Ipv4Addr, BTreeSet<Ipv4Addr>>,
}

/// A member's part in a service.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Backend {
    pub service: Ipv4Addr,
    /// Names the service to the next agent.
    pub id: u64,
    /// The others get connections only while none is.
    pub is_ready: bool,
}

impl ServiceTable {
    pub(in crate::cluster) fn new() -> Self {
        Self {
            range: None,
            ledger: Ledger::new(),
            backends: BTreeMap::new(),
            services: BTreeMap::new(),
            departed: BTreeMap::new(),
        }
    }

    /// Call it before the first reconciliation. Returns the addresses that an earlier agent has left in the kernel,
    /// by id. Connections to what is unused of `range` are refused. Blocks.
    pub fn take_over(&mut self, range: Ipv4Net) -> BTreeMap<u64, Ipv4Addr> {
        self.range = Some(range);
        Self::in_kernel()
    }

    /// The addresses that the kernel translates, by id. Blocks.
    pub fn in_kernel() -> BTreeMap<u64, Ipv4Addr> {
        let mut nft = Command::new("nft");
        nft.args(["list", "set"]).args(TABLE.split(' ')).arg(IDS).stdin(Stdio::null());
        nft.output().map(|it| ids_in(&String::from_utf8_lossy(&it.stdout))).unwrap_or_default()
    }

    pub fn set(&mut self, member: Ipv4Addr, backend: Option<Backend>) {
        let old = self.backends.get(&member).copied();
        if old.map(|it| it.0) == backend {
            return;
        }
        if let Some((old, position)) = old {
            self.remove(member, old, position);
            let has_ready = self
                .services
                .get(&(old.service, old.id))
                .is_some_and(|[_, ready]| !ready.is_empty());
            if backend.is_none_or(|it| it.service != old.service || (has_ready && !it.is_ready)) {
                self.departed.entry(old.service).or_default().insert(member);
            }
        }
        backend.into_iter().for_each(|it| self.add(member, it));
    }

    /// Adds everything to a table that has only the skeleton.
    pub(in crate::cluster) fn whole_script(&mut self, gateway: Ipv4Addr) -> String {
        (self.ledger, self.services) = (Ledger::new(), BTreeMap::new());
        for (member, (backend, _)) in std::mem::take(&mut self.backends) {
            self.add(member, backend);
        }
        let refusals = self.range.map(|range| {
            let unused = format!("ip daddr {range} iifname \"{LINKS}*\"");
            format!("{unused} meta l4proto tcp reject with tcp reset\n{unused} reject")
        });
        let rule = format!("iifname \"{LINKS}*\" ip daddr vmap @services");
        let to_services = repeated_nat_chain("to_services", "prerouting", SERVICE_ADDRESSES, &rule);
        // Resolvers give up at once if the port is unreachable. Without an answer they ask the next agent.
        format!(
            "table {TABLE} {{
                set {IDS} {{ type ipv4_addr; }}
                map services {{ type ipv4_addr : verdict; }}
                map backends {{ type ipv4_addr . {SLOT_TYPE} : ipv4_addr; }}
                {to_services}
                chain {FORWARD_CHAIN} {{
                    {}
                }}
                chain no_name_server {{
                    type filter hook output priority {UNSERVED}
                    oifname \"{LINKS}*\" icmp type destination-unreachable ct protocol udp \
                        ct original ip daddr {gateway} ct original proto-dst 53 drop
                }}
            }}\n{}",
            refusals.unwrap_or_default(),
            self.take_script()
        )
    }

    /// The commands for what has changed since the last script.
    pub(in crate::cluster) fn take_script(&mut self) -> String {
        commands(&self.ledger.take_differences())
    }

    /// The members that each address has lost, or has ceased to use. UDP flows would stay with them.
    pub(in crate::cluster) fn take_departed(&mut self) -> BTreeMap<Ipv4Addr, BTreeSet<Ipv4Addr>> {
        std::mem::take(&mut self.departed)
    }

    fn add(&mut self, member: Ipv4Addr, backend: Backend) {
        let lists = self.services.entry((backend.service, backend.id)).or_default();
        self.ledger.remove(dispatch(backend, lists));
        let list = &mut lists[usize::from(backend.is_ready)];
        self.ledger.add([slot(backend, list.len(), member)]);
        self.backends.insert(member, (backend, list.len()));
        list.push(member);
        self.ledger.add(dispatch(backend, lists));
    }

    fn remove(&mut self, member: Ipv4Addr, backend: Backend, position: usize) {
        let key = (backend.service, backend.id);
        let Some(lists) = self.services.get_mut(&key) else { return };
        self.ledger.remove(dispatch(backend, lists));
        let list = &mut lists[usize::from(backend.is_ready)];
        list.swap_remove(position);
        self.backends.remove(&member);
        self.ledger.remove([slot(backend, position, member)]);
        if let Some(&moved) = list.get(position) {
            self.ledger.remove([slot(backend, list.len(), moved)]);
            self.ledger.add([slot(backend, position, moved)]);
            self.backends.insert(moved, (backend, position));
        }
        self.ledger.add(dispatch(backend, lists));
        if lists.iter().all(Vec::is_empty) {
            self.services.remove(&key);
        }
    }
}

/// What leads a service's address to its slots.
fn dispatch(Backend { service, id, .. }: Backend, lists: &[Vec<Ipv4Addr>; 2]) -> Vec<Entry> {
    let used = lists.iter().map(Vec::len).zip(FIRST_SLOTS).rfind(|(count, _)| *count > 0);
    let Some((count, first)) = used else { return Vec::new() };
    let chain = format!("draw_{count}_from_{first}");
    let rule = format!(
        "{SLOT} set numgen random mod {count} offset {first} dnat ip to ip daddr . {SLOT} map @backends"
    );
    vec![
        element("services", service, format!("goto {chain}")),
        element(IDS, format!("{service} comment \"{id}\""), ""),
        (Item::Chain(chain), rule),
    ]
}

fn slot(backend: Backend, position: usize, member: Ipv4Addr) -> Entry {
    let number = FIRST_SLOTS[usize::from(backend.is_ready)] + position;
    element("backends", format!("{} . {number}", backend.service), member)
}

fn ids_in(listing: &str) -> BTreeMap<u64, Ipv4Addr> {
    let words = Vec::from_iter(listing.split_whitespace().map(|it| it.trim_matches(['"', ','])));
    let entry = |words: &[&str]| Some((words[2].parse().ok()?, words[0].parse().ok()?));
    words.windows(3).filter(|it| it[1] == "comment").filter_map(entry).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn connections_go_to_ready_members_if_there_are_any_and_slots_stay_consecutive() {
        let (mut table, service) = (ServiceTable::new(), Ipv4Addr::new(240, 0, 0, 1));
        let mut set = |number: u8, is_ready: Option<bool>| {
            let backend = is_ready.map(|is_ready| Backend { service, id: 7, is_ready });
            table.set([10, 0, 0, number].into(), backend);
            table.take_script()
        };
        assert!(set(2, Some(false)).contains("240.0.0.1 : goto draw_1_from_16777216"));
        assert!(set(3, Some(true)).contains("240.0.0.1 : goto draw_1_from_0"));
        assert!(!set(4, Some(false)).contains("services"));
        assert!(set(2, Some(true)).contains("240.0.0.1 : goto draw_2_from_0"));
        assert_eq!(set(2, Some(true)), "");
        let script = set(3, None);
        assert!(
            script.contains("240.0.0.1 . 0 : 10.0.0.2") && script.contains("goto draw_1_from_0")
        );
        assert!(set(2, None).contains("goto draw_1_from_16777216"));
        assert!(!set(4, None).contains("add "));
        assert!(table.services.is_empty() && table.take_departed()[&service].len() == 3);
    }

    #[test]
    fn ids_are_read_from_a_listing() {
        let listing = "elements = { 240.0.0.1 comment \"7\",\n\t 240.0.0.3 comment \"8\" }";
        let expected = [(7, [240, 0, 0, 1].into()), (8, [240, 0, 0, 3].into())];
        assert_eq!(ids_in(listing), expected.into());
    }
}
