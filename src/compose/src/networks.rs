//! Networks as scopes of names. Each is a group in DNS; the containers stay on their agents' bridges.

use std::collections::BTreeSet;

use meros_services::names::is_valid;

use crate::names::Names;
use crate::node::Node;
use crate::project::Project;
use crate::report::{Checked, Report};
use crate::storage::docker_name;

const MEMBER_KEYS_IGNORED: &str = "ipv4_address ipv6_address link_local_ips mac_address priority \
    gw_priority driver_opts interface_name";

/// The groups of a service's networks, each with the aliases that it has there. A service with a
/// `network_mode` is in the project's group, or with `none` in none.
pub(crate) fn joined<'a>(
    project: &Project,
    service: &'a Node,
    report: &mut Report,
) -> Checked<Vec<(String, &'a [Node])>> {
    match service.text_at("network_mode")? {
        None | Some("default") => {}
        Some("none") => return Ok(Vec::new()),
        Some(_) => return Ok(vec![(project.id.clone(), &[])]),
    }
    let mut all = Vec::new();
    for (key, member) in service.entries_at("networks")? {
        report.keys(member, "aliases", MEMBER_KEYS_IGNORED)?;
        all.push((group(project, key, member, report)?, member.items_at("aliases")?));
    }
    if all.is_empty() {
        all.push((group(project, "default", service, report)?, &[]));
    }
    Ok(all)
}

/// Has Docker's name for the network, so that projects share the same networks as there.
fn group(project: &Project, key: &str, at: &Node, report: &mut Report) -> Checked<String> {
    let network = project.root.get("networks").and_then(|all| all.entry(key));
    match network {
        Some(network) => check(network, report)?,
        None if key == "default" => {}
        None => return Err(at.message("isn't defined in the top-level 'networks'")),
    }
    let (name, at) = (docker_name(project, key, network)?, network.unwrap_or(at));
    let label = name.to_ascii_lowercase().replace('.', "-");
    match is_valid(&label) {
        // A namespace owns only the names below its own.
        true => {
            Ok(project.namespace().into_iter().chain([&*label]).flat_map(|it| ["/", it]).collect())
        }
        false => Err(at.message(format_args!(
            "the network {name:?} needs a 'name' of at most 63 letters, digits, -, _ or ."
        ))),
    }
}

fn check(network: &Node, report: &mut Report) -> Checked {
    let known = "name driver external internal attachable labels";
    report.keys(network, known, "ipam driver_opts enable_ipv4 enable_ipv6")?;
    if network.is_on("internal")? {
        report.warn(network, "isn't internal: its containers can reach other networks");
    }
    if let Some(driver) =
        network.text_at("driver")?.filter(|it| !matches!(*it, "bridge" | "overlay"))
    {
        report.warn(
            network,
            format_args!("the driver {driver} is ignored: containers use their agent's bridge"),
        );
    }
    Ok(())
}

pub(crate) fn warn_of_separation(project: &Project, names: &Names<'_>, report: &mut Report) {
    let all = names.0.values().map(|it| &it.networks).filter(|it| !it.contains(&project.id));
    let all = BTreeSet::from_iter(all.filter(|it| !it.is_empty()));
    let separates = all.iter().any(|one| all.iter().any(|it| it.is_disjoint(one)));
    if let Some(networks) = project.root.get("networks").filter(|_| separates) {
        let why =
            "services that share no network can still reach each other by address or full name";
        report.warn(networks, format_args!("are no firewall: {why}"));
    }
}
