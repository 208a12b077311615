//! `--notify-hosts`: where notifications may go.
//!
//! An address is allowed if an entry contains it, or if a listed name resolves to it. The owner of a
//! name can point it anywhere, so a name alone never allows a loopback or link-local address.

use std::net::{IpAddr, SocketAddr};
use std::str::FromStr;

use ipnet::IpNet;
use reqwest::Url;

use crate::error::{BadRecipient, SendError};

/// One entry of the flag.
#[derive(Debug, Clone)]
pub struct AllowedHost {
    pattern: Pattern,
    port: Option<u16>,
}

#[derive(Debug, Clone)]
enum Pattern {
    Name(String),
    Network(IpNet),
}

/// The host and the port of a receiver.
#[derive(Debug, Clone)]
pub struct Destination {
    pub host: String,
    port: u16,
}

impl FromStr for AllowedHost {
    type Err = BadRecipient;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let text = text.trim();
        if let Ok(network) = text.parse().or_else(|_| text.parse::<IpAddr>().map(IpNet::from)) {
            return Ok(Self { pattern: Pattern::Network(network), port: None });
        }
        let (host, port) = split(text).ok_or(BadRecipient::AllowedHost)?;
        Ok(Self { pattern: Pattern::of(host), port })
    }
}

impl Pattern {
    fn of(host: String) -> Self {
        host.parse::<IpAddr>()
            .map_or(Self::Name(host), |ip| Self::Network(ip.to_canonical().into()))
    }
}

/// Reads `HOST` or `HOST:PORT`.
fn split(text: &str) -> Option<(String, Option<u16>)> {
    let is_plain = text.chars().all(|c| c.is_ascii_alphanumeric() || "._-:[]".contains(c));
    // A scheme without a default port, which `port()` would hide.
    let url = Url::parse(&format!("tcp://{text}")).ok().filter(|_| is_plain)?;
    Some((host_of(&url)?, url.port()))
}

fn host_of(url: &Url) -> Option<String> {
    Some(url.host_str()?.trim_matches(['[', ']']).to_ascii_lowercase())
}

impl Destination {
    pub(crate) fn of_url(url: &Url) -> Result<Self, BadRecipient> {
        match (url.scheme(), host_of(url), url.port_or_known_default()) {
            ("http" | "https", Some(host), Some(port)) => Ok(Self { host, port }),
            _ => Err(BadRecipient::Scheme),
        }
    }

    pub fn parse(text: &str) -> Result<Self, BadRecipient> {
        match split(text.trim()) {
            Some((host, Some(port))) => Ok(Self { host, port }),
            _ => Err(BadRecipient::Server),
        }
    }

    /// The entry that allows only this one, for a destination that an operator has chosen.
    pub fn as_allowed(&self) -> AllowedHost {
        AllowedHost { pattern: Pattern::of(self.host.clone()), port: Some(self.port) }
    }

    /// Refuses what no result of name resolution could allow.
    pub fn check(&self, allowed: &[AllowedHost]) -> Result<(), BadRecipient> {
        let is_possible = match self.host.parse() {
            Ok(ip) => self.allows(allowed, ip),
            Err(_) => self
                .patterns(allowed)
                .any(|it| !matches!(it, Pattern::Name(name) if *name != self.host)),
        };
        if is_possible {
            Ok(())
        } else {
            Err(BadRecipient::NotAllowed { host: self.host.clone(), port: self.port })
        }
    }

    /// The allowed addresses of the host. The caller must connect to these, not to the name.
    pub(crate) async fn resolve(
        &self,
        allowed: &[AllowedHost],
    ) -> Result<Vec<SocketAddr>, SendError> {
        self.check(allowed)?;
        let found = tokio::net::lookup_host((&*self.host, self.port)).await;
        let found = found.map_err(|error| SendError::temporary(&self.host, &error))?;
        let addresses: Vec<_> =
            found.filter(|address| self.allows(allowed, address.ip())).collect();
        if addresses.is_empty() {
            return Err(BadRecipient::NoAllowedAddress(self.host.clone()).into());
        }
        Ok(addresses)
    }

    fn allows(&self, allowed: &[AllowedHost], ip: IpAddr) -> bool {
        let ip = ip.to_canonical();
        let is_link_local = match ip {
            IpAddr::V4(ip) => ip.is_link_local(),
            IpAddr::V6(ip) => ip.is_unicast_link_local(),
        };
        let is_local =
            is_link_local || ip.is_unspecified() || (ip.is_loopback() && self.host != "localhost");
        self.patterns(allowed).any(|pattern| match pattern {
            Pattern::Network(network) => network.contains(&ip),
            Pattern::Name(name) => *name == self.host && !is_local,
        })
    }

    fn patterns<'a>(&self, allowed: &'a [AllowedHost]) -> impl Iterator<Item = &'a Pattern> {
        allowed
            .iter()
            .filter(|it| it.port.is_none_or(|port| port == self.port))
            .map(|it| &it.pattern)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Only compares values: nothing is resolved or connected to.
    #[test]
    fn the_resolved_address_decides() {
        for (entry, url, resolved, expected) in [
            (" Hooks.test", "https://hooks.TEST/a", "192.0.2.1", true),
            ("hooks.test:80", "http://hooks.test", "192.0.2.1", true),
            ("hooks.test:80", "https://hooks.test", "192.0.2.1", false),
            ("hooks.test", "http://hooks.test@other.test", "192.0.2.1", false),
            ("hooks.test", "http://hooks.test", "127.0.0.2", false),
            ("hooks.test", "http://hooks.test", "::ffff:127.0.0.1", false),
            ("hooks.test", "http://hooks.test", "0.0.0.0", false),
            ("hooks.test", "http://hooks.test", "169.254.7.7", false),
            ("hooks.test", "http://hooks.test", "fe80::7", false),
            ("localhost", "http://localhost", "::1", true),
            ("192.0.2.0/24", "http://any.test", "192.0.2.9", true),
            ("192.0.2.0/24", "http://any.test", "198.51.100.1", false),
            ("[::1]:81", "http://[::1]:81", "::1", true),
        ] {
            let (allowed, to) =
                ([entry.parse().unwrap()], Destination::of_url(&url.parse().unwrap()).unwrap());
            assert_eq!(
                to.allows(&allowed, resolved.parse().unwrap()),
                expected,
                "{entry} {url} {resolved}"
            );
            assert!(to.check(&[]).is_err() && (!expected || to.check(&allowed).is_ok()), "{url}");
        }
        for entry in ["", "*.test", "http://a.test", "a.test:x", "10.0.0.0/33"] {
            assert!(entry.parse::<AllowedHost>().is_err(), "{entry}");
        }
    }
}
