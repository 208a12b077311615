//! Asks the master what its scheduler API doesn't report.

use std::error::Error;
use std::sync::Arc;
use std::time::{Duration, Instant};

use meros_api::gateways::View;
use meros_api::offers::Explanation;
use meros_placement::Agent;
use meros_proto::ids::AgentId;
use meros_proto::v1::master;
use meros_proto::wire::{self, Encoding};
use meros_sdk::driver::{Calls, Credential};
use meros_sdk::http::{HttpClient, Method, Response, Streaming};
use tokio::sync::Mutex;

/// An explanation costs the master a pass over all agents, so all requests share it for this time.
const EXPLANATION_KEPT: Duration = Duration::from_secs(2);
const EXPLANATION_TIMEOUT: Duration = Duration::from_secs(1);

pub(crate) type Outcome<T> = Result<T, Box<dyn Error + Send + Sync>>;

/// A client of the operator API of the master that the framework is subscribed to.
pub struct OperatorClient {
    calls: Calls,
    http: HttpClient,
    authorization: Option<String>,
    explanation: Mutex<Option<(Instant, Arc<Explanation>)>>,
}

impl OperatorClient {
    pub(crate) fn new(calls: Calls, credential: Option<&Credential>) -> Self {
        let authorization = credential.map(Credential::basic);
        Self { calls, http: HttpClient::new(), authorization, explanation: Mutex::default() }
    }

    /// The master's `/why` for this framework. It is empty if the master doesn't say, as Mesos's doesn't.
    pub async fn why(&self) -> Arc<Explanation> {
        let mut kept = self.explanation.lock().await;
        if let Some((_, why)) = kept.as_ref().filter(|(at, _)| at.elapsed() < EXPLANATION_KEPT) {
            return Arc::clone(why);
        }
        let why = tokio::time::timeout(EXPLANATION_TIMEOUT, self.ask_why()).await.ok().flatten();
        Arc::clone(&kept.insert((Instant::now(), why.unwrap_or_default().into())).1)
    }

    async fn ask_why(&self) -> Option<Explanation> {
        let path = format!("/why?framework_id={}", self.calls.link()?.framework_id);
        serde_json::from_slice(&self.request(Method::GET, &path, "").await.ok()?.body).ok()
    }

    /// The ports that gateways have open. `None` if the master doesn't tell.
    pub async fn gateway_ports(&self) -> Option<Vec<u16>> {
        // No route leads to this app, so the answer has only the gateways.
        let answer = self.request(Method::GET, "/gateways?app=/", "").await.ok()?;
        let shown: View = serde_json::from_slice(&answer.body).ok()?;
        let gateways = shown.gateways.iter();
        let addresses = gateways.flat_map(|it| [&it.http_address, &it.https_address]);
        Some(addresses.filter_map(|it| it.rsplit_once(':')?.1.parse().ok()).collect())
    }

    /// The usable agents, including those that have yet to reconnect after a failover.
    ///
    /// # Errors
    /// The master is away, or refuses.
    pub async fn agents(&self) -> Outcome<Vec<Agent>> {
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
            .filter(|info| !info.resources.is_empty())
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
        let answer = self.send(method, path, body.into()).await?;
        if answer.status.is_success() { Ok(answer) } else { Err(answer.status.to_string().into()) }
    }

    /// Sends JSON. No status is an error.
    pub(crate) async fn send(
        &self,
        method: Method,
        path: &str,
        body: Vec<u8>,
    ) -> Outcome<Response> {
        Ok(self.http.request(method, &self.url(path)?, &self.headers(), body).await?)
    }

    pub(crate) async fn stream(&self, path: &str) -> Outcome<Streaming> {
        Ok(self.http.stream(Method::GET, &self.url(path)?, &self.headers(), "").await?)
    }

    fn url(&self, path: &str) -> Outcome<String> {
        Ok(self.calls.link().ok_or("not connected")?.master.url(path))
    }

    fn headers(&self) -> Vec<(&str, &str)> {
        let mut headers =
            vec![("content-type", "application/json"), ("accept", Encoding::Protobuf.media_type())];
        headers.extend(self.authorization.as_deref().map(|value| ("authorization", value)));
        headers
    }
}
