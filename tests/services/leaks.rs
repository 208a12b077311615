//! Finds what a host's kernel has of networks: devices, addresses, routes, neighbours, WireGuard peers, routing rules
//! and packet rules. It asks `ip`, `bridge`, `wg`, `nft` and `iptables`, never an agent.

use std::collections::BTreeSet;

use meros_test_kit::until;

use crate::lan::Host;

/// Each line begins with its kind. Counters, times and what the kernel learns by itself are left out.
const LISTING: &str = r#"
    list() { kind=$1; shift; lines=$("$@"); echo "$lines" | sed "/^$/d; s/^/$kind /"; }
    list device ls /proc/sys/net/ipv4/conf
    list address ip -4 -brief address
    list route ip -4 route show table all
    list rule ip -4 rule
    list neighbour ip -4 neighbour show nud permanent
    for device in $(ip -brief link show type vxlan | cut -d ' ' -f 1); do
        list destination bridge fdb show dev $device
    done
    # It also lists the devices of other network namespaces.
    for device in $(wg show interfaces); do
        [ ! -e /proc/sys/net/ipv4/conf/$device ] || list peer wg show $device allowed-ips
    done
    ! command -v iptables >/dev/null || list iptables iptables --wait --list-rules"#;

/// One line for each thing.
#[derive(Debug)]
pub(crate) struct Inventory(BTreeSet<String>);

impl Inventory {
    pub(crate) fn of(host: &Host) -> Self {
        let listed = host.shell(LISTING);
        let lines = listed.lines().map(|it| Vec::from_iter(it.split_whitespace()).join(" "));
        Self(lines.chain(nftables(&host.shell("nft --stateless list ruleset"))).collect())
    }

    /// Whether it has something of a kind with this text.
    pub(crate) fn has(&self, kind: &str, text: &str) -> bool {
        self.0.iter().any(|it| it.starts_with(kind) && it.contains(text))
    }

    /// Waits until the host has nothing that it didn't have at the time of this inventory.
    pub(crate) async fn until_nothing_is_added(&self, host: &Host) {
        until(&format!("{} without leftovers", host.address), async || {
            let added = Vec::from_iter(Self::of(host).0.difference(&self.0).cloned());
            if added.is_empty() { Ok(()) } else { Err(added.join("\n")) }
        })
        .await;
    }
}

/// For a host whose agent has left. Docker, firewalls and the test itself may have added things of their own.
#[track_caller]
pub(crate) fn assert_no_network(host: &Host) {
    let is_left = |line: &&String| match line.split_once(' ').unwrap_or_default() {
        ("device", name) => {
            !["all", "default", "lo", "eth0", "docker0"].contains(&name) && !name.starts_with("br-")
        }
        ("rule", rule) => !["local", "main", "default"]
            .iter()
            .any(|it| rule.ends_with(&format!("all lookup {it}"))),
        ("neighbour" | "destination" | "peer", _) => true,
        (_, rest) => ["10.200.", "meros", "mrs"].iter().any(|it| rest.contains(it)),
    };
    let inventory = Inventory::of(host);
    let left = Vec::from_iter(inventory.0.iter().filter(is_left));
    assert!(left.is_empty(), "left on {}: {left:#?}", host.address);
}

/// Each table, chain, set, rule and element, after the names of what contains it.
fn nftables(ruleset: &str) -> Vec<String> {
    let (mut path, mut found, mut is_in_elements) = (vec!["nft"], Vec::new(), false);
    for line in ruleset.lines().map(str::trim).filter(|it| !it.is_empty()) {
        let first_elements = line.strip_prefix("elements = {");
        if let Some(elements) = first_elements.or(is_in_elements.then_some(line)) {
            is_in_elements = !line.ends_with('}');
            let elements = elements.trim_end_matches(['}', ',']).split(',');
            found.extend(elements.map(|it| format!("{} {}", path.join(" "), it.trim())));
        } else if let Some(name) = line.strip_suffix(" {") {
            path.push(name);
            found.push(path.join(" "));
        } else if line == "}" {
            path.pop();
        } else {
            found.push(format!("{} {line}", path.join(" ")));
        }
    }
    found
}
