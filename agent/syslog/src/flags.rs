//! The flags, and their checked form.

use std::fmt;
use std::net::Ipv6Addr;
use std::path::PathBuf;

use meros_agent_base::flag_value::{ConfigError, bad, size};
use rustls::pki_types::ServerName;

use crate::tls::{self, Tls};

/// Less than the 8,096 bytes of rsyslog, which takes the rest of a longer message for a new one.
const MESSAGE_BYTES: usize = 8_000;
/// What RFC 5425 requires of every receiver.
pub(crate) const MESSAGE_BYTES_MIN: usize = 2_048;
const MESSAGE_BYTES_MAX: usize = 1 << 20;

/// Where tasks' output is forwarded to.
///
/// Each value is checked by itself as far as possible, so that `meros init` refuses it before it restarts an agent.
#[derive(Debug, Clone, clap::Args)]
#[group(id = "syslog")]
#[command(next_help_heading = "Forwarding of tasks' output")]
pub struct Flags {
    /// Send tasks' output to this syslog server: tcp://HOST:PORT or tls://HOST:PORT. The ports default to 514 and 6514.
    #[arg(long, env = "MEROS_SYSLOG_ADDRESS", value_name = "URL", value_parser = Address::parse)]
    syslog_address: Option<Address>,

    /// Authorities that may have signed the server's certificate, beside the host's, in PEM.
    #[arg(long, env = "MEROS_SYSLOG_AUTHORITY", value_name = "FILE", value_parser = certificates_file)]
    syslog_authority: Option<PathBuf>,

    /// The certificate that the agent shows to the server, with its chain, in PEM.
    #[arg(long, env = "MEROS_SYSLOG_CERTIFICATE", value_name = "FILE", value_parser = certificates_file)]
    syslog_certificate: Option<PathBuf>,

    /// The key of that certificate, in PEM.
    #[arg(long, env = "MEROS_SYSLOG_KEY", value_name = "FILE", value_parser = key_file)]
    syslog_key: Option<PathBuf>,

    /// The facility of all messages: user, daemon, or local0 to local7.
    #[arg(long, env = "MEROS_SYSLOG_FACILITY", value_name = "NAME", default_value = "user", value_parser = facility)]
    syslog_facility: u8,

    /// The longest message that the server takes, as 64KB. Longer lines are split. The default is 8000B.
    #[arg(long, env = "MEROS_SYSLOG_MAX_MESSAGE_SIZE", value_name = "BYTES", value_parser = message_size)]
    syslog_max_message_size: Option<usize>,
}

#[derive(Debug, Clone)]
pub struct Settings {
    pub(crate) address: Address,
    pub(crate) tls: Option<Tls>,
    pub(crate) facility: u8,
    pub(crate) message_bytes: usize,
}

#[derive(Debug, Clone)]
pub(crate) struct Address {
    pub(crate) host: ServerName<'static>,
    pub(crate) port: u16,
    has_tls: bool,
}

impl Flags {
    /// `None`: nothing is forwarded.
    ///
    /// # Errors
    /// The flags contradict each other, or their files can't be used.
    pub fn settings(self) -> Result<Option<Settings>, ConfigError> {
        let Some(address) = self.syslog_address else { return Ok(None) };
        let identity = match (self.syslog_certificate, self.syslog_key) {
            (Some(certificate), Some(key)) => Some(tls::Identity { certificate, key }),
            (None, None) => None,
            (Some(_), None) => return Err(bad("syslog-certificate", "it needs --syslog-key")),
            (None, Some(_)) => return Err(bad("syslog-key", "it needs --syslog-certificate")),
        };
        if !address.has_tls && (identity.is_some() || self.syslog_authority.is_some()) {
            let why = "tcp:// uses no certificates: write tls://, or remove their flags";
            return Err(bad("syslog-address", why));
        }
        let files = tls::Files { authority: self.syslog_authority, identity };
        Ok(Some(Settings {
            tls: address.has_tls.then(|| Tls::load(files)).transpose()?,
            address,
            facility: self.syslog_facility,
            message_bytes: self.syslog_max_message_size.unwrap_or(MESSAGE_BYTES),
        }))
    }
}

impl Settings {
    /// The flag in effect, for `/flags`.
    pub fn in_effect(&self) -> (&'static str, String) {
        ("syslog_address", self.address.to_string())
    }
}

impl Address {
    pub(crate) fn parse(text: &str) -> Result<Self, String> {
        let (has_tls, usual_port, rest) = match text.split_once("://") {
            Some(("tcp", rest)) => (false, 514, rest),
            Some(("tls", rest)) => (true, 6514, rest),
            _ => return Err("write tcp://HOST:PORT or tls://HOST:PORT".to_owned()),
        };
        let (host, port) = match rest.rsplit_once(':').filter(|_| !rest.ends_with(']')) {
            Some((host, port)) => {
                let number = port.parse().ok().filter(|number| *number != 0);
                (host, number.ok_or_else(|| format!("'{port}' is not a port"))?)
            }
            None => (rest, usual_port),
        };
        let name = match host.strip_prefix('[').and_then(|it| it.strip_suffix(']')) {
            Some(address) => address.parse::<Ipv6Addr>().ok().map(ServerName::from),
            None if host.contains(':') => None,
            None => ServerName::try_from(host.to_owned()).ok(),
        };
        let host = name.ok_or_else(|| format!("'{host}' is not a host's name or address"))?;
        Ok(Self { host, port, has_tls })
    }
}

impl fmt::Display for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (scheme, port) = (if self.has_tls { "tls" } else { "tcp" }, self.port);
        match self.host.to_str() {
            host if host.contains(':') => write!(f, "{scheme}://[{host}]:{port}"),
            host => write!(f, "{scheme}://{host}:{port}"),
        }
    }
}

fn certificates_file(text: &str) -> Result<PathBuf, String> {
    let path = absolute(text)?;
    tls::certificates(&path).map(|_| path)
}

fn key_file(text: &str) -> Result<PathBuf, String> {
    let path = absolute(text)?;
    tls::key(&path).map(|_| path)
}

/// A service has another working directory than the command that sets it up.
fn absolute(text: &str) -> Result<PathBuf, String> {
    text.starts_with('/').then(|| text.into()).ok_or_else(|| "write an absolute path".to_owned())
}

/// The numbers are those of RFC 5424, section 6.2.1.
fn facility(name: &str) -> Result<u8, String> {
    match (name, name.strip_prefix("local").map(str::as_bytes)) {
        ("user", _) => Ok(1),
        ("daemon", _) => Ok(3),
        (_, Some([digit @ b'0'..=b'7'])) => Ok(16 + (digit - b'0')),
        _ => Err("write user, daemon, or local0 to local7".to_owned()),
    }
}

fn message_size(text: &str) -> Result<usize, String> {
    let bytes = usize::try_from(size(text)?).ok();
    let bytes = bytes.filter(|it| (MESSAGE_BYTES_MIN..=MESSAGE_BYTES_MAX).contains(it));
    bytes.ok_or_else(|| "write a size from 2KB to 1MB".to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_has_a_scheme_and_may_have_a_port() {
        for (text, expected) in [
            ("tcp://logs", Some("tcp://logs:514")),
            ("tls://logs.example.com", Some("tls://logs.example.com:6514")),
            ("tls://10.0.0.1:1", Some("tls://10.0.0.1:1")),
            ("tcp://[::1]", Some("tcp://[::1]:514")),
            ("tcp://[::1]:601", Some("tcp://[::1]:601")),
            ("logs:514", None),
            ("udp://logs", None),
            ("tcp://", None),
            ("tcp://fd00::1:514", None),
            ("tcp://logs:0", None),
            ("tcp://logs:70000", None),
            ("tcp://logs/path", None),
        ] {
            let address = Address::parse(text).ok().map(|it| it.to_string());
            assert_eq!(address.as_deref(), expected, "{text}");
        }
    }

    #[test]
    fn facilities_have_their_numbers() {
        let names = ["user", "daemon", "local0", "local7", "local8", "kern"];
        let numbers = [Some(1), Some(3), Some(16), Some(23), None, None];
        assert_eq!(names.map(|name| facility(name).ok()), numbers);
    }
}
