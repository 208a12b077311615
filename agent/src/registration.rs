//! What the streams beside the link have to know of it.

use meros_proto::ids::AgentId;

/// The master that has taken the agent in, and under which id.
#[derive(Debug, Clone)]
pub(crate) struct Registration {
    pub(crate) master: String,
    pub(crate) agent: AgentId,
    /// The link's connection.
    pub(crate) channel: tonic::transport::Channel,
}
