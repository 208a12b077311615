//! Looks for firewalls that drop what this host's roles need, and words the commands that open them. Changes no rule.
//!
//! The agent itself lets its containers and its tunnel through iptables and firewalld.

use std::ops::RangeInclusive;

use meros_agent::host_probes::{forwarded_packets, incoming_packets};
use serde_json::Value;

use super::{Finding, is_root, output_of};
use crate::setup::Ports;

const CLOSED: &str = "may keep other hosts from the roles and tasks here. On a public address, limit the \
                      following to the cluster's hosts; to admit everybody";

pub(super) fn check(ports: &Ports) -> Vec<Finding> {
    if !is_root() {
        return vec![Finding::Warning("not checked: run `sudo meros doctor`".to_owned())];
    }
    match advice(ports) {
        none if none.is_empty() => vec![Finding::Fine("none found that is in the way".to_owned())],
        all => all.into_iter().map(Finding::Warning).collect(),
    }
}

/// Each text has one command line between backticks, and ceases once that has run.
pub(crate) fn advice(ports: &Ports) -> Vec<String> {
    let listing = output_of("nft", &["--json", "list", "chains"]).unwrap_or_default();
    let listing: Value = serde_json::from_str(&listing).unwrap_or_default();
    let chains = listing["nftables"].as_array().into_iter().flatten();
    let of_chains = chains.filter_map(|it| of_chain(&it["chain"], ports));
    of_firewalld(ports).into_iter().chain(of_iptables(ports)).chain(of_chains).collect()
}

fn of_firewalld(ports: &Ports) -> Option<String> {
    let open = output_of("firewall-cmd", &["--list-ports"])?;
    let all = needed(ports, '-').map(|(protocol, range)| format!("{range}/{protocol}"));
    let closed = all.filter(|port| open.split_whitespace().all(|it| it != port));
    let options = joined(closed.map(|it| format!("--add-port={it}")), " ")?;
    Some(format!(
        "firewalld {CLOSED}: run `firewall-cmd --permanent {options} && firewall-cmd --reload`"
    ))
}

fn of_iptables(ports: &Ports) -> Option<String> {
    let rules = output_of("iptables", &["--wait", "5", "--list-rules"])?;
    rules.lines().find(|it| {
        *it == "-P INPUT DROP" || it.starts_with("-A INPUT -j REJECT") || *it == "-A INPUT -j DROP"
    })?;
    let closed = needed(ports, ':')
        .filter(|(protocol, range)| !rules.lines().any(|rule| accepts(rule, protocol, range)));
    if rules.contains("-A INPUT -j ufw-") {
        let commands =
            joined(closed.map(|(protocol, range)| format!("ufw allow {range}/{protocol}")), "; ")?;
        return Some(format!("ufw {CLOSED}: run `{commands}`"));
    }
    let command =
        |(protocol, range)| format!("iptables -I INPUT -p {protocol} --dport {range} -j ACCEPT");
    let commands = joined(closed.map(command), "; ")?;
    Some(format!("iptables {CLOSED}: run `{commands}`, and save the rules for the next boot"))
}

/// A rule that is limited to some sources counts, too.
fn accepts(rule: &str, protocol: &str, range: &str) -> bool {
    let after = |option: &str| rule.split(' ').skip_while(|it| *it != option).nth(1);
    let ports = after("--dport").or(after("--dports")).unwrap_or_default();
    after("-j") == Some("ACCEPT")
        && after("-p") == Some(protocol)
        && ports.split(',').any(|it| it == range)
}

fn of_chain(chain: &Value, ports: &Ports) -> Option<String> {
    let [family, table, name, hook, policy] = ["family", "table", "name", "hook", "policy"]
        .map(|key| chain[key].as_str().unwrap_or_default());
    let is_of_iptables = table == "filter" && ["INPUT", "FORWARD"].contains(&name);
    if policy != "drop"
        || !["ip", "inet"].contains(&family)
        || is_of_iptables
        || table.starts_with("meros")
    {
        return None;
    }
    let (effect, packets) = match hook {
        "input" => {
            let to_ports =
                needed(ports, '-').map(|(protocol, range)| format!("{protocol} dport {range}"));
            (
                CLOSED,
                to_ports.chain(ports.of_tunnel.into_iter().flat_map(incoming_packets)).collect(),
            )
        }
        "forward" if ports.of_tunnel.is_some() => {
            ("drops the packets of containers", forwarded_packets())
        }
        _ => return None,
    };
    let rules = output_of("nft", &["list", "chain", family, table, name])?;
    let missing = packets.iter().filter(|it| !rules.contains(&format!("{it} accept")));
    // At the top, since many chains end in a rule that rejects.
    let commands = missing.map(|it| format!("insert rule {family} {table} {name} {it} accept"));
    let script = joined(commands, "; ")?.replace('\'', r"'\''");
    Some(format!(
        "the chain {name} of the table {family} {table} {effect}: run `nft '{script}'`, and add the same to /etc/nftables.conf"
    ))
}

/// Protocols and ports, with `separator` within a range.
fn needed(ports: &Ports, separator: char) -> impl Iterator<Item = (&'static str, String)> {
    let text = move |it: RangeInclusive<u16>| match it.into_inner() {
        (first, last) if first == last => first.to_string(),
        (first, last) => format!("{first}{separator}{last}"),
    };
    let udp = ports.of_tasks.iter().map(move |it| ("udp", text(it.clone())));
    ports.tcp().into_iter().map(move |it| ("tcp", text(it))).chain(udp)
}

/// `None` without parts.
fn joined(parts: impl Iterator<Item = String>, separator: &str) -> Option<String> {
    parts.reduce(|all, next| all + separator + &next)
}
