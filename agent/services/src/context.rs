//! What an agent passes to its services.

use std::net::{Ipv4Addr, SocketAddr};
use std::path::PathBuf;
use std::sync::Arc;

use meros_plugin_api::authz::Authorizer;
use meros_proto::resources::Ranges;
use meros_runtime::tls::identity::Identities;
use tokio::sync::watch;

use crate::dns::{FallbackSettings, Resolver};

/// What the services need of their agent.
pub struct AgentContext {
    /// The agent's announced address.
    pub address: SocketAddr,
    /// Where ports are published: a loopback address, or unspecified for all of the host's.
    pub publish_address: Ipv4Addr,
    /// Ports that tasks may be given, and that are therefore left alone.
    pub offered_ports: Ranges,
    pub work_dir: PathBuf,
    pub checkpoint: PathBuf,
    /// For an agent that publishes [`MemberNames`](crate::MemberNames).
    pub fallback: Option<FallbackSettings>,
    /// As `host:port`.
    pub masters: watch::Receiver<Vec<String>>,
    /// The leader that the agent has lost last.
    pub lost_leader: watch::Receiver<String>,
    pub identities: Identities,
    pub authorizer: Arc<dyn Authorizer>,
    /// Agents of one process share it, and the first of them serves for all.
    pub resolver: Resolver,
}
