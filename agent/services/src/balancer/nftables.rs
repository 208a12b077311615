//! The load balancer's nftables table. Everything here blocks.
//!
//! A service has no rule or chain of its own, only elements of hash maps, so adding one costs the
//! same however many exist. A map's key ends with a slot number. There is one rule for each size of
//! pool in use: it draws a slot number from a range that only pools of that size have.
//!
//! The host needs a default route for its own programs to reach a virtual address, because the
//! kernel looks for a route before it translates the destination.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write;
use std::io;
use std::net::{Ipv4Addr, SocketAddr, SocketAddrV4};
use std::sync::Arc;

use ipnet::Ipv4Net;
use meros_agent_network::order::{
    BALANCED, BALANCER, BALANCER_SOURCES, MEMBER_TTLS, PUBLIC, SLOT, UNSERVED, repeated_nat_chain,
};
use meros_agent_network::{
    Opening, Table, Unanswered, for_containers, forget_udp_flows, keep_forwarding,
    release_forwarding, run_nft,
};
use meros_runtime::spawn::spawn_blocking;
use meros_services::routes::Protocol;
use tracing::{info, warn};

use super::pool::Pool;
use super::routes::ANY_PORT;

/// Devices that lead only to containers of this host. A name like Docker's `br-*` may also be the LAN's.
const BRIDGES: [&str; 2] = ["meros*", "docker0"];
/// A slot number has its pool's size in the upper 16 bits, below this flag.
const AFFINITY: u32 = 1 << 31;
const SLOTS_MAX: usize = (1 << 15) - 1;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Destination {
    /// `None`: all addresses of the host but loopback.
    pub(super) address: Option<Ipv4Addr>,
    pub(super) port: u16,
    pub(super) protocol: Protocol,
}

pub(super) struct Nftables {
    table: Table,
    here: SocketAddr,
    range: Ipv4Net,
    pools: BTreeMap<Destination, Arc<Pool>>,
    /// What the kernel has for the destinations that changed since the last commit.
    committed: BTreeMap<Destination, Option<Arc<Pool>>>,
    /// For each chain, how many pools need the rule for each range of slot numbers.
    rules: BTreeMap<String, BTreeMap<u32, usize>>,
    changed_chains: BTreeSet<String>,
    status: Status,
    unanswered: Unanswered,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Status {
    /// The kernel may have an earlier agent's table.
    Inherited,
    Absent,
    Installed,
    Failed,
}

/// A set or map, a key, and a map's value.
type Elements = BTreeMap<(String, String), Option<String>>;

impl Nftables {
    /// The table is named after the agent's port, so that a successor replaces it.
    pub(super) fn new(here: SocketAddr, range: Ipv4Net) -> Self {
        let name = format!("ip meros_services_{}", here.port());
        let opening = Opening::for_balancer(&name);
        Self {
            table: Table::new(name, "own").with_opening(opening),
            here,
            range,
            pools: BTreeMap::new(),
            committed: BTreeMap::new(),
            rules: BTreeMap::new(),
            changed_chains: BTreeSet::new(),
            status: Status::Inherited,
            unanswered: Unanswered::default(),
        }
    }

    /// Whether the kernel would take the table.
    pub(super) fn check(&self) -> io::Result<()> {
        let rules = [1 << 16, AFFINITY | 1 << 16].map(|first| self.rule("addresses_tcp", first));
        run_nft(&["--check"], &(self.skeleton() + &rules.concat()))
    }

    pub(super) fn table(&self) -> Table {
        self.table.clone()
    }

    /// Writes the table anew if the kernel lacks it or has another.
    pub(super) fn restore(&mut self) {
        if !self.table.is_intact() {
            if !self.has_failed() {
                self.status = Status::Inherited;
            }
            self.commit();
        }
    }

    pub(super) fn remove(&self) {
        if self.table.remove() {
            self.table.close_firewall();
            release_forwarding();
        }
    }

    pub(super) fn is_in_charge(&self) -> bool {
        self.status != Status::Inherited
    }

    pub(super) fn is_unused(&self) -> bool {
        self.status == Status::Installed && self.pools.is_empty()
    }

    pub(super) fn has_failed(&self) -> bool {
        self.status == Status::Failed
    }

    /// Why the kernel lacks the current rules, for users.
    pub(super) fn failure(&self) -> Option<&'static str> {
        self.has_failed().then_some("nftables refused the rules; see the agent's log")
    }

    /// Takes effect with the next commit. `None` removes the destination.
    pub(super) fn set(&mut self, destination: Destination, pool: Option<Arc<Pool>>) {
        let before = match &pool {
            Some(pool) => self.pools.insert(destination, Arc::clone(pool)),
            None => self.pools.remove(&destination),
        };
        let chain = destination.chain();
        let users = self.rules.entry(chain.clone()).or_default();
        let first_slot =
            |pool: &Option<Arc<Pool>>| destination.slots(pool.as_ref()?).next().map(|it| it.0);
        let ranges_before = Vec::from_iter(users.keys().copied());
        first_slot(&pool).into_iter().for_each(|first| *users.entry(first).or_default() += 1);
        first_slot(&before)
            .into_iter()
            .for_each(|first| _ = users.entry(first).and_modify(|it| *it -= 1));
        users.retain(|_, count| *count > 0);
        if !users.keys().eq(&ranges_before) {
            self.changed_chains.insert(chain);
        }
        self.committed.entry(destination).or_insert(before);
    }

    /// Applies all changes in one transaction. If that fails, the table is written anew.
    pub(super) fn commit(&mut self) {
        let (before, chains) =
            (std::mem::take(&mut self.committed), std::mem::take(&mut self.changed_chains));
        let is_updated = self.status == Status::Installed
            && run_nft(&[], &self.changes(&before, &chains)).is_ok();
        if !is_updated {
            self.status = self.replace();
        }
        let mut gone = BTreeSet::new();
        for (destination, old) in &before {
            let kept = self.pools.get(destination).map(|pool| BTreeSet::from_iter(&pool.slots));
            let old = BTreeSet::from_iter(old.iter().flat_map(|pool| &pool.slots));
            for &&backend in old.difference(&kept.unwrap_or_default()) {
                match destination.protocol {
                    Protocol::Udp => _ = gone.insert((destination.port, backend)),
                    Protocol::Tcp => self.unanswered.forget(backend),
                }
            }
        }
        if !gone.is_empty() {
            // Each call reads the kernel's whole table of connections, and the next change must not wait for that.
            spawn_blocking(|| {
                gone.into_iter().for_each(|(port, backend)| forget_udp_flows(port, Some(backend)));
            });
        }
    }

    fn replace(&self) -> Status {
        if self.pools.is_empty() {
            if self.status != Status::Absent {
                self.remove();
            }
            return Status::Absent;
        }
        let all = self.pools.keys().map(|destination| (*destination, None)).collect();
        let script = self.skeleton() + &self.changes(&all, &self.rules.keys().cloned().collect());
        match self.table.write(&script).and_then(|()| {
            self.table.open_firewall();
            keep_forwarding(&self.table)
        }) {
            Ok(()) => {
                info!(table = %self.table, "the kernel balances connections");
                Status::Installed
            }
            Err(_) if self.has_failed() => Status::Failed,
            Err(error) => {
                warn!(%error, "could not update the load balancer's rules; trying again");
                Status::Failed
            }
        }
    }

    fn changes(
        &self,
        before: &BTreeMap<Destination, Option<Arc<Pool>>>,
        chains: &BTreeSet<String>,
    ) -> String {
        let (mut script, table) = (String::new(), &self.table);
        for chain in chains {
            script += &format!("flush chain {table} {chain}\n");
            script.extend(self.rules[chain].keys().map(|first| self.rule(chain, *first)));
        }
        // One command for each set, which nft reads much faster than one for each element.
        let mut commands = BTreeMap::<(&str, String), String>::new();
        for (destination, old) in before {
            let [old, new] =
                [old.as_ref(), self.pools.get(destination)].map(|it| destination.elements(it));
            for (verb, from, without) in [("delete", &old, &new), ("add", &new, &old)] {
                for ((set, key), value) in
                    from.iter().filter(|(key, value)| without.get(key) != Some(value))
                {
                    let list = commands.entry((verb, set.clone())).or_default();
                    let _ = match value.as_ref().filter(|_| verb == "add") {
                        Some(value) => write!(list, "{key} : {value}, "),
                        None => write!(list, "{key}, "),
                    };
                }
            }
        }
        // Deletions first.
        for ((verb, set), list) in commands.into_iter().rev() {
            script += &format!("{verb} element {table} {set} {{ {list} }}\n");
        }
        script
    }

    fn rule(&self, chain: &str, first_slot: u32) -> String {
        let size = (first_slot & !AFFINITY) >> 16;
        let draw = match first_slot & AFFINITY {
            0 => format!("numgen random mod {size}"),
            _ => format!("jhash ip saddr mod {size} seed 1"),
        };
        let key = key_of(chain);
        format!(
            "add rule {} {chain} {SLOT} set {draw} offset {first_slot} dnat ip to {key} . {SLOT} map @{chain}_slots\n",
            self.table
        )
    }

    /// Replaces the table by one without destinations.
    fn skeleton(&self) -> String {
        let (table, range, mark) =
            (&self.table, self.range, format!("ct mark set ct mark | {BALANCED}"));
        let (mut sets, mut dispatch, mut reject) = (String::new(), String::new(), String::new());
        for (chain, protocol) in ["tcp", "udp"]
            .iter()
            .flat_map(|it| ["addresses", "ports"].map(|kind| (format!("{kind}_{it}"), it)))
        {
            let key = key_of(&chain);
            sets += &format!(
                "set {chain} {{ typeof {key}; }}
                map {chain}_slots {{ typeof {key} . {SLOT} : ip daddr . {protocol} dport; }}
                chain {chain} {{ }}\n"
            );
            if chain.starts_with("ports") {
                dispatch += &format!(
                    "{key} @{chain} ip daddr != 127.0.0.0/8 fib daddr type local ct mark set ct mark | {} goto {chain}\n",
                    BALANCED | PUBLIC
                );
            } else {
                dispatch += &format!("{key} @{chain} {mark} goto {chain}\n");
                reject += &format!("{key} @{chain} goto refuse\n");
            }
        }
        let of_containers =
            BRIDGES.map(|bridge| format!("iifname \"{bridge}\" masquerade\n")).concat();
        let to_containers = BRIDGES.map(|bridge| format!("oifname \"{bridge}\" accept\n")).concat();
        let from_here = if self.here.is_ipv4() {
            format!("ip saddr {} accept", self.here.ip())
        } else {
            String::new()
        };
        let for_local = for_containers(self.here.ip(), "goto dispatch");
        let arriving = format!("ip daddr != {range} goto dispatch\n{for_local}");
        let incoming = repeated_nat_chain("incoming", "prerouting", BALANCER, &arriving);
        let own = repeated_nat_chain("own", "output", BALANCER, "jump dispatch");
        // The client's address is kept wherever the replies pass this host anyway.
        // What `br_netfilter` bridges has no input device. `selves` compares its two addresses, which no rule can.
        // What is still virtual after NAT has no backend.
        // Other hosts could route the range of named addresses here, and reach what isn't published.
        // A published port is public, so its backend's host must not see by the TTL that the client is a container.
        format!(
            "add table {table}
            delete table {table}
            table {table} {{
                {sets}
                map containers {{ type ipv4_addr : ipv4_addr; }}
                set selves {{ type ipv4_addr . ipv4_addr; flags dynamic, timeout; timeout 1s; }}
                chain dispatch {{
                    {dispatch}
                    ip daddr {range} {mark} dnat to ip daddr map @containers
                }}
                {incoming}
                {own}
                chain outgoing {{
                    type nat hook postrouting priority {BALANCER_SOURCES}
                    ct mark & {BALANCED} == 0 accept
                    oifname \"docker0\" update @selves {{ ip daddr . ip daddr }} ip saddr . ip daddr @selves masquerade
                    {of_containers}{to_containers}{from_here}
                    oifname != \"lo\" masquerade
                }}
                chain refuse {{ meta l4proto tcp reject with tcp reset; reject; }}
                chain unserved {{
                    ip daddr {range} goto refuse
                    {reject}
                }}
                chain forwarded {{
                    type filter hook forward priority {UNSERVED}
                    ct mark & {PUBLIC} != 0 ip ttl {MEMBER_TTLS} ip ttl set 64
                    ct state new jump unserved
                }}
                chain sent {{ type filter hook output priority {UNSERVED}; ct state new jump unserved; }}
            }}\n"
        )
    }
}

/// What a chain's set and map are looked up by. Each protocol has its own, because nft 1.0.6 can't add
/// rules for an existing map whose values have the port of any protocol.
fn key_of(chain: &str) -> String {
    let (kind, protocol) = chain.split_once('_').unwrap_or_default();
    format!("{}{protocol} dport", if kind == "addresses" { "ip daddr . " } else { "" })
}

impl Destination {
    /// Also the name of its set.
    fn chain(self) -> String {
        format!("{}_{}", if self.address.is_some() { "addresses" } else { "ports" }, self.protocol)
    }

    /// The slots with their numbers. The table is for IPv4.
    fn slots(self, pool: &Pool) -> impl Iterator<Item = (u32, SocketAddrV4)> + use<> {
        let backends =
            pool.slots.iter().filter(|_| self.port != ANY_PORT).filter_map(|it| match it {
                SocketAddr::V4(backend) => Some(*backend),
                SocketAddr::V6(_) => None,
            });
        let backends = Vec::from_iter(backends.take(SLOTS_MAX));
        let first = (backends.len() as u32) << 16 | if pool.has_affinity { AFFINITY } else { 0 };
        (first..).zip(backends)
    }

    fn elements(self, pool: Option<&Arc<Pool>>) -> Elements {
        let Some(pool) = pool else { return Elements::new() };
        let address = self.address.map(|it| it.to_string());
        if self.port == ANY_PORT {
            let container = pool.slots.iter().find(|it| it.is_ipv4()).map(|it| it.ip().to_string());
            return address
                .zip(container)
                .map(|(key, value)| (("containers".into(), key), Some(value)))
                .into_iter()
                .collect();
        }
        let (chain, key) = (
            self.chain(),
            format!("{}{}", address.map(|it| it + " . ").unwrap_or_default(), self.port),
        );
        let slot = |(number, backend): (u32, SocketAddrV4)| {
            (
                (format!("{chain}_slots"), format!("{key} . {number}")),
                Some(format!("{} . {}", backend.ip(), backend.port())),
            )
        };
        self.slots(pool).map(slot).chain([((chain.clone(), key.clone()), None)]).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The script that takes the kernel to a pool of these ports.
    fn script(kernel: &mut Nftables, last: u8, ports: Option<&[u16]>) -> Vec<String> {
        let pool = |ports: &[u16]| Pool {
            slots: ports.iter().map(|it| ([192, 0, 2, 2], *it).into()).collect(),
            has_affinity: false,
        };
        let destination = Destination {
            address: Some([240, 0, 0, last].into()),
            port: 80,
            protocol: Protocol::Tcp,
        };
        kernel.set(destination, ports.map(pool).map(Arc::new));
        let (before, chains) =
            (std::mem::take(&mut kernel.committed), std::mem::take(&mut kernel.changed_chains));
        kernel
            .changes(&before, &chains)
            .lines()
            .map(|line| line.replace(" ip meros_services_1", ""))
            .collect()
    }

    #[test]
    fn a_change_touches_only_its_own_elements_and_the_rules_of_new_sizes() {
        let mut kernel = Nftables::new(([192, 0, 2, 1], 1).into(), "240.0.0.0/5".parse().unwrap());
        assert!(
            script(&mut kernel, 1, Some(&[1, 2]))[1].contains("numgen random mod 2 offset 131072")
        );
        assert_eq!(script(&mut kernel, 2, Some(&[1, 2])).len(), 2, "the rule exists");
        assert_eq!(
            script(&mut kernel, 2, Some(&[1, 3])),
            [
                "delete element addresses_tcp_slots { 240.0.0.2 . 80 . 131073,  }",
                "add element addresses_tcp_slots { 240.0.0.2 . 80 . 131073 : 192.0.2.2 . 3,  }",
            ]
        );
        assert!(script(&mut kernel, 2, Some(&[1, 3])).is_empty());
        assert_eq!(script(&mut kernel, 2, None).len(), 2, "the rule is still in use");
        assert_eq!(script(&mut kernel, 1, Some(&[]))[0], "flush chain addresses_tcp");
        assert!(kernel.rules["addresses_tcp"].is_empty());
    }
}
