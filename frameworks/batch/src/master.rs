//! Asks the master what its scheduler API doesn't report: which agents exist, and why they aren't offered.

use std::sync::Arc;
use std::time::{Duration, Instant};

use meros_api::offers::Obstacle;
use meros_batch_core::Input;
use meros_runtime::inbox::Inbox;
use meros_service::OperatorClient;
use tokio::sync::{Mutex, Notify};
use tracing::warn;

/// An explanation costs the master a pass over all agents, so all requests share it for this time.
const EXPLANATION_KEPT: Duration = Duration::from_secs(2);
const EXPLANATION_TIMEOUT: Duration = Duration::from_secs(1);
/// Obstacles that the core explains better, or that pass at once.
const NOT_SHOWN: [&str; 3] = ["REFUSED", "UNWANTED", "HELD"];

pub(crate) struct MasterClient {
    master: Arc<OperatorClient>,
    agents_wanted: Notify,
    explanation: Mutex<Option<(Instant, Vec<String>)>>,
}

impl MasterClient {
    pub(crate) fn new(master: Arc<OperatorClient>) -> Self {
        Self { master, agents_wanted: Notify::new(), explanation: Mutex::default() }
    }

    pub(crate) fn want_agents(&self) {
        self.agents_wanted.notify_one();
    }

    /// Lists the agents whenever the core wants them; one request at a time, so that lists are in order.
    pub(crate) async fn serve(self: Arc<Self>, inbox: Inbox<Input>) {
        loop {
            self.agents_wanted.notified().await;
            match self.master.agents().await {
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
        let why = self.master.why().await?;
        let role = why.roles.iter().find(|role| role.wants == "OFFERS")?;
        let line = |Obstacle { agents, reason, message, .. }: &Obstacle| {
            let subject = if *agents == 1 { "agent is" } else { "agents are" };
            (!NOT_SHOWN.contains(&reason.as_str()))
                .then(|| format!("{agents} {subject} not offered: {message}"))
        };
        Some(role.obstacles.iter().filter_map(line).collect())
    }
}
