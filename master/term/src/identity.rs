//! What this master reports about itself to frameworks, tools and browsers.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;

use meros_proto::ids::MasterId;
use meros_proto::time::Timestamp;
use meros_proto::v1;
use meros_proto::v1::master_info::capability::Type as Capability;
use meros_proto::versions::MESOS_VERSION;

const CAPABILITIES: [Capability; 2] = [Capability::AgentDraining, Capability::QuotaV2];

/// The identity of one run of a master.
#[derive(Debug, Clone)]
pub struct Identity {
    /// New for each run.
    pub id: MasterId,
    /// The advertised address.
    pub address: SocketAddr,
    pub hostname: String,
    /// Where clients are redirected: `host:port`.
    pub for_clients: String,
    pub cluster: Option<String>,
    pub domain: Option<v1::DomainInfo>,
    pub flags: BTreeMap<String, String>,
    pub started: Timestamp,
    pub work_dir: PathBuf,
}

impl Identity {
    /// `master@ip:port`, which older tools parse.
    pub fn pid(&self) -> String {
        format!("master@{}", self.address)
    }

    /// The `MasterInfo` of SUBSCRIBED and GET_MASTER.
    pub fn master_info(&self) -> v1::MasterInfo {
        v1::MasterInfo {
            id: Some(self.id.to_string()),
            ip: Some(self.ip_in_network_order()),
            port: Some(u32::from(self.address.port())),
            pid: Some(self.pid()),
            hostname: Some(self.hostname.clone()),
            version: Some(MESOS_VERSION.to_owned()),
            address: Some(v1::Address {
                hostname: Some(self.hostname.clone()),
                ip: Some(self.address.ip().to_string()),
                port: Some(i32::from(self.address.port())),
            }),
            domain: self.domain.clone(),
            capabilities: CAPABILITIES
                .map(|kind| v1::master_info::Capability { r#type: Some(kind.into()) })
                .to_vec(),
        }
    }

    pub fn capabilities() -> [&'static str; CAPABILITIES.len()] {
        CAPABILITIES.map(|kind| kind.as_str_name())
    }

    /// As in Mesos: the bytes of an IPv4 address, read as a native-endian number.
    fn ip_in_network_order(&self) -> u32 {
        match self.address.ip() {
            IpAddr::V4(ip) => u32::from_ne_bytes(ip.octets()),
            IpAddr::V6(_) => 0,
        }
    }
}
