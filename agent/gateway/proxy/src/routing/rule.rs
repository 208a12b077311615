//! A rule of a route, with its limits on clients.

use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use http::Uri;
use ipnet::IpNet;
use meros_link::gateway as link;
use tokio::time::Instant;

use super::{Route, path};
use crate::refusal::Refusal;
use crate::settings::{contains, limited_as, parse_network};
use crate::sync::lock;

/// The clients of a rule with a rate limit, within one second. Further ones are refused.
const RATE_CLIENTS_MAX: usize = 100_000;

pub(crate) struct Rule {
    pub(crate) spec: link::Rule,
    pub(crate) route: Arc<Route>,
    /// Within the route.
    pub(super) position: usize,
    /// Set if `spec.port` is a position.
    pub(super) port_index: Option<usize>,
    allow: Vec<IpNet>,
    second: Mutex<Option<Box<Second>>>,
}

struct Second {
    end: Instant,
    requests: HashMap<IpAddr, u32>,
}

impl Rule {
    pub(super) fn new(spec: link::Rule, position: usize, route: Arc<Route>) -> Self {
        let allow = spec.allow.iter().filter_map(|it| parse_network(it)).collect();
        let port_index = if spec.port.is_empty() { Some(0) } else { spec.port.parse().ok() };
        Self { spec, route, position, port_index, allow, second: Mutex::new(None) }
    }

    /// Counts a request. Returns whether it is within the rule's rate, or else within `default`.
    pub(crate) fn admits(&self, client: IpAddr, default: u32, now: Instant) -> bool {
        let limit = match (self.spec.max_requests_per_second, default) {
            (0, 0) => return true,
            (0, limit) | (limit, _) => limit,
        };
        let (mut second, client) = (lock(&self.second), limited_as(client));
        second.take_if(|it| it.end <= now);
        let next =
            || Box::new(Second { end: now + Duration::from_secs(1), requests: HashMap::new() });
        let requests = &mut second.get_or_insert_with(next).requests;
        if requests.len() >= RATE_CLIENTS_MAX && !requests.contains_key(&client) {
            return false;
        }
        *requests.entry(client).and_modify(|it| *it += 1).or_insert(1) <= limit
    }

    /// Removes `strip_prefix`, whatever its case, as marathon-lb does. Returns it if `uri` had it.
    pub(crate) fn strip_prefix(&self, uri: &mut Uri) -> Result<Option<&str>, Refusal> {
        let (prefix, path) = (self.spec.strip_prefix.trim_end_matches('/'), uri.path());
        let has_prefix = !prefix.is_empty()
            && path.get(..prefix.len()).is_some_and(|it| it.eq_ignore_ascii_case(prefix));
        if !has_prefix || !self.may_end_at(path.as_bytes(), prefix.len()) {
            return Ok(None);
        }
        let mut rest = format!("/{}", path[prefix.len()..].trim_start_matches('/'));
        // `/static../secret` has a dot segment only now.
        if !path::is_safe(&rest) {
            return Err(Refusal::BadPath);
        }
        rest.extend(uri.query().into_iter().flat_map(|query| ["?", query]));
        *uri = rest.try_into().map_err(|_| Refusal::BadPath)?;
        Ok(Some(prefix))
    }

    pub(super) fn allows(&self, client: IpAddr) -> bool {
        self.spec.allow.is_empty() || contains(&self.allow, client)
    }

    pub(super) fn prefixes(&self) -> impl Iterator<Item = &[u8]> {
        let named = self
            .spec
            .paths
            .iter()
            .map(|it| if self.spec.partial_segments { it } else { it.trim_end_matches('/') });
        named.chain(self.spec.paths.is_empty().then_some("")).map(str::as_bytes)
    }

    /// Whether a prefix of `path` may have this length.
    pub(super) fn may_end_at(&self, path: &[u8], length: usize) -> bool {
        self.spec.partial_segments || path.get(length).is_none_or(|it| *it == b'/')
    }
}
