//! Checks the networks across hosts: what this host needs for them, and what the agents report.
//!
//! This host's agent leaves its report in a file. Those of the others come from a master, if one can be asked.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::time::Duration;

use meros_agent::host_probes;
use meros_agent::networks::HostReport;
use meros_api::networks::Networks;
use meros_cli::{Api, Failure};
use serde::Deserialize;

use super::{Finding, is_root};

const MASTER_PATIENCE: Duration = Duration::from_secs(10);

struct Cluster {
    shown: Networks,
    /// The networks that exist, as `NAMESPACE/NAME`.
    networks: BTreeSet<String>,
}

#[derive(Deserialize)]
struct Network {
    namespace: String,
    name: String,
}

pub(super) fn check(master: Option<&str>) -> Vec<Finding> {
    let report = HostReport::read().filter(|it| Path::new(&format!("/proc/{}", it.pid)).exists());
    let mut findings = vec![of_host()];
    findings.extend(report.iter().flat_map(of_own_agent));
    let own = report.as_ref().map(|it| &*it.agent);
    match master.map(Api::master).or_else(|| is_root().then(crate::setup::own_master)?) {
        Some(master) => findings.extend(match ask(&master) {
            Ok(cluster) => of_cluster(&cluster, own),
            Err(why) => vec![Finding::Warning(format!("other hosts aren't checked: {why}"))],
        }),
        None if report.is_some() => findings.push(Finding::Fine(
            "other hosts and removed networks are checked on a server, or with --master".to_owned(),
        )),
        None => {}
    }
    findings
}

fn of_host() -> Finding {
    match host_probes::cluster_network().map(|()| host_probes::wireguard()) {
        Err(why) => Finding::Warning(format!("no container here can be in networks: {why}")),
        Ok(Err(why)) => Finding::Warning(why.to_owned()),
        Ok(Ok(name)) => Finding::Fine(format!("traffic to other hosts can use {name}")),
    }
}

fn of_own_agent(report: &HostReport) -> Vec<Finding> {
    let problems = report.problems.iter().map(|it| Finding::Problem(format!("this host: {it}")));
    let state = match &report.outage {
        Some(why) if report.lacks_pool() => Some(Finding::Fine(format!("not used: {why}"))),
        Some(why) => Some(Finding::Problem(format!("no container can join one here: {why}"))),
        None if report.problems.is_empty() => {
            Some(Finding::Fine("this host's agent reports no problem".to_owned()))
        }
        None => None,
    };
    problems.chain(state).collect()
}

fn ask(master: &Api) -> Result<Cluster, String> {
    let asking = async {
        let shown = master.get("/networks").await?;
        let networks: Vec<Network> = master.get("/objects/networks").await?;
        let networks = networks.iter().map(|it| format!("{}/{}", it.namespace, it.name)).collect();
        Ok::<_, Failure>(Cluster { shown, networks })
    };
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let runtime = runtime.map_err(|error| error.to_string())?;
    match runtime.block_on(async { tokio::time::timeout(MASTER_PATIENCE, asking).await }) {
        Ok(answer) => answer.map_err(|it| it.what().to_owned()),
        Err(_) => Err("no master answers".to_owned()),
    }
}

/// Leaves out the agent `own`, whose report is shown already.
fn of_cluster(cluster: &Cluster, own: Option<&str>) -> Vec<Finding> {
    let mut findings = Vec::new();
    for host in cluster.shown.hosts.iter().filter(|it| Some(&*it.agent) != own) {
        let name = host.name();
        findings.extend(host.faults().map(|it| Finding::Problem(format!("agent {name}: {it}"))));
        findings.extend((!host.connected).then(|| {
            Finding::Warning(format!("agent {name} isn't connected, and learns of no change"))
        }));
    }
    let mut removed = BTreeMap::<&str, Vec<&str>>::new();
    for member in cluster.shown.members.iter().flatten() {
        let is_removed =
            |it: &&String| !it.ends_with("/default") && !cluster.networks.contains(*it);
        for network in member.networks.iter().filter(is_removed) {
            removed.entry(network).or_default().push(&member.task);
        }
    }
    findings.extend(removed.iter().map(|(network, tasks)| {
        let (namespace, name) = network.split_once('/').unwrap_or_default();
        Finding::Problem(format!(
            "the network {name} was removed, but has members ({}, such as {}), which can't be \
             replaced: run `meros network create {name} --namespace {namespace}`, or move their apps",
            tasks.len(),
            tasks[0]
        ))
    }));
    if findings.is_empty() {
        findings.push(Finding::Fine(match cluster.shown.pools.is_empty() {
            true => "off, because the cluster has no pool".to_owned(),
            false => {
                format!("no other agent has a problem with {}", cluster.shown.pools.join(", "))
            }
        }));
    }
    findings
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn the_reports_of_other_agents_and_removed_networks_are_problems() {
        let host = |agent, shortage: Option<&str>, problems: &[&str]| json!({"agent": agent, "subnets": [], "connected": true, "mtu": 0, "members": 0, "shortage": shortage, "problems": problems});
        let cluster = json!({
            "pools": ["10.200.0.0/26"],
            "hosts": [host("own", None, &["x"]), host("a", Some("full"), &["blocked"]), host("b", None, &[])],
            "members": [{"task": "web.1", "networks": ["shop/default", "shop/kept", "shop/gone"]}],
        });
        let shown = serde_json::from_value(cluster).expect("an answer");
        let cluster = Cluster { networks: ["shop/kept".to_owned()].into(), shown };
        let findings = of_cluster(&cluster, Some("own"));
        let [full, blocked, Finding::Problem(removed)] = &findings[..] else {
            panic!("{findings:?}")
        };
        assert_eq!(*full, Finding::Problem("agent a: full".to_owned()));
        assert_eq!(*blocked, Finding::Problem("agent a: blocked".to_owned()));
        assert!(removed.contains("create gone --namespace shop"), "{removed}");
    }
}
