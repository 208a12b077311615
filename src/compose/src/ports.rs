//! A service's network and ports.

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr};
use std::ops::RangeInclusive;

use meros_api::workload::Network;
use meros_draft::networks;
use meros_draft::ports::{OFFERED, published};

use crate::networks::Attachment;
use crate::node::Node;
use crate::report::Checked;
use crate::service::Service;

/// As many as a container of the agent's own runtime can publish.
const PORTS_MAX: usize = 1_024;

/// One of `ports`, in either syntax. Ports may be ranges.
struct Port<'a> {
    address: &'a str,
    published: &'a str,
    target: &'a str,
    protocol: &'a str,
    mode: &'a str,
    /// Hosts outside the cluster must not reach it.
    is_private: bool,
    /// Only other services need it.
    is_for_services: bool,
}

/// The ports that services name for the agents, apart from ranges to choose one from.
pub(crate) fn named(services: &[(String, Node)]) -> BTreeSet<u16> {
    let all = services.iter().flat_map(|(_, it)| it.items_at("ports").unwrap_or_default());
    let ranges = all.filter_map(|item| {
        let (published, target) = match item.text().map(short) {
            Ok(port) => (port.published, port.target),
            Err(_) => (item.text_at("published").ok()??, item.text_at("target").ok()??),
        };
        let single = published.parse().ok().map(|port| port..=port);
        single.or_else(|| range(published).filter(|_| target.contains('-')))
    });
    ranges.flat_map(|range| range.take(PORTS_MAX)).collect()
}

fn range(text: &str) -> Option<RangeInclusive<u16>> {
    let (first, last) = text.split_once('-')?;
    Some(first.parse().ok()?..=last.parse().ok()?)
}

pub(crate) fn map(service: &mut Service<'_>) -> Checked {
    let (node, attachment) = (service.node, &service.names.attachment);
    if let Attachment::Host = attachment {
        service.edit(node).networks.set([Network::of_mode("host")]);
        service.edit(node).port_definitions.clear();
        for ports in ["ports", "expose"].iter().filter_map(|key| node.get(key)) {
            service.report.warn(ports, "is ignored: the service uses the ports of its host");
        }
        return Ok(());
    }
    let joined = match attachment {
        Attachment::Cluster(all) => all.keys().map(|it| Network::named(it)).collect(),
        _ => vec![Network::of_mode("container/bridge")],
    };
    service.edit(node.get("networks").unwrap_or(node)).networks.set(joined);
    service.container().port_mappings.clear();
    if let Attachment::None = attachment {
        service.parameter("network", "none");
        for ports in ["ports", "expose"].iter().filter_map(|key| node.get(key)) {
            service.report.warn(ports, "is ignored: the service has no network");
        }
        return Ok(());
    }
    for item in node.items_at("ports")? {
        let added = publish(service, item);
        service.report.check(added);
    }
    for item in node.items_at("expose")? {
        let port = Port { is_private: true, is_for_services: true, ..short(item.text()?) };
        if !port.published.is_empty() {
            return Err(item.message("takes only the container's port; 'ports' publishes one"));
        }
        add(service, item, &port)?;
    }
    networks::assign_ports(&mut service.draft, &node.place());
    set_virtual_addresses(service)
}

fn publish(service: &mut Service<'_>, item: &Node) -> Checked {
    let chosen;
    let mut port = match item.is_map() {
        true => long(service, item)?,
        false => short(item.text()?),
    };
    // Docker takes any free port of such a range. One is enough for all instances.
    if let Some(mut choice) =
        range(port.published).filter(|it| it.len() > 1 && !port.target.contains('-'))
    {
        let is_usable = |it: &u16| *it != 0 && (port.mode == "host" || !OFFERED.contains(it));
        let free = choice.find(|it| is_usable(it) && service.published.insert(*it));
        chosen = free.ok_or_else(|| item.message("no port of the range is free"))?.to_string();
        port.published = &chosen;
    }
    let address = port.address.trim_matches(['[', ']']);
    let address = match address.parse::<IpAddr>() {
        Ok(address) => address,
        Err(_) if address.is_empty() => Ipv4Addr::UNSPECIFIED.into(),
        Err(_) => return Err(item.message(format_args!("{address:?} is not an IP address"))),
    };
    port.is_private = !address.is_unspecified();
    let is_offered =
        port.published.split('-').any(|it| it.parse().is_ok_and(|it| OFFERED.contains(&it)));
    if port.is_private && (!address.is_loopback() || is_offered) {
        let why = match address.is_loopback() {
            true => "agents keep this port for tasks".to_owned(),
            false => format!("it can't be limited to {address}"),
        };
        service
            .report
            .warn(item, format_args!("isn't published, because {why}; other services reach it"));
        (port.published, port.is_for_services) = ("", true);
    } else if port.is_private && address != Ipv4Addr::LOCALHOST {
        service.report.warn(item, format_args!("is published on 127.0.0.1 instead of {address}"));
    }
    let is_new = service.deployed.sends_folders && !service.deployed.has_app(service.name);
    if is_new
        && port.published == "53"
        && !port.is_private
        && matches!(service.names.attachment, Attachment::Cluster(_))
    {
        return Err(item.message(
            "the agents' own DNS servers have port 53: publish another one, as in 5353:53",
        ));
    }
    port.mode = if port.is_private && port.mode == "host" { "ingress" } else { port.mode };
    let first = port.published.split('-').next().and_then(|port| port.parse().ok());
    if let Some(first) = first.filter(|it| port.mode == "host" && *it != 0 && !OFFERED.contains(it))
    {
        let why = format!("runs only on agents whose --resources include port {first}");
        service.report.warn(item, why);
    }
    add(service, item, &port)
}

/// `[[ADDRESS:]PUBLISHED:]TARGET[/PROTOCOL]`
fn short(text: &str) -> Port<'_> {
    let (ports, protocol) = text.split_once('/').unwrap_or((text, "tcp"));
    let mut parts = ports.rsplitn(3, ':');
    let [target, published, address] = [(); 3].map(|()| parts.next().unwrap_or_default());
    Port {
        address,
        published,
        target,
        protocol,
        mode: "ingress",
        is_private: false,
        is_for_services: false,
    }
}

fn long<'a>(service: &mut Service<'_>, item: &'a Node) -> Checked<Port<'a>> {
    service.report.keys(item, "target published host_ip protocol mode name app_protocol", "")?;
    Ok(Port {
        address: item.text_at("host_ip")?.unwrap_or_default(),
        published: item.text_at("published")?.unwrap_or_default(),
        target: item.required("target")?.text()?,
        protocol: item.text_at("protocol")?.unwrap_or("tcp"),
        mode: item.text_at("mode")?.unwrap_or("ingress"),
        is_private: false,
        is_for_services: false,
    })
}

fn add(service: &mut Service<'_>, item: &Node, port: &Port<'_>) -> Checked {
    let Port { target, protocol, mode, .. } = port;
    if service.draft.container.port_mappings.len() >= PORTS_MAX {
        return Err(service.node.message(format_args!("has more than {PORTS_MAX} ports")));
    }
    if *target == "0" || target.contains(',') {
        return Err(item.message(format_args!("{target:?} is not a port (1 to 65535)")));
    }
    let mut text = format!("target={target},protocol={protocol},mode={mode}");
    if !port.published.is_empty() {
        text.push_str(&format!(",published={}", port.published));
    }
    let ports = published(&text).map(|it| if port.is_private { it.private() } else { it });
    let ports = ports.map_err(|why| item.message(why))?;
    if port.is_for_services && in_cluster_networks(service) && !crate::domains::is_routed(service) {
        return Ok(());
    }
    ports.add_mappings(&mut service.draft, &item.place()).map_err(|why| item.message(why))
}

/// There the other services reach all its ports, without a port of the agent or a virtual address.
fn in_cluster_networks(service: &Service<'_>) -> bool {
    matches!(service.names.attachment, Attachment::Cluster(_))
}

/// Each port has `VIP_0` already.
fn set_virtual_addresses(service: &mut Service<'_>) -> Checked {
    let Service { node, names, .. } = *service;
    let has_addresses = node.word_at("deploy.endpoint_mode", &["vip", "dnsrr"])? != Some("dnsrr")
        && !in_cluster_networks(service);
    for mapping in service.container().port_mappings.iter_mut() {
        let port = *mapping.container_port;
        let Some(labels) = mapping.labels.given_mut() else { continue };
        if !has_addresses {
            labels.remove("VIP_0");
            continue;
        }
        for (number, alias) in (1..).zip(&names.aliases) {
            labels.insert(format!("VIP_{number}"), format!("{alias}:{port}"));
        }
    }
    Ok(())
}
