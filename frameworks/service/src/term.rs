//! What a framework gets from the shell for one term as the leader.

use std::net::SocketAddr;
use std::sync::Arc;

use meros_proto::time::Timestamp;
use meros_runtime::clock::Clock;
use meros_sdk::driver::Calls;
use meros_sdk::election::Tenure;
use meros_web::Changes;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use crate::event_hub::EventHub;
use crate::http::Gate;
use crate::metrics::Metrics;
use crate::{AdmissionPlugins, Objects, OperatorClient};

/// What the shell provides while this process leads.
pub struct Term {
    /// Publishes events.
    pub event_hub: EventHub,
    /// Updates open pages. The framework reports its core's changes, the shell those of requests.
    pub changes: Changes,
    /// Authorisation.
    pub gate: Gate,
    /// They see each definition before it is stored.
    pub plugins: AdmissionPlugins,
    /// Metrics.
    pub metrics: Arc<Metrics>,
    /// The calls to the master, for what is known of the leader.
    pub calls: Calls,
    /// The master's operator API.
    pub master: Arc<OperatorClient>,
    /// The masters' namespaces, secrets and configs.
    pub objects: Objects,
    /// Where it listens.
    pub address: SocketAddr,
    /// Where it is reached: `host:port`.
    pub leader: String,
    /// Cancelled when it is to lead no more; `None` when no other could.
    pub abdicated: Option<CancellationToken>,
    /// Tells whether nobody else has led meanwhile; `None` when no other could.
    pub(crate) tenure: Option<Tenure>,
    /// The clock that stamps events.
    pub clock: Clock,
    /// When the role started.
    pub started: Timestamp,
    /// Cancelled when the term ends.
    pub stopping: CancellationToken,
    /// Background tasks. The core runs until they have ended.
    pub tasks: TaskTracker,
}

impl Term {
    /// The present moment, for stamps.
    pub fn now(&self) -> Timestamp {
        self.clock.now().wall
    }

    /// Whether this process still leads. Answers of one that lost its leadership may be outdated.
    pub(crate) async fn still_leads(&self) -> bool {
        match &self.tenure {
            Some(tenure) => tenure.holds().await,
            None => true,
        }
    }
}
