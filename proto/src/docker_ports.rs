//! The values of the options `publish` and `expose`, for the Docker runtime and for the checks before a launch.

use std::net::IpAddr;
use std::ops::RangeInclusive;

use crate::docker_values::{fields, key_and_value};

/// `PORT[-PORT][/PROTOCOL]`
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Ports {
    /// Never empty.
    pub numbers: RangeInclusive<u16>,
    /// `tcp`, `udp` or `sctp`.
    pub protocol: &'static str,
}

/// `[[ADDRESS:]HOST_PORTS:]PORTS[/PROTOCOL]`, or `published=...,target=...`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Published {
    /// `None`: all of the host's.
    pub address: Option<IpAddr>,
    /// The first of as many ports of the host as the container has. `None`: any free ones.
    pub first_of_host: Option<u16>,
    /// Those of the container.
    pub ports: Ports,
}

impl Ports {
    /// # Errors
    /// No daemon would take it.
    pub fn parse(text: &str) -> Result<Self, String> {
        let (numbers, protocol) = split_protocol(text)?;
        let numbers = range(numbers).ok_or_else(|| format!("'{text}' is not a port"))?;
        Ok(Self { numbers, protocol })
    }
}

impl Published {
    /// # Errors
    /// No daemon would take it.
    pub fn parse(text: &str) -> Result<Self, String> {
        if !text.contains('=') {
            return Self::parse_short(text);
        }
        let (mut published, mut target) = (String::new(), String::new());
        let mut protocol = "tcp".to_owned();
        for field in fields(text)? {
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
        Self::parse_short(&format!("{published}:{target}/{protocol}"))
    }

    fn parse_short(text: &str) -> Result<Self, String> {
        let invalid = || format!("'{text}' is not a port mapping, as in 8080:80/tcp");
        let (ports, protocol) = split_protocol(text)?;
        let (rest, container) = ports.rsplit_once(':').unwrap_or(("", ports));
        let (address, host) = rest.rsplit_once(':').unwrap_or(("", rest));
        let address = Some(address).filter(|it| !it.is_empty()).map(|text| {
            let bare = text.strip_prefix('[').and_then(|it| it.strip_suffix(']'));
            bare.unwrap_or(text).parse().map_err(|_| invalid())
        });
        let numbers = range(container).ok_or_else(invalid)?;
        let host = if host.is_empty() { None } else { Some(range(host).ok_or_else(invalid)?) };
        if host.as_ref().is_some_and(|it| it.len() != numbers.len()) {
            return Err(format!("'{text}' has ranges of different lengths"));
        }
        Ok(Self {
            address: address.transpose()?,
            first_of_host: host.map(|it| *it.start()),
            ports: Ports { numbers, protocol },
        })
    }
}

fn split_protocol(text: &str) -> Result<(&str, &'static str), String> {
    let (ports, protocol) = text.split_once('/').unwrap_or((text, "tcp"));
    let known = ["tcp", "udp", "sctp"].into_iter().find(|it| it.eq_ignore_ascii_case(protocol));
    Ok((ports, known.ok_or_else(|| format!("there is no protocol '{protocol}'"))?))
}

/// `80` or `80-90`.
fn range(text: &str) -> Option<RangeInclusive<u16>> {
    let (first, last) = text.split_once('-').unwrap_or((text, text));
    let (first, last) = (first.parse().ok()?, last.parse().ok()?);
    (1 <= first && first <= last).then_some(first..=last)
}
