//! Options for networks, names and ports.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use bollard::models::EndpointSettings;
use meros_proto::docker_values::{boolean, extra_host, fields, key_and_value};

use super::{Applied, push};
use crate::request::Draft;

pub(super) fn apply(draft: &mut Draft, key: &str, value: &str) -> Applied {
    let (host, endpoint) = (&mut draft.host, &mut draft.endpoint);
    Some(match key {
        "net" | "network" => network(value).map(|it| draft.named_networks.push(it)),
        "net-alias" | "network-alias" => {
            push(&mut endpoint.aliases, value.to_owned());
            Ok(())
        }
        "ip" => address::<Ipv4Addr>(value)
            .map(|it| endpoint.ipam_config.get_or_insert_default().ipv4_address = Some(it)),
        "ip6" => address::<Ipv6Addr>(value)
            .map(|it| endpoint.ipam_config.get_or_insert_default().ipv6_address = Some(it)),
        "link-local-ip" => address::<IpAddr>(value)
            .map(|it| push(&mut endpoint.ipam_config.get_or_insert_default().link_local_ips, it)),
        "mac-address" => {
            endpoint.mac_address = Some(value.to_owned());
            Ok(())
        }
        "link" => {
            push(&mut host.links, value.to_owned());
            Ok(())
        }
        "add-host" => extra_host(value).map(|(name, address)| {
            let address = address.map_or_else(|| "host-gateway".to_owned(), |it| it.to_string());
            push(&mut host.extra_hosts, format!("{name}:{address}"));
        }),
        "dns" => address::<IpAddr>(value).map(|it| push(&mut host.dns, it)),
        "dns-opt" | "dns-option" => {
            push(&mut host.dns_options, value.to_owned());
            Ok(())
        }
        "dns-search" => {
            push(&mut host.dns_search, value.to_owned());
            Ok(())
        }
        "publish" => publish(draft, value),
        "publish-all" => boolean(value).map(|on| host.publish_all_ports = Some(on)),
        "expose" => expose(draft, value),
        _ => return None,
    })
}

/// A network's name, or `name=...,alias=...,ip=...`.
fn network(value: &str) -> Result<(String, EndpointSettings), String> {
    let mut endpoint = EndpointSettings::default();
    if !value.contains('=') {
        return if value.is_empty() {
            Err("it has no name".to_owned())
        } else {
            Ok((value.to_owned(), endpoint))
        };
    }
    let mut name = String::new();
    for field in fields(value)? {
        let (key, value) = key_and_value(&field)?;
        let addresses = &mut endpoint.ipam_config;
        match &*key {
            "name" => name = value,
            "alias" => push(&mut endpoint.aliases, value),
            "ip" => {
                addresses.get_or_insert_default().ipv4_address = Some(address::<Ipv4Addr>(&value)?);
            }
            "ip6" => {
                addresses.get_or_insert_default().ipv6_address = Some(address::<Ipv6Addr>(&value)?);
            }
            "link-local-ip" => {
                push(
                    &mut addresses.get_or_insert_default().link_local_ips,
                    address::<IpAddr>(&value)?,
                );
            }
            "mac-address" => endpoint.mac_address = Some(value),
            "driver-opt" => {
                let (key, value) = key_and_value(&value)?;
                endpoint.driver_opts.get_or_insert_default().insert(key, value);
            }
            _ => return Err(format!("there is no field '{key}'")),
        }
    }
    if name.is_empty() { Err("it has no name".to_owned()) } else { Ok((name, endpoint)) }
}

fn address<T: std::str::FromStr>(value: &str) -> Result<String, String> {
    match value.parse::<T>() {
        Ok(_) => Ok(value.to_owned()),
        Err(_) => Err(format!("'{value}' is not a valid address")),
    }
}

/// `[[address:]host port[s]:]port[s][/protocol]`, or `published=...,target=...`.
fn publish(draft: &mut Draft, value: &str) -> Result<(), String> {
    if value.contains('=') {
        return publish_fields(draft, value);
    }
    let invalid = || format!("'{value}' is not a port mapping, as in 8080:80/tcp");
    let (ports, protocol) = split_protocol(value)?;
    let (rest, container) = ports.rsplit_once(':').unwrap_or(("", ports));
    let (address, host) = match rest.rsplit_once(':') {
        Some((address, host)) => (Some(address), host),
        None => (None, rest),
    };
    let address = match address.filter(|it| !it.is_empty()) {
        Some(text) => {
            let text = text.strip_prefix('[').and_then(|it| it.strip_suffix(']')).unwrap_or(text);
            Some(text.parse::<IpAddr>().map_err(|_| invalid())?.to_string())
        }
        None => None,
    };
    let (first, last) = range(container).ok_or_else(invalid)?;
    let host = if host.is_empty() { None } else { Some(range(host).ok_or_else(invalid)?) };
    if host.is_some_and(|(from, to)| to - from != last - first) {
        return Err(format!("'{value}' has ranges of different lengths"));
    }
    for (at, port) in (first..=last).enumerate() {
        let host_port = host.map_or(0, |(from, _)| from + at as u16);
        draft.publish(format!("{port}/{protocol}"), address.clone(), host_port);
    }
    Ok(())
}

fn publish_fields(draft: &mut Draft, value: &str) -> Result<(), String> {
    let (mut published, mut target, mut protocol) =
        (String::new(), String::new(), "tcp".to_owned());
    for field in fields(value)? {
        let (key, value) = key_and_value(&field)?;
        match &*key {
            "published" => published = value,
            "target" => target = value,
            "protocol" => protocol = value,
            // Ports of a swarm's services can be published by all of its nodes.
            "mode" if value == "host" => {}
            _ => return Err(format!("there is no field '{key}'")),
        }
    }
    publish(draft, &format!("{published}:{target}/{protocol}"))
}

fn expose(draft: &mut Draft, value: &str) -> Result<(), String> {
    let (ports, protocol) = split_protocol(value)?;
    let (first, last) = range(ports).ok_or_else(|| format!("'{value}' is not a port"))?;
    (first..=last).for_each(|port| draft.expose(format!("{port}/{protocol}")));
    Ok(())
}

fn split_protocol(value: &str) -> Result<(&str, String), String> {
    let (ports, protocol) = value.split_once('/').unwrap_or((value, "tcp"));
    let protocol = protocol.to_ascii_lowercase();
    if matches!(&*protocol, "tcp" | "udp" | "sctp") {
        Ok((ports, protocol))
    } else {
        Err(format!("there is no protocol '{protocol}'"))
    }
}

/// `80` or `80-90`.
fn range(text: &str) -> Option<(u16, u16)> {
    let (first, last) = text.split_once('-').unwrap_or((text, text));
    let (first, last) = (first.parse().ok()?, last.parse().ok()?);
    (1 <= first && first <= last).then_some((first, last))
}
