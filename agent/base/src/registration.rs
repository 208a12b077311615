//! The master with which the agent is registered. Features follow it with [`meros_runtime::follow`].

use meros_proto::ids::AgentId;
use meros_runtime::tls::identity::Identities;
use tokio::sync::watch;

/// The master that has taken the agent in, and under which id.
#[derive(Debug, Clone)]
pub struct Registration {
    pub master: String,
    pub agent: AgentId,
    /// The link's connection, which all streams to the leader share.
    pub channel: tonic::transport::Channel,
}

/// The way to the leading master.
#[derive(Debug, Clone)]
pub struct Leader {
    pub registration: watch::Receiver<Option<Registration>>,
    pub identities: Identities,
}
