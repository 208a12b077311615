//! Ports: `portDefinitions` and `portMappings`, read and shown.

use std::collections::BTreeMap;

use meros_marathon_core::apps::{PortDefinition, PortMapping, Protocol};
use meros_service::json::{At, integer, list, text};
use serde::Serialize;

use super::labels::labels;
use super::literal::one_of;

const PROTOCOLS: &[(&str, Protocol)] = &[
    ("tcp", Protocol::Tcp),
    ("udp", Protocol::Udp),
    ("udp,tcp", Protocol::UdpTcp),
    ("tcp,udp", Protocol::UdpTcp),
];

/// A number alone becomes a whole definition.
const PORT_COST: usize = 400;

/// A port number; 0 means any.
pub(crate) fn number(at: At<'_>) -> Option<u16> {
    at.costs(PORT_COST);
    integer(0, 65_535)(at).and_then(|port| u16::try_from(port).ok())
}

/// Reads one of `portDefinitions`.
pub(crate) fn port_definition(at: At<'_>) -> Option<PortDefinition> {
    let fields = at.fields()?;
    at.costs(PORT_COST);
    Some(PortDefinition {
        port: fields.optional("port", number).unwrap_or(0),
        protocol: fields.optional("protocol", one_of(PROTOCOLS)).unwrap_or_default(),
        name: fields.optional("name", port_name),
        labels: fields.optional("labels", labels).unwrap_or_default(),
    })
}

/// A definition of which only the number is known.
pub(crate) fn numbered(port: u16) -> PortDefinition {
    PortDefinition { port, protocol: Protocol::Tcp, name: None, labels: BTreeMap::new() }
}

/// Reads one of `portMappings`.
pub(crate) fn port_mapping(at: At<'_>) -> Option<PortMapping> {
    let fields = at.fields()?;
    at.costs(PORT_COST);
    Some(PortMapping {
        container_port: fields.optional("containerPort", number).unwrap_or(0),
        host_port: fields.optional("hostPort", number),
        service_port: fields.optional("servicePort", number).unwrap_or(0),
        protocol: fields.optional("protocol", one_of(PROTOCOLS)).unwrap_or_default(),
        name: fields.optional("name", port_name),
        labels: fields.optional("labels", labels).unwrap_or_default(),
        networks: fields.optional("networkNames", list(text)).unwrap_or_default(),
    })
}

/// Reads one of `ipAddress.discovery.ports`, the older way to name ports of a task with an address.
pub(crate) fn discovery_port(at: At<'_>) -> Option<PortMapping> {
    let fields = at.fields()?;
    Some(PortMapping {
        container_port: fields.optional("number", number).unwrap_or(0),
        protocol: fields.optional("protocol", one_of(PROTOCOLS)).unwrap_or_default(),
        name: fields.required("name", port_name),
        labels: fields.optional("labels", labels).unwrap_or_default(),
        ..PortMapping::unnamed()
    })
}

/// A name as RFC 6335 has it for services: letters, digits and inner dashes.
fn port_name(at: At<'_>) -> Option<String> {
    let name = text(at.clone())?;
    let plain = |byte: u8| byte.is_ascii_alphanumeric() || byte == b'-';
    let fits = !name.is_empty()
        && name.bytes().all(plain)
        && !name.starts_with('-')
        && !name.ends_with('-');
    if fits {
        Some(name)
    } else {
        at.explained("error.pattern", "a-z, 0-9 and -, such as http-admin")
    }
}

/// One of `portDefinitions`.
#[derive(Serialize)]
pub(crate) struct PortDefinitionView<'a> {
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    labels: &'a BTreeMap<String, String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    name: Option<&'a str>,
    port: u16,
    protocol: &'static str,
}

impl<'a> PortDefinitionView<'a> {
    /// Shows one.
    pub(crate) fn new(port: &'a PortDefinition) -> Self {
        Self {
            labels: &port.labels,
            name: port.name.as_deref(),
            port: port.port,
            protocol: port.protocol.as_str(),
        }
    }
}

/// One of `portMappings`. Its labels are always there.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct PortMappingView<'a> {
    container_port: u16,
    #[serde(skip_serializing_if = "Option::is_none")]
    host_port: Option<u16>,
    labels: &'a BTreeMap<String, String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    name: Option<&'a str>,
    #[serde(skip_serializing_if = "<[_]>::is_empty")]
    network_names: &'a [String],
    protocol: &'static str,
    service_port: u16,
}

impl<'a> PortMappingView<'a> {
    /// Shows one.
    pub(crate) fn new(port: &'a PortMapping) -> Self {
        Self {
            container_port: port.container_port,
            host_port: port.host_port,
            labels: &port.labels,
            name: port.name.as_deref(),
            network_names: &port.networks,
            protocol: port.protocol.as_str(),
            service_port: port.service_port,
        }
    }
}
