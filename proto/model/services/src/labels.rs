//! The labels that put a task's port behind a load balancer, and their values.

use std::net::Ipv4Addr;

pub use meros_proto::labels::{
    DNS_ALIASES as ALIASES, DNS_SEARCH as SEARCH, INSTANCE_NUMBER, LB_AFFINITY as AFFINITY,
    LB_PREFER_LOCAL as PREFER_LOCAL, LB_WEIGHT as WEIGHT, PRIVATE, PUBLISH, PUBLISH_LOCAL,
    PUBLISH_MODE, REPORTS_READINESS, REVISION, SERVICE_PORT, SERVICE_PORT_GROUPS,
};
use meros_proto::services::{Port, VirtualAddress};

use crate::names;

/// Of a port, as in DC/OS: whether its number is at the `host`'s or the `container`'s address.
pub const NETWORK_SCOPE: &str = "network-scope";

const WEIGHT_MAX: u32 = 1_000;
/// The most items of a list, and the most virtual addresses of a port.
pub const ITEMS_MAX: usize = 32;

/// Applies a label to a port, if it is one of ours.
///
/// # Errors
/// What the value must be. The port is unchanged.
pub fn apply(port: &mut Port, key: &str, value: &str) -> Result<(), String> {
    let value = value.trim();
    match (key, value) {
        (PUBLISH, _) => port.published_ports = list(value, port_number)?,
        (PUBLISH_LOCAL, _) => port.loopback_ports = list(value, port_number)?,
        (PUBLISH_MODE, "ingress" | "local") => port.publish_local = value == "local",
        (PUBLISH_MODE, _) => return Err("must be ingress or local".to_owned()),
        (SERVICE_PORT, _) => port.service_port = port_number(value)?,
        (SERVICE_PORT_GROUPS, _) => port.service_port_groups = list(value, |it| Ok(it.into()))?,
        (WEIGHT, _) => {
            let weight = value.parse().ok().filter(|weight| *weight <= WEIGHT_MAX);
            port.weight = weight.ok_or_else(|| format!("must be 0 to {WEIGHT_MAX}"))?;
        }
        (AFFINITY, "client" | "none") => port.client_affinity = value == "client",
        (AFFINITY, _) => return Err("must be client or none".to_owned()),
        (PREFER_LOCAL, "true" | "false") => port.prefer_local = value == "true",
        (PRIVATE, "true" | "false") => port.private = Some(value == "true"),
        (PREFER_LOCAL | PRIVATE, _) => return Err("must be true or false".to_owned()),
        // DC/OS ignores what it can't read, and so definitions contain such labels.
        _ if is_virtual_address(key) && port.virtual_addresses.len() < ITEMS_MAX => {
            port.virtual_addresses.extend(virtual_address(value));
        }
        _ => {}
    }
    Ok(())
}

/// Whether a task's label is a default for all of its ports.
pub fn applies_to_all_ports(key: &str) -> bool {
    [WEIGHT, AFFINITY, PREFER_LOCAL].contains(&key)
}

pub fn is_virtual_address(key: &str) -> bool {
    key.starts_with("VIP") || key.starts_with("vip")
}

/// Parses `NAME:PORT` or `IPV4:PORT`.
pub fn virtual_address(value: &str) -> Option<VirtualAddress> {
    let (host, port) = value.trim().rsplit_once(':')?;
    let host = host.trim_matches('/');
    let is_usable = match host.parse::<Ipv4Addr>() {
        Ok(it) => {
            !(it.is_loopback() || it.is_unspecified() || it.is_multicast() || it.is_broadcast())
        }
        Err(_) => !host.contains(':') && names::is_valid(&names::of_path(host)),
    };
    let port = port_number(port).ok()?;
    is_usable.then(|| VirtualAddress { host: host.to_owned(), port })
}

/// Parses the value of [`ALIASES`].
///
/// # Errors
/// What the value must be.
pub fn aliases(value: &str) -> Result<Vec<String>, String> {
    list(value, |alias| {
        let name = alias.to_ascii_lowercase();
        let path = name.strip_prefix('/').map(|path| path.replace('/', "."));
        match names::is_valid(path.as_ref().unwrap_or(&name)) {
            true => Ok(name),
            false => Err(format!("{alias:?} must consist of letters, digits, '-', '_' and '.'")),
        }
    })
}

/// Parses the value of [`SEARCH`].
///
/// # Errors
/// What the value must be.
pub fn groups(value: &str) -> Result<Vec<String>, String> {
    let all = aliases(value)?;
    match all.iter().find(|group| !group.starts_with('/')) {
        Some(group) => Err(format!("{group:?} must be the path of a group, such as /shop")),
        None => Ok(all),
    }
}

fn list<T>(value: &str, parse: impl Fn(&str) -> Result<T, String>) -> Result<Vec<T>, String> {
    let items = value.split(',').map(str::trim).filter(|item| !item.is_empty());
    if items.clone().count() > ITEMS_MAX {
        return Err(format!("must have at most {ITEMS_MAX} items"));
    }
    items.map(parse).collect()
}

fn port_number(text: &str) -> Result<u32, String> {
    let number = text.parse::<u16>().ok().filter(|number| *number > 0);
    number.map(u32::from).ok_or_else(|| format!("{text:?} is not a port from 1 to 65535"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_virtual_address_is_a_name_or_an_address_that_other_hosts_could_have() {
        for (value, expected) in [
            ("/shop/db:5432", Some(("shop/db", 5432))),
            (" web:80 ", Some(("web", 80))),
            ("192.0.2.7:80", Some(("192.0.2.7", 80))),
            ("127.0.0.1:80", None),
            ("0.0.0.0:80", None),
            ("[fd01::1]:80", None),
            ("/:80", None),
            ("web", None),
            ("web:0", None),
            ("web:65536", None),
        ] {
            let parsed = virtual_address(value);
            assert_eq!(parsed.as_ref().map(|it| (&*it.host, it.port)), expected, "{value}");
        }
    }

    #[test]
    fn a_wrong_value_changes_nothing() {
        let many = "80,".repeat(ITEMS_MAX + 1);
        for (key, value, says) in [
            (PUBLISH, "80, http", "\"http\" is not a port"),
            (PUBLISH, &many, "at most 32"),
            (WEIGHT, "1001", "0 to 1000"),
            (AFFINITY, "cookie", "client or none"),
            (PREFER_LOCAL, "yes", "true or false"),
            (PUBLISH_MODE, "host", "ingress or local"),
            (PRIVATE, "yes", "true or false"),
            (PUBLISH_LOCAL, "0", "is not a port"),
        ] {
            let mut port = Port::default();
            assert!(apply(&mut port, key, value).unwrap_err().contains(says), "{key}");
            assert_eq!(port, Port::default());
        }
    }
}
