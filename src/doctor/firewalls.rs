//! Looks for firewalls that drop what this host's roles need, and words the commands that open them. Changes no rule.
//!
//! The agent itself lets its containers and its tunnel through iptables and firewalld.

use std::ops::RangeInclusive;

use meros_agent::host_probes::{forwarded_packets, incoming_packets};
use serde_json::Value;

use super::{Finding, is_root, output_of};
use crate::setup::Ports;

/// Stands in commands for the addresses of other hosts, where no network has them all.
const PEER: &str = "PEER";
/// The kernel allows no more.
const JUMPS_MAX: usize = 16;

/// A port or a range that must be open.
struct Opening {
    protocol: &'static str,
    range: String,
    /// `None`: for everybody.
    source: Option<&'static str>,
}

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
    let open = output_of("firewall-cmd", &["--list-all"])?;
    let options = needed(ports, '-').filter_map(|Opening { protocol, range, source }| {
        let (plain, in_rule) = (
            format!("{range}/{protocol}"),
            format!("port port=\"{range}\" protocol=\"{protocol}\" accept"),
        );
        let is_open = open.split_whitespace().any(|it| it == plain) || open.contains(&in_rule);
        (!is_open).then(|| match source {
            None => format!("--add-port={plain}"),
            Some(source) => {
                format!("--add-rich-rule='rule family=ipv4 source address={source} {in_rule}'")
            }
        })
    });
    // One call takes only one kind of option.
    let kinds: (Vec<_>, Vec<_>) = options.partition(|it| it.starts_with("--add-port"));
    let calls = <[_; 2]>::from(kinds).into_iter().filter(|it| !it.is_empty());
    let calls =
        joined(calls.map(|it| format!("firewall-cmd --permanent {}", it.join(" "))), " && ")?;
    Some(format!("firewalld {}: run `{calls} && firewall-cmd --reload`", effect(ports)))
}

fn of_iptables(ports: &Ports) -> Option<String> {
    let rules = output_of("iptables", &["--wait", "5", "--list-rules"])?;
    rules.lines().find(|it| {
        *it == "-P INPUT DROP" || it.starts_with("-A INPUT -j REJECT") || *it == "-A INPUT -j DROP"
    })?;
    let closed = needed(ports, ':')
        .filter(|it| !rules.lines().any(|rule| accepts(rule, it.protocol, &it.range)));
    if rules.contains("-A INPUT -j ufw-") {
        let command = |Opening { protocol, range, source }| match source {
            None => format!("ufw allow {range}/{protocol}"),
            Some(source) => format!("ufw allow from {source} to any port {range} proto {protocol}"),
        };
        return Some(format!(
            "ufw {}: run `{}`",
            effect(ports),
            joined(closed.map(command), "; ")?
        ));
    }
    let command = |Opening { protocol, range, source }| {
        let from = source.map(|it| format!(" -s {it}")).unwrap_or_default();
        format!("iptables -I INPUT{from} -p {protocol} --dport {range} -j ACCEPT")
    };
    let commands = joined(closed.map(command), "; ")?;
    Some(format!(
        "iptables {}: run `{commands}`, and save the rules for the next boot",
        effect(ports)
    ))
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
    let is_of_iptables = table == "filter" && ["INPUT", "FORWARD", "OUTPUT"].contains(&name);
    if !["input", "forward", "output"].contains(&hook)
        || !["ip", "inet"].contains(&family)
        || is_of_iptables
        || table.starts_with("meros")
    {
        return None;
    }
    // firewalld's own chains end in a rule that rejects, and it has advice of its own.
    if table == "firewalld" || policy != "drop" && !ends_in_drop([family, table, name], JUMPS_MAX) {
        return None;
    }
    let from_all = |packets| (None, packets);
    let (effect, packets): (_, Vec<_>) = match hook {
        "input" => {
            let to_ports = needed(ports, '-')
                .map(|it| (it.source, format!("{} dport {}", it.protocol, it.range)));
            let of_tunnel = ports.of_tunnel.into_iter().flat_map(incoming_packets).map(from_all);
            (effect(ports), to_ports.chain(of_tunnel).collect())
        }
        "forward" if ports.of_tunnel.is_some() => (
            "drops the packets of containers",
            forwarded_packets().into_iter().map(from_all).collect(),
        ),
        "output" => {
            let to_hosts = (Some(ports.private_network.unwrap_or(PEER)), "ct state new".to_owned());
            let to_containers =
                forwarded_packets().into_iter().filter(|it| it.starts_with("oifname"));
            (effect(ports), to_containers.map(from_all).chain([to_hosts]).collect())
        }
        _ => return None,
    };
    let peer = if hook == "output" { "daddr" } else { "saddr" };
    let rules = output_of("nft", &["list", "chain", family, table, name])?;
    let missing = packets.iter().filter(|(_, it)| !rules.contains(&format!("{it} accept")));
    // At the top, since many chains end in a rule that rejects.
    let commands = missing.map(|(source, packets)| {
        let from = source.map(|it| format!(" ip {peer} {it}")).unwrap_or_default();
        format!("insert rule {family} {table} {name}{from} {packets} accept")
    });
    let script = joined(commands, "; ")?.replace('\'', r"'\''");
    Some(format!(
        "the chain {name} of the table {family} {table} {effect}: run `nft '{script}'`, and add the same to /etc/nftables.conf"
    ))
}

/// Whether a chain's last rule drops or rejects every packet, itself or after some `jumps`.
fn ends_in_drop([family, table, name]: [&str; 3], jumps: usize) -> bool {
    let listing =
        output_of("nft", &["--json", "list", "chain", family, table, name]).unwrap_or_default();
    let listing: Value = serde_json::from_str(&listing).unwrap_or_default();
    let last =
        listing["nftables"].as_array().and_then(|all| all.last()?["rule"]["expr"].as_array());
    let Some((verdict, before)) = last.and_then(|it| it.split_last()) else { return false };
    let is_any = |part: &Value, kinds: [&str; 2]| kinds.iter().any(|it| part.get(it).is_some());
    let next = verdict["jump"]["target"]
        .as_str()
        .or(verdict["goto"]["target"].as_str())
        .filter(|_| jumps > 0);
    before.iter().all(|it| is_any(it, ["counter", "log"]))
        && (is_any(verdict, ["drop", "reject"])
            || next.is_some_and(|next| ends_in_drop([family, table, next], jumps - 1)))
}

fn effect(ports: &Ports) -> &'static str {
    match ports.private_network {
        Some(_) => "may keep other hosts from the roles and tasks here",
        None => {
            "may keep other hosts from the roles and tasks here. For each of them, with its address for PEER"
        }
    }
}

/// Ranges have `separator` between their ends.
fn needed(ports: &Ports, separator: char) -> impl Iterator<Item = Opening> {
    let opening = move |protocol, range: RangeInclusive<u16>| {
        let (first, last) = range.into_inner();
        let is_public = first == last && ports.public.contains(&first);
        let range =
            if first == last { first.to_string() } else { format!("{first}{separator}{last}") };
        Opening {
            protocol,
            range,
            source: (!is_public).then_some(ports.private_network.unwrap_or(PEER)),
        }
    };
    let udp = ports.of_tasks.iter().map(move |it| opening("udp", it.clone()));
    ports.tcp().into_iter().map(move |it| opening("tcp", it)).chain(udp)
}

/// `None` without parts.
fn joined(parts: impl Iterator<Item = String>, separator: &str) -> Option<String> {
    parts.reduce(|all, next| all + separator + &next)
}
