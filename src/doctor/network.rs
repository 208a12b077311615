//! Checks nftables, and looks for firewalls that drop the packets of roles and containers. Changes no rule.

use meros_agent::host_probes;
use serde_json::Value;

use super::{Finding, is_root, output_of};

const OPEN_PORTS: &str = "other hosts reach neither the roles nor tasks unless you allow their ports, by default \
                          4400, 5050, 5051, 8080, 31000-32000 and published ones";

pub(super) fn nftables() -> Vec<Finding> {
    let effect = "bridged containers can't connect to other hosts, and the agent forwards their TCP ports itself";
    let finding = match is_root().then(host_probes::nftables) {
        None => Finding::Warning(format!("{effect}: run it as root")),
        Some(Err(error)) => Finding::Warning(format!(
            "{effect} ({error}): install the package nftables, on a kernel with nf_tables and NAT"
        )),
        Some(Ok(())) if output_of("conntrack", &["--version"]).is_none() => Finding::Warning(
            "UDP clients of a service may stay with an instance that is gone: install the package conntrack"
                .to_owned(),
        ),
        Some(Ok(())) => Finding::Fine("the kernel forwards published ports".to_owned()),
    };
    vec![finding]
}

pub(super) fn firewalls() -> Vec<Finding> {
    if !is_root() {
        return vec![Finding::Warning("not checked: run `sudo meros doctor`".to_owned())];
    }
    let mut warnings = Vec::new();
    if output_of("firewall-cmd", &["--state"]).is_some() {
        warnings.push(format!("firewalld runs: {OPEN_PORTS}, with `firewall-cmd --add-port`"));
        warnings.push(
            "firewalld rejects the packets of bridged containers: run `firewall-cmd --permanent --zone=trusted \
             --add-source=172.30.0.0/16` and `firewall-cmd --reload`, and restart the agent"
                .to_owned(),
        );
    }
    warnings.extend(of_iptables(
        &output_of("iptables", &["--wait", "5", "--list-rules"]).unwrap_or_default(),
    ));
    warnings
        .extend(of_nftables(&output_of("nft", &["--json", "list", "chains"]).unwrap_or_default()));
    if warnings.is_empty() {
        return vec![Finding::Fine("none found that drops packets by default".to_owned())];
    }
    warnings.into_iter().map(Finding::Warning).collect()
}

/// Docker and ufw set these policies.
fn of_iptables(rules: &str) -> Vec<String> {
    let has = |rule: &str| rules.lines().any(|line| line.trim() == rule);
    let input = has("-P INPUT DROP").then(|| {
        let tool = if rules.contains("ufw-") { "ufw allow" } else { "iptables -I INPUT" };
        format!("iptables drops incoming packets: {OPEN_PORTS}, with `{tool}`")
    });
    let is_open = ["-i", "-o"].iter().all(|way| has(&format!("-A FORWARD {way} meros+ -j ACCEPT")));
    let forward = (has("-P FORWARD DROP") && !is_open).then(|| {
        "iptables drops forwarded packets, also those of bridged containers without Docker: run `iptables -I FORWARD \
         -i meros+ -j ACCEPT`, and the same with -o"
            .to_owned()
    });
    input.into_iter().chain(forward).collect()
}

fn of_nftables(listing: &str) -> Vec<String> {
    let listing: Value = serde_json::from_str(listing).unwrap_or_default();
    let chains = listing["nftables"].as_array().into_iter().flatten().map(|it| &it["chain"]);
    let warning = |chain: &Value| {
        let [family, table, name, hook] =
            ["family", "table", "name", "hook"].map(|key| chain[key].as_str().unwrap_or_default());
        let is_of_iptables = table == "filter" && ["INPUT", "FORWARD"].contains(&name);
        if !["ip", "inet"].contains(&family) || is_of_iptables || table.starts_with("meros") {
            return None;
        }
        let place = format!("{family} {table} {name}");
        match hook {
            "input" => Some(format!("the chain `{place}` drops by default: {OPEN_PORTS}")),
            "forward" => Some(format!(
                "the chain `{place}` drops by default, also the packets of bridged containers: run `nft insert rule \
                 {place} iifname '\"meros*\"' accept`, and the same with oifname"
            )),
            _ => None,
        }
    };
    chains.filter(|chain| chain["policy"] == "drop").filter_map(warning).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_policy_of_iptables_is_reported_until_the_bridges_are_allowed() {
        let allowed =
            "-P FORWARD DROP\n-A FORWARD -o meros+ -j ACCEPT\n-A FORWARD -i meros+ -j ACCEPT\n";
        for (rules, expected) in [
            ("-P INPUT ACCEPT\n-P FORWARD ACCEPT\n", None),
            ("-P INPUT ACCEPT\n-P FORWARD DROP\n", Some("iptables -I FORWARD")),
            (allowed, None),
            ("-P INPUT DROP\n-N ufw-user-input\n", Some("ufw allow")),
        ] {
            let found = of_iptables(rules);
            assert_eq!(found.len(), usize::from(expected.is_some()), "{rules}");
            assert!(found.concat().contains(expected.unwrap_or_default()), "{found:?}");
        }
    }
}
