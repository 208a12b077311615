//! Reads and rewrites headers: the host, hop-by-hop headers, the client's address and locations.
//!
//! Forwarding headers of an untrusted client are removed, also when spelled with underscores, and
//! so are `Forwarded` and `Proxy`. Behind trusted proxies, the client is the last address in
//! `X-Forwarded-For` that isn't trusted. `Forwarded` is then extended, but never read.
//!
//! Names of headers are passed on in lower case, whatever the client has sent.

use std::borrow::Cow;
use std::net::{IpAddr, Ipv6Addr, SocketAddr};

use http::header::{
    ACCEPT, CONNECTION, CONTENT_LENGTH, CONTENT_TYPE, COOKIE, FORWARDED, HOST, LOCATION, TE,
    TRANSFER_ENCODING, UPGRADE,
};
use http::request::Parts;
use http::{HeaderMap, HeaderName, HeaderValue, Method, Version};
use ipnet::IpNet;

use crate::refusal::Refusal;
use crate::settings::contains;

const FORWARDED_FOR: HeaderName = HeaderName::from_static("x-forwarded-for");
const FORWARDED_HOST: HeaderName = HeaderName::from_static("x-forwarded-host");
const FORWARDED_PORT: HeaderName = HeaderName::from_static("x-forwarded-port");
const FORWARDED_PROTO: HeaderName = HeaderName::from_static("x-forwarded-proto");
const REAL_IP: HeaderName = HeaderName::from_static("x-real-ip");
const HOST_BYTES_MAX: usize = 260;

/// The other end of a connection, or the client that its PROXY header names.
pub(crate) struct Peer {
    ip: IpAddr,
    is_trusted: bool,
    is_tls: bool,
    ip_text: HeaderValue,
    /// The port to which it has connected.
    port_text: HeaderValue,
}

/// Where a request comes from, before all trusted proxies.
#[derive(Clone, Copy)]
pub(crate) struct Origin {
    pub(crate) ip: IpAddr,
    pub(crate) is_https: bool,
}

/// What the hop-by-hop headers of a message said.
#[derive(Default)]
pub(crate) struct Hop {
    pub(crate) is_websocket: bool,
    pub(crate) has_unknown_coding: bool,
    takes_trailers: bool,
}

impl Peer {
    pub(crate) fn new(ip: IpAddr, port: u16, is_tls: bool, trusted: &[IpNet]) -> Self {
        Self {
            ip,
            is_trusted: contains(trusted, ip),
            is_tls,
            ip_text: text_of(ip),
            port_text: port.into(),
        }
    }

    pub(crate) fn origin(&self, headers: &HeaderMap, trusted: &[IpNet]) -> Origin {
        let mut origin = Origin { ip: self.ip, is_https: self.is_tls };
        if self.is_trusted {
            // From the right: what is left of the first untrusted address is that client's own claim.
            for item in items(headers, FORWARDED_FOR).rev() {
                // An unreadable address must not get the rights of the proxy.
                origin.ip = parse_ip(item).unwrap_or(Ipv6Addr::UNSPECIFIED.into());
                if !contains(trusted, origin.ip) {
                    break;
                }
            }
            if let Some(scheme) = items(headers, FORWARDED_PROTO).next_back() {
                origin.is_https =
                    scheme.eq_ignore_ascii_case(b"https") || scheme.eq_ignore_ascii_case(b"wss");
            }
        }
        origin
    }

    /// Makes a request's headers those for an instance. Returns whether it asks for a WebSocket.
    pub(crate) fn rewrite(
        &self,
        request: &mut Parts,
        host: &HeaderValue,
        origin: Origin,
    ) -> Result<bool, Refusal> {
        let headers = &mut request.headers;
        // hyper answers `Expect`. CGI would turn `Proxy` into HTTP_PROXY, and treats `_` like `-`.
        let hop = remove_hop_by_hop(headers, |name| {
            matches!(name, "expect" | "proxy")
                || names_user(name)
                || (names_origin(name) && (!self.is_trusted || name.contains('_')))
        });
        if hop.has_unknown_coding {
            return Err(Refusal::Encoding);
        }
        if request.version == Version::HTTP_2 && headers.get_all(COOKIE).iter().nth(1).is_some() {
            join(headers, COOKIE, b"; ", None);
        }
        // No other upgrade: after one to h2c, requests would pass without their rules.
        let is_websocket = hop.is_websocket
            && request.version == Version::HTTP_11
            && request.method == Method::GET;
        if is_websocket {
            add_upgrade(headers);
        }
        if hop.takes_trailers {
            headers.insert(TE, HeaderValue::from_static("trailers"));
        }
        self.add_origin(headers, host, origin);
        Ok(is_websocket)
    }

    fn add_origin(&self, headers: &mut HeaderMap, host: &HeaderValue, origin: Origin) {
        let (https, http) =
            const { (HeaderValue::from_static("https"), HeaderValue::from_static("http")) };
        headers.reserve(6);
        headers.insert(HOST, host.clone());
        let had_scheme =
            headers.insert(FORWARDED_PROTO, if origin.is_https { https } else { http }).is_some();
        if !self.is_trusted {
            headers.insert(FORWARDED_FOR, self.ip_text.clone());
            headers.insert(REAL_IP, self.ip_text.clone());
            headers.insert(FORWARDED_HOST, host.clone());
            headers.insert(FORWARDED_PORT, self.port_text.clone());
            return;
        }
        join(headers, FORWARDED_FOR, b", ", Some(self.ip_text.as_bytes()));
        headers.insert(REAL_IP, text_of(origin.ip));
        headers.entry(FORWARDED_HOST).or_insert_with(|| host.clone());
        // Our port doesn't belong to the proxy's scheme.
        if !had_scheme {
            headers.entry(FORWARDED_PORT).or_insert_with(|| self.port_text.clone());
        }
        if headers.contains_key(FORWARDED) {
            let own = match self.ip {
                IpAddr::V4(ip) => format!("for={ip}"),
                IpAddr::V6(ip) => format!("for=\"[{ip}]\""),
            };
            join(headers, FORWARDED, b", ", Some(own.as_bytes()));
        }
    }
}

/// The host that a request names, as it was sent (RFC 9112, 3.2; RFC 9113, 8.3.1).
pub(crate) fn host_of(request: &Parts) -> Option<HeaderValue> {
    let mut hosts = request.headers.get_all(HOST).iter();
    match (request.uri.authority(), hosts.next(), hosts.next()) {
        (_, _, Some(_)) => None,
        (Some(authority), Some(host), _)
            if request.version == Version::HTTP_2 && *authority != host.to_str().ok()? =>
        {
            None
        }
        (Some(authority), ..) => authority.as_str().parse().ok(),
        (None, host, _) => host.cloned(),
    }
}

/// The name in `HOST[:PORT]`, in lower case and without a final dot.
pub(crate) fn domain_of(host: &[u8]) -> Option<Cow<'_, str>> {
    let host = str::from_utf8(host).ok().filter(|it| it.len() <= HOST_BYTES_MAX)?;
    let before_port = host.trim_end_matches(|it: char| it.is_ascii_digit()).strip_suffix(':');
    let name = before_port.unwrap_or(host);
    if let Some(address) = name.strip_prefix('[') {
        return address.strip_suffix(']')?.parse::<Ipv6Addr>().ok().map(|_| name.into());
    }
    let name = name.strip_suffix('.').unwrap_or(name);
    let (mut previous, mut has_capitals) = (b'.', false);
    for byte in name.bytes() {
        match byte {
            b'a'..=b'z' | b'0'..=b'9' | b'-' | b'_' => {}
            b'A'..=b'Z' => has_capitals = true,
            b'.' if previous != b'.' => {}
            _ => return None,
        }
        previous = byte;
    }
    (previous != b'.')
        .then(|| if has_capitals { name.to_ascii_lowercase().into() } else { name.into() })
}

/// Not gRPC-Web, which needs no HTTP/2.
pub(crate) fn is_grpc(request: &Parts) -> bool {
    let rest = || request.headers.get(CONTENT_TYPE)?.as_bytes().strip_prefix(b"application/grpc");
    request.version == Version::HTTP_2 && matches!(rest(), Some([] | [b'+' | b';', ..]))
}

/// Also removes the headers that are `unwanted`.
pub(crate) fn remove_hop_by_hop(headers: &mut HeaderMap, unwanted: impl Fn(&str) -> bool) -> Hop {
    let (mut hop, mut names) = (Hop::default(), Vec::new());
    let has = |name, token: &[u8]| items(headers, name).any(|it| it.eq_ignore_ascii_case(token));
    for name in headers.keys() {
        match name.as_str() {
            "connection" => {
                let named =
                    items(headers, CONNECTION).filter(|it| !it.eq_ignore_ascii_case(b"keep-alive"));
                let named = named.filter_map(|it| HeaderName::from_bytes(it).ok());
                names.extend(named.filter(|it| it != CONTENT_LENGTH && !names_origin(it.as_str())));
            }
            "transfer-encoding" => {
                hop.has_unknown_coding = !has(TRANSFER_ENCODING, b"chunked")
                    || items(headers, TRANSFER_ENCODING).count() > 1;
                names.push(CONTENT_LENGTH);
            }
            "upgrade" => {
                hop.is_websocket = has(UPGRADE, b"websocket") && has(CONNECTION, b"upgrade");
            }
            "te" => hop.takes_trailers = has(TE, b"trailers"),
            "keep-alive"
            | "proxy-connection"
            | "proxy-authenticate"
            | "proxy-authorization"
            | "http2-settings" => {}
            other if unwanted(other) => {}
            _ => continue,
        }
        names.push(name.clone());
    }
    names.iter().for_each(|name| drop(headers.remove(name)));
    hop
}

/// Whether apps take this header for a proxy's word.
pub(crate) fn names_origin(name: &str) -> bool {
    match name.as_bytes() {
        [b'x', b'-' | b'_', rest @ ..] => {
            rest.starts_with(b"forwarded") || matches!(rest, b"real-ip" | b"real_ip")
        }
        other => other == b"forwarded",
    }
}

/// Whether apps take this header for the result of a login.
fn names_user(name: &str) -> bool {
    matches!(name.as_bytes(), [b'x', b'-' | b'_', b'm', b'e', b'r', b'o', b's', b'-' | b'_', ..])
}

pub(crate) fn add_upgrade(headers: &mut HeaderMap) {
    headers.insert(CONNECTION, HeaderValue::from_static("Upgrade"));
    headers.insert(UPGRADE, HeaderValue::from_static("websocket"));
}

/// Whether a browser asks for a page.
pub(crate) fn wants_html(headers: &HeaderMap) -> bool {
    items(headers, ACCEPT).any(|it| it.starts_with(b"text/html"))
}

/// Puts `prefix` before the path of a `Location` on the same host, unless that `is_public` already.
pub(crate) fn prefix_location(
    headers: &mut HeaderMap,
    prefix: &str,
    host: &HeaderValue,
    is_public: impl Fn(&str) -> bool,
) {
    let Some(location) = headers.get(LOCATION).map(HeaderValue::as_bytes) else { return };
    let path = match ["http://", "https://", "//"]
        .iter()
        .find_map(|it| location.strip_prefix(it.as_bytes()))
    {
        Some(rest) => match rest.split_at(memchr::memchr(b'/', rest).unwrap_or(rest.len())) {
            (other, _) if domain_of(other) != domain_of(host.as_bytes()) => return,
            (_, []) => b"/",
            (_, path) => path,
        },
        None => location,
    };
    let new = [prefix.trim_end_matches('/').as_bytes(), path].concat();
    let without_query = str::from_utf8(path).ok().and_then(|it| it.split(['?', '#']).next());
    if path.starts_with(b"/")
        && !matches!(new[..], [b'/', b'/' | b'\\', ..])
        && !without_query.is_some_and(is_public)
    {
        set(headers, LOCATION, &new);
    }
}

/// Does nothing if `value` has control characters.
pub(crate) fn set(headers: &mut HeaderMap, name: HeaderName, value: &[u8]) {
    if let Ok(value) = HeaderValue::from_bytes(value) {
        headers.insert(name, value);
    }
}

/// Makes one header of several.
fn join(headers: &mut HeaderMap, name: HeaderName, separator: &[u8], last: Option<&[u8]>) {
    let joined =
        Vec::from_iter(headers.get_all(&name).iter().map(HeaderValue::as_bytes).chain(last))
            .join(separator);
    set(headers, name, &joined);
}

pub(crate) fn items(
    headers: &HeaderMap,
    name: HeaderName,
) -> impl DoubleEndedIterator<Item = &[u8]> {
    headers
        .get_all(name)
        .into_iter()
        .flat_map(|it| it.as_bytes().split(|it| *it == b','))
        .map(<[u8]>::trim_ascii)
}

/// Some load balancers add the port.
fn parse_ip(text: &[u8]) -> Option<IpAddr> {
    let text = str::from_utf8(text).ok()?;
    let ip = text.parse().or_else(|_| text.parse().map(|it: SocketAddr| it.ip()));
    Some(ip.ok()?.to_canonical())
}

fn text_of(ip: IpAddr) -> HeaderValue {
    ip.to_string().try_into().expect("an address is printable")
}
