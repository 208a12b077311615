//! A project's networks. Each is a group in DNS, and in a cluster with a pool also a cluster network.
//!
//! A deployed project keeps its [`Fabric`] while it has any service, so that adding a pool restarts nothing.
//! `down` only suspends an app with persistent volumes, so such a project stays on bridges until
//! `down --volumes`.

use std::collections::{BTreeMap, BTreeSet};

use meros_draft::networks::DEFAULT;
use meros_services::names::is_valid;

use crate::declarations::{docker_name, is_external};
use crate::names::Names;
use crate::node::Node;
use crate::project::Project;
use crate::report::{Checked, Report};

const MEMBER_KEYS_IGNORED: &str = "ipv4_address ipv6_address link_local_ips mac_address priority \
    gw_priority driver_opts interface_name";

/// What connects a project's services.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Fabric {
    /// Containers are on their agents' bridges, and other hosts reach only their declared ports.
    Bridges,
    ClusterNetworks,
}

/// A cluster network that services join.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Network {
    /// The project doesn't create it.
    pub is_external: bool,
    pub is_internal: bool,
}

/// By their names in the cluster.
pub type Networks = BTreeMap<String, Network>;

/// How a service's containers are connected.
#[derive(Debug, Default)]
pub(crate) enum Attachment {
    #[default]
    Bridge,
    Host,
    None,
    Cluster(Networks),
}

/// The groups in which a service has names, each with the aliases that it has there.
type Groups<'a> = Vec<(String, &'a [Node])>;

/// A service with a `network_mode` is in the project's group, or with `none` in none.
pub(crate) fn joined<'a>(
    project: &Project,
    service: &'a Node,
    fabric: Fabric,
    report: &mut Report,
) -> Checked<(Groups<'a>, Attachment)> {
    let mode = service.word_at("network_mode", &["bridge", "host", "none", "default"])?;
    if let Some(mode) = mode.filter(|it| *it != "default") {
        return Ok(of_mode(project, mode, fabric));
    }
    let mut members = Vec::new();
    for (key, member) in service.entries_at("networks")? {
        report.keys(member, "aliases", MEMBER_KEYS_IGNORED)?;
        members.push((key.as_str(), member, member.items_at("aliases")?));
    }
    if members.is_empty() {
        members.push(("default", service, &[]));
    }
    let (mut groups, mut networks) = (Vec::new(), Networks::new());
    for &(key, at, aliases) in &members {
        let (name, network) = define(project, key, at, fabric, report)?;
        // A namespace owns only the names below its own.
        let group = project.namespace().into_iter().chain([&*name]).flat_map(|it| ["/", it]);
        groups.push((group.collect(), aliases));
        // Stack files have no `network_mode`, and name Docker's own networks instead.
        match (&*name, fabric) {
            (_, Fabric::Bridges) => {}
            ("host" | "none", _) if members.len() == 1 => {
                return Ok(of_mode(project, &name, fabric));
            }
            ("host" | "none", _) => {
                return Err(
                    at.message(format_args!("{name} can't be combined with another network"))
                );
            }
            ("bridge" | DEFAULT, _) if network.is_internal => {
                return Err(at.message(format_args!("the network {name} can't be internal")));
            }
            ("bridge" | DEFAULT, _) => networks.extend(default()),
            _ => drop(networks.insert(name, network)),
        }
    }
    Ok((
        groups,
        if networks.is_empty() { Attachment::Bridge } else { Attachment::Cluster(networks) },
    ))
}

fn of_mode(project: &Project, mode: &str, fabric: Fabric) -> (Groups<'static>, Attachment) {
    let attachment = match (mode, fabric) {
        ("none", _) => return (Vec::new(), Attachment::None),
        ("host", _) => Attachment::Host,
        (_, Fabric::Bridges) => Attachment::Bridge,
        (_, Fabric::ClusterNetworks) => Attachment::Cluster(default()),
    };
    (vec![(project.id.clone(), &[])], attachment)
}

/// The counterpart of Docker's bridge, which all containers without a network of their own share.
fn default() -> Networks {
    [(DEFAULT.to_owned(), Network { is_external: true, is_internal: false })].into()
}

/// Has Docker's name for the network, so that projects share the same networks as there.
fn define(
    project: &Project,
    key: &str,
    at: &Node,
    fabric: Fabric,
    report: &mut Report,
) -> Checked<(String, Network)> {
    let node = project.root.get("networks").and_then(|all| all.entry(key));
    let network = match node {
        Some(node) => read(node, fabric, report)?,
        None if key == "default" => Network::default(),
        None => return Err(at.message("isn't defined in the top-level 'networks'")),
    };
    let (name, at) = (docker_name(project, key, node)?, node.unwrap_or(at));
    let label = name.to_ascii_lowercase().replace('.', "-");
    match is_valid(&label) {
        true => Ok((label, network)),
        false => Err(at.message(format_args!(
            "the network {name:?} needs a 'name' of at most 63 letters, digits, -, _ or ."
        ))),
    }
}

fn read(node: &Node, fabric: Fabric, report: &mut Report) -> Checked<Network> {
    let known = "name driver external internal attachable labels";
    report.keys(node, known, "ipam driver_opts enable_ipv4 enable_ipv6")?;
    let is_internal = node.is_on("internal")?;
    if is_internal && fabric == Fabric::Bridges {
        report.warn(node, "isn't internal: its containers can reach other networks");
    }
    if let Some(driver) = node.text_at("driver")?.filter(|it| !matches!(*it, "bridge" | "overlay"))
    {
        let instead = match fabric {
            Fabric::Bridges => "containers use their agent's bridge",
            Fabric::ClusterNetworks => "it is a network of the cluster",
        };
        report.warn(node, format_args!("the driver {driver} is ignored: {instead}"));
    }
    let is_external = fabric == Fabric::ClusterNetworks && is_external(node)?;
    Ok(Network { is_external, is_internal })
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
