//! Parses the header of HAProxy's PROXY protocol, versions 1 and 2.

use std::net::IpAddr;

pub(super) const PROXY_HEADER_BYTES_MAX: usize = 4 << 10;
const TEXT_BYTES_MAX: usize = 107;
const TEXT_START: &[u8] = b"PROXY ";
const BINARY_START: &[u8] = b"\r\n\r\n\0\r\nQUIT\n";

pub(crate) enum Parsed {
    Incomplete,
    /// A proxy's own connections, such as health checks, have no source.
    Header {
        length: usize,
        source: Option<Source>,
    },
}

#[derive(Clone, Copy)]
pub(crate) struct Source {
    pub(crate) ip: IpAddr,
    pub(crate) dialled_port: u16,
}

/// `None` if no header begins with `bytes`.
pub(crate) fn parse(bytes: &[u8]) -> Option<Parsed> {
    if let Some(rest) = bytes.strip_prefix(BINARY_START) {
        binary(rest)
    } else if bytes.starts_with(TEXT_START) {
        text(&bytes[..bytes.len().min(TEXT_BYTES_MAX)])
    } else {
        (TEXT_START.starts_with(bytes) || BINARY_START.starts_with(bytes))
            .then_some(Parsed::Incomplete)
    }
}

fn text(bytes: &[u8]) -> Option<Parsed> {
    let Some(end) = memchr::memchr(b'\n', bytes) else {
        return (bytes.len() < TEXT_BYTES_MAX).then_some(Parsed::Incomplete);
    };
    let line = str::from_utf8(&bytes[..end]).ok()?.strip_suffix('\r')?;
    let source = match line.split(' ').collect::<Vec<_>>()[1..] {
        ["UNKNOWN", ..] => None,
        [family @ ("TCP4" | "TCP6"), from, to, from_port, to_port] => {
            let ip = |text: &str| {
                text.parse::<IpAddr>().ok().filter(|it| it.is_ipv4() == (family == "TCP4"))
            };
            ip(to).and(from_port.parse::<u16>().ok())?;
            Some(Source { ip: ip(from)?.to_canonical(), dialled_port: to_port.parse().ok()? })
        }
        _ => return None,
    };
    Some(Parsed::Header { length: end + 1, source })
}

fn binary(bytes: &[u8]) -> Option<Parsed> {
    const LOCAL: u8 = 0x20;
    const PROXY: u8 = 0x21;
    const UNSPECIFIED: u8 = 0x00;
    const TCP4: u8 = 0x11;
    const TCP6: u8 = 0x21;
    let [command, family, high, low, rest @ ..] = bytes else { return Some(Parsed::Incomplete) };
    let Some(body) = rest.get(..u16::from_be_bytes([*high, *low]).into()) else {
        return Some(Parsed::Incomplete);
    };
    let source = |ip: IpAddr, port_at: usize| {
        Some(Source {
            ip: ip.to_canonical(),
            dialled_port: u16::from_be_bytes(*body.get(port_at..)?.first_chunk()?),
        })
    };
    let source = match (*command, *family) {
        (LOCAL, _) | (PROXY, UNSPECIFIED) => None,
        (PROXY, TCP4) => Some(source((*body.first_chunk::<4>()?).into(), 10)?),
        (PROXY, TCP6) => Some(source((*body.first_chunk::<16>()?).into(), 34)?),
        _ => return None,
    };
    Some(Parsed::Header { length: BINARY_START.len() + 4 + body.len(), source })
}
