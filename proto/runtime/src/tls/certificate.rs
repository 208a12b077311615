//! What a member's certificate says about its owner.
//!
//! ```text
//! a server's names   ROLE.meros | its host names and addresses
//! an agent's names   agent.meros | HOLDER.holder.meros | ID.agent.meros, once it has an id
//! ```
//!
//! Release 0.2.0 signed further names of a member's choice unless they ended in `.meros` in lower case. So
//! names count only in their place, and in exactly this spelling.

use std::io;
use std::net::IpAddr;

use ring::digest::{SHA256, digest};
use rustls::ClientConnection;
use rustls::pki_types::{CertificateDer, ServerName};
use webpki::EndEntityCert;

use super::Party;

const HOLDER: &str = ".holder.meros";
const AGENT: &str = ".agent.meros";
/// Of the digest that identifies a holder.
const HOLDER_BYTES: usize = 16;

/// A certificate of the cluster's authority.
#[derive(Debug, Clone)]
pub struct Certificate {
    party: Party,
    holder: String,
    der: CertificateDer<'static>,
}

impl Certificate {
    /// Reads a certificate that has been verified. `None`: it isn't a member's.
    pub(super) fn of(der: &CertificateDer<'_>) -> Option<Self> {
        let parsed = EndEntityCert::try_from(der).ok()?;
        let mut names = parsed.valid_dns_names();
        let subject = names.next()?;
        let party = Party::ALL.into_iter().find(|party| party.subject() == subject)?;
        let holder = match names.next().and_then(|name| name.strip_suffix(HOLDER)) {
            Some(holder) => holder.to_owned(),
            None => holder_of(&parsed.subject_public_key_info()),
        };
        Some(Self { party, holder, der: der.clone().into_owned() })
    }

    pub(super) fn der(&self) -> &CertificateDer<'static> {
        &self.der
    }

    pub fn party(&self) -> Party {
        self.party
    }

    /// Identifies an agent's host from its first certificate through all renewals.
    pub fn holder(&self) -> &str {
        &self.holder
    }

    /// The name with the agent's id: see [`agent_name`].
    pub fn agent_name(&self) -> Option<String> {
        let parsed = EndEntityCert::try_from(&self.der).ok()?;
        let name = parsed.valid_dns_names().nth(2).filter(|name| name.ends_with(AGENT));
        name.map(str::to_owned)
    }

    /// Whether it has exactly this host name, wildcard or address.
    pub fn has_name(&self, name: &str) -> bool {
        let Ok(parsed) = EndEntityCert::try_from(&self.der) else { return false };
        match name.parse::<IpAddr>() {
            Ok(ip) => parsed.verify_is_valid_for_subject_name(&ip.into()).is_ok(),
            Err(_) => parsed.valid_dns_names().any(|own| own.eq_ignore_ascii_case(name)),
        }
    }
}

/// The holder of a host's first key.
pub fn holder_of(key: &[u8]) -> String {
    let digest = digest(&SHA256, key);
    hex::encode(&digest.as_ref()[..HOLDER_BYTES])
}

pub fn holder_name(holder: &str) -> String {
    format!("{holder}{HOLDER}")
}

/// The name in the certificate of the agent `id`. `None` unless the id has the form in which masters
/// generate them: host names ignore case, so others could collide.
pub fn agent_name(id: &str) -> Option<String> {
    let (cluster, number) = id.rsplit_once("-S")?;
    let is_plain = cluster.bytes().all(|byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'-'));
    let name = format!("{id}{AGENT}");
    (is_plain && number.bytes().all(|byte| byte.is_ascii_digit()) && is_host_name(&name))
        .then_some(name)
}

/// The inverse of [`agent_name`].
pub fn agent_in(name: &str) -> Option<&str> {
    name.strip_suffix(AGENT).filter(|id| agent_name(id).is_some())
}

/// Whether a name is in the domain in which certificates state roles.
pub fn is_reserved(name: &str) -> bool {
    name.trim_end_matches('.').rsplit_once('.').is_some_and(|it| it.1.eq_ignore_ascii_case("meros"))
}

/// Whether a server's certificate can have this host name, wildcard or address.
pub fn is_server_name(name: &str) -> bool {
    !is_reserved(name) && is_host_name(name.strip_prefix("*.").unwrap_or(name))
}

/// Parses a further name for a server's certificate.
///
/// # Errors
/// One line for the operator.
pub fn parse_server_name(name: &str) -> Result<String, String> {
    match is_server_name(name.trim()) {
        true => Ok(name.trim().to_owned()),
        false => Err("it must be a host name outside of .meros, or an IP address".to_owned()),
    }
}

fn is_host_name(name: &str) -> bool {
    !name.ends_with('.') && ServerName::try_from(name).is_ok()
}

/// Fails unless the server of a finished handshake is of `party`, and has the name `agent` if that is given.
pub(super) fn check_server(
    connection: &ClientConnection,
    party: Party,
    agent: Option<&str>,
) -> io::Result<()> {
    let shown = connection.peer_certificates().and_then(|chain| Certificate::of(chain.first()?));
    let is_expected = |it: &Certificate| {
        it.party == party && (agent.is_none() || it.agent_name().as_deref() == agent)
    };
    match shown.filter(is_expected) {
        Some(_) => Ok(()),
        None => {
            Err(io::Error::other(rustls::Error::from(rustls::CertificateError::NotValidForName)))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn two_agent_ids_never_have_the_same_name() {
        assert_eq!(agent_name("0b-1c-S12").as_deref(), Some("0b-1c-S12.agent.meros"));
        assert_eq!(agent_in("0b-1c-S12.agent.meros"), Some("0b-1c-S12"));
        for id in ["0b-1c-s12", "0B-1c-S12", "a.b-S1", "*-S1", "a-S1x", &"a-".repeat(40), ""] {
            assert_eq!(agent_name(id), None, "{id}");
        }
    }

    #[test]
    fn no_spelling_of_a_role_is_a_name_for_servers() {
        for name in ["master.meros", "master.MEROS", "master.meros.", "*.Meros", "a b", "", "a:1"] {
            assert!(!is_server_name(name), "{name}");
        }
        for name in ["meros", "meros.example.com", "*.example.com", "10.0.0.1", "::1"] {
            assert!(is_server_name(name), "{name}");
        }
    }
}
