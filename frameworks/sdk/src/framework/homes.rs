//! The agents that have the cluster's volumes.

use std::collections::BTreeMap;
use std::time::Duration;

use meros_proto::ids::AgentId;
use serde_json::Value;
use tokio::time::Instant;
use tracing::warn;

use crate::authorization::Authorization;
use crate::driver::Address;
use crate::http::{HttpClient, Limits, Method};

/// A volume may be moved while its task waits.
const KEPT: Duration = Duration::from_secs(5);
const ANSWER_TIMEOUT: Duration = Duration::from_secs(2);

#[derive(Debug)]
pub(super) struct Homes {
    client: HttpClient,
    authorization: Authorization,
    namespace: String,
    known: BTreeMap<String, (Instant, Option<AgentId>)>,
}

impl Homes {
    pub(super) fn new(authorization: Authorization, role: &str) -> Self {
        let client =
            HttpClient::with_limits(Limits { answer: ANSWER_TIMEOUT, ..Limits::default() });
        let namespace = role.split('/').next().filter(|it| *it != "*").unwrap_or("default");
        Self { client, authorization, namespace: namespace.to_owned(), known: BTreeMap::new() }
    }

    /// As last read. `None`: it has no agent, or the masters don't say.
    pub(super) fn of(&self, volume: &str) -> Option<&AgentId> {
        self.known.get(volume)?.1.as_ref()
    }

    /// Reads it, unless that was done a moment ago.
    pub(super) async fn refresh(&mut self, master: &Address, volume: &str) {
        let is_name = volume.bytes().all(|it| it.is_ascii_alphanumeric() || b"-_.".contains(&it));
        if !is_name || self.known.get(volume).is_some_and(|it| it.0.elapsed() < KEPT) {
            return;
        }
        let url = master.url(&format!("/objects/volumes/{volume}?namespace={}", self.namespace));
        let header = self.authorization.header();
        let headers = Vec::from_iter(header.as_deref().map(|it| ("authorization", it)));
        let answer = self.client.request(Method::GET, &url, &headers, "").await;
        let answer = answer.inspect_err(|error| warn!(volume, %error, "its agent is unknown"));
        let object: Option<Value> =
            answer.ok().and_then(|it| serde_json::from_str(&it.text()).ok());
        let agent =
            object.and_then(|it| AgentId::parse(it["status"]["agent"]["id"].as_str()?).ok());
        self.known.insert(volume.to_owned(), (Instant::now(), agent));
    }

    /// A task has ended, which may have been a volume's first.
    pub(super) fn forget(&mut self) {
        self.known.clear();
    }
}
