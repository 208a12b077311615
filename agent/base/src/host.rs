//! Who this agent is on the wire: the host, its address, and what it offers.

use std::fs;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;

use meros_proto::attributes::Attributes;
use meros_proto::ids::AgentId;
use meros_proto::resources::{ReservationFormat, Resources};
use meros_proto::time::Timestamp;
use meros_proto::v1;
use meros_proto::v1::agent_info::capability::Type as Capability;

/// What doesn't change while the agent runs.
#[derive(Debug, Clone)]
pub struct Host {
    /// Tells agents at one address apart; 1 where there is one.
    pub number: u32,
    /// Its name.
    pub hostname: String,
    /// Where others reach this agent.
    pub address: SocketAddr,
    /// What it offers, before any operation.
    pub resources: Resources,
    /// What constraints go by.
    pub attributes: Attributes,
    /// The region and zone that it is in.
    pub domain: Option<v1::DomainInfo>,
    /// Where it keeps everything: an absolute path.
    pub work_dir: PathBuf,
    /// Changes with each boot of the host.
    pub boot_id: String,
    /// Changes with each start of the agent.
    pub incarnation: String,
    /// When the agent started.
    pub started: Timestamp,
    /// The flags in effect, for `/flags`.
    pub flags: Arc<[(&'static str, String)]>,
}

/// What the agent announces it can do, as Mesos 1.11's agents do.
const CAPABILITIES: [Capability; 8] = [
    Capability::MultiRole,
    Capability::HierarchicalRole,
    Capability::ReservationRefinement,
    Capability::ResourceProvider,
    Capability::ResizeVolume,
    Capability::AgentOperationFeedback,
    Capability::AgentDraining,
    Capability::TaskResourceLimits,
];

impl Host {
    /// What older tools know an agent by: `slave(1)@ip:port`.
    pub fn pid(&self) -> String {
        format!("slave({})@{}", self.number, self.address)
    }

    /// The names of what the agent can do.
    pub fn capabilities() -> Vec<String> {
        CAPABILITIES.iter().map(|capability| capability.as_str_name().to_owned()).collect()
    }

    /// The agent in Mesos's words.
    pub fn info(&self, id: Option<&AgentId>) -> v1::AgentInfo {
        v1::AgentInfo {
            hostname: Some(self.hostname.clone()),
            port: Some(i32::from(self.address.port())),
            resources: self.resources.to_protos(ReservationFormat::Refined),
            attributes: self.attributes.to_protos(),
            domain: self.domain.clone(),
            id: id.map(AgentId::to_proto),
        }
    }

    /// A network that is just this host's: what a container without one of its own has.
    pub fn network(&self) -> v1::NetworkInfo {
        let address = v1::network_info::IpAddress {
            ip_address: Some(self.address.ip().to_string()),
            ..Default::default()
        };
        v1::NetworkInfo { ip_addresses: vec![address], ..Default::default() }
    }
}

/// The boot's id; without /proc each start of the agent counts as a boot.
pub fn boot_id() -> String {
    fs::read_to_string("/proc/sys/kernel/random/boot_id")
        .map_or_else(|_| uuid::Uuid::new_v4().to_string(), |text| text.trim().to_owned())
}
