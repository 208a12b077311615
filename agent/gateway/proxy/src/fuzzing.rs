//! Lets `tests/fuzz` call the code that reads what clients send, without sockets.

use std::net::IpAddr;

use http::request::Parts;
use meros_link::gateway::Update;

use crate::client::framing::Framing;
use crate::client::proxy_protocol::{self, Parsed};
use crate::cookies::{self, OwnCookies};
use crate::headers::{self, Peer};
use crate::routing::{Routing, path};

/// Routes without threads.
pub struct Router(Routing);

impl Router {
    /// With the routes of `update`.
    pub fn new(update: Update) -> Self {
        let routing = Routing::default();
        routing.apply(update);
        Self(routing)
    }

    /// Rewrites `head` for an instance. Returns the route's key, unless the request is refused.
    pub fn route(&self, head: &mut Parts, peer: IpAddr, trusted: IpAddr) -> Option<String> {
        let (trusted, table) = ([trusted.into()], self.0.table());
        let peer = Peer::new(peer, 80, false, &trusted);
        let (origin, host) = (peer.origin(&head.headers, &trusted), headers::host_of(head)?);
        let path = Some(head.uri.path()).filter(|it| path::is_safe(it))?;
        let found = table.domains.find(&headers::domain_of(host.as_bytes())?, path, origin.ip)?;
        peer.rewrite(head, &host, origin).ok()?;
        found.rule.strip_prefix(&mut head.uri).ok()?;
        OwnCookies::take(&mut head.headers);
        cookies::take_sticky(&mut head.headers, cookies::STICKY);
        let prefix = &found.rule.spec.location_prefix;
        headers::prefix_location(&mut head.headers, prefix, &host, |_| false);
        found.is_allowed.then(|| found.rule.route.key.clone())
    }
}

/// The number of unambiguous requests in the reads of a connection, and whether the last one has ended.
pub fn count_requests<'a>(reads: impl Iterator<Item = &'a [u8]>) -> (u64, bool) {
    let mut framing = Framing::default();
    reads.for_each(|bytes| framing.observe(bytes));
    (framing.heads, framing.is_between())
}

/// The length of the PROXY header with which `bytes` begin: 0 if it is incomplete, `None` if there is none.
pub fn proxy_header_length(bytes: &[u8]) -> Option<usize> {
    proxy_protocol::parse(bytes).map(|parsed| match parsed {
        Parsed::Incomplete => 0,
        Parsed::Header { length, .. } => length,
    })
}
