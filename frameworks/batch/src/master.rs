//! Asks the master what its scheduler API doesn't report: which agents exist, and why they aren't offered.

use std::error::Error;
use std::sync::Arc;
use std::time::{Duration, Instant};

use meros_batch_core::Input;
use meros_placement::Agent;
use meros_proto::ids::AgentId;
use meros_proto::v1::master;
use meros_proto::wire::{self, Encoding};
use meros_runtime::inbox::Inbox;
use meros_sdk::driver::{Calls, Credential};
use meros_sdk::http::{HttpClient, Method, Response};
use serde_json::Value;
use tokio::sync::{Mutex, Notify};
use tracing::warn;

/// An explanation costs the master a pass over all agents, so all requests share it for this time.
const EXPLANATION_KEPT: Duration = Duration::from_secs(2);
const EXPLANATION_TIMEOUT: Duration = Duration::from_secs(1);
/// Obstacles that the core explains better, or that pass at once.
const NOT_SHOWN: [&str; 3] = ["REFUSED", "UNWANTED", "HELD"];

type Outcome<T> = Result<T, Box<dyn Error + Send + Sync>>;

pub(crate) struct MasterClient {
    calls: Calls,
    http: HttpClient,
    authorization: Option<String>,
    agents_wanted: Notify,
    explanation: Mutex<Option<(Instant, Vec<String>)>>,
}

impl MasterClient {
    pub(crate) fn new(calls: Calls, credential: Option<&Credential>) -> Self {
        Self {
            calls,
            http: HttpClient::new(),
            authorization: credential.map(Credential::basic),
            agents_wanted: Notify::new(),
            explanation: Mutex::default(),
        }
    }

    pub(crate) fn want_agents(&self) {
        self.agents_wanted.notify_one();
    }

    /// Lists the agents whenever the core wants them; one request at a time, so that lists are in order.
    pub(crate) async fn serve(self: Arc<Self>, inbox: Inbox<Input>) {
        loop {
            self.agents_wanted.notified().await;
            match self.agents().await {
                Ok(agents) => {
                    if inbox.send(Input::Agents(agents)).await.is_err() {
                        return;
                    }
                }
                Err(error) => warn!(%error, "the master did not list its agents"),
            }
        }
    }

    /// Why agents aren't offered, such as a quota. Empty if the master doesn't say, as Mesos's doesn't.
    pub(crate) async fn obstacles(&self) -> Vec<String> {
        let mut kept = self.explanation.lock().await;
        if let Some((_, lines)) = kept.as_ref().filter(|(at, _)| at.elapsed() < EXPLANATION_KEPT) {
            return lines.clone();
        }
        let lines = tokio::time::timeout(EXPLANATION_TIMEOUT, self.explain()).await.ok().flatten();
        kept.insert((Instant::now(), lines.unwrap_or_default())).1.clone()
    }

    async fn explain(&self) -> Option<Vec<String>> {
        let path = format!("/why?framework_id={}", self.calls.link()?.framework_id);
        let why: Value =
            serde_json::from_slice(&self.request(Method::GET, &path, "").await.ok()?.body).ok()?;
        let role = why["roles"].as_array()?.iter().find(|role| role["wants"] == "OFFERS")?;
        let line = |obstacle: &Value| {
            let (agents, message) = (obstacle["agents"].as_u64()?, obstacle["message"].as_str()?);
            let subject = if agents == 1 { "agent is" } else { "agents are" };
            (!NOT_SHOWN.contains(&obstacle["reason"].as_str()?))
                .then(|| format!("{agents} {subject} not offered: {message}"))
        };
        Some(role["obstacles"].as_array()?.iter().filter_map(line).collect())
    }

    /// Includes those that have yet to reconnect after a failover.
    async fn agents(&self) -> Outcome<Vec<Agent>> {
        let answer = self.request(Method::POST, "/api/v1", r#"{"type":"GET_AGENTS"}"#).await?;
        let all = wire::decode::<master::Response>(Encoding::Protobuf, &answer.body)?
            .get_agents
            .ok_or("no list")?;
        let usable = all
            .agents
            .iter()
            .filter(|agent| !agent.deactivated())
            .filter_map(|agent| agent.agent_info.as_ref());
        usable
            .chain(&all.recovered_agents)
            .map(|info| {
                Ok(Agent::new(
                    AgentId::from_proto(info.id.as_ref())?,
                    info.hostname(),
                    &info.attributes,
                    info.domain.as_ref(),
                ))
            })
            .collect()
    }

    async fn request(&self, method: Method, path: &str, body: &'static str) -> Outcome<Response> {
        let url = self.calls.link().ok_or("not connected")?.master.url(path);
        let mut headers =
            vec![("content-type", "application/json"), ("accept", Encoding::Protobuf.media_type())];
        headers.extend(self.authorization.as_deref().map(|value| ("authorization", value)));
        let answer = self.http.request(method, &url, &headers, body).await?;
        if answer.status.is_success() { Ok(answer) } else { Err(answer.status.to_string().into()) }
    }
}
