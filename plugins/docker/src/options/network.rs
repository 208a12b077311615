//! Options for networks, names and ports.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use bollard::models::EndpointSettings;
use meros_proto::docker_ports::{Ports, Published};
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
        "publish" => Published::parse(value).map(|it| publish(draft, it)),
        "publish-all" => boolean(value).map(|on| host.publish_all_ports = Some(on)),
        "expose" => Ports::parse(value).map(|Ports { numbers, protocol }| {
            numbers.for_each(|port| draft.expose(format!("{port}/{protocol}")));
        }),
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

fn publish(draft: &mut Draft, Published { address, first_of_host, ports }: Published) {
    let first = *ports.numbers.start();
    for port in ports.numbers {
        let host_port = first_of_host.map_or(0, |it| it + (port - first));
        let address = address.map(|it| it.to_string());
        draft.publish(format!("{port}/{}", ports.protocol), address, host_port);
    }
}
