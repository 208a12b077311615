//! Parses AgentInfo and the tasks reported by agents.

use std::net::{IpAddr, SocketAddr};

use bytes::Bytes;
use meros_proto::attributes::Attributes;
use meros_proto::ids::{ExecutorId, FrameworkId, IdError, TaskId};
use meros_proto::resources::{ResourceError, Resources};
use meros_proto::v1;
use meros_proto::wire::{self, Encoding};

use crate::input::TaskReport;
use crate::model::{AgentSpec, FaultDomain, StatusReport};
use crate::validate::StatusError;

/// Why an agent's registration or a reported task is invalid.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum AgentError {
    #[error(transparent)]
    Id(#[from] IdError),
    #[error("invalid resources: {0}")]
    Resources(#[from] ResourceError),
    #[error("port {0} is out of range")]
    Port(i32),
    #[error("invalid attributes: {0}")]
    Attributes(String),
    #[error("invalid status: {0}")]
    Status(#[from] StatusError),
}

impl AgentSpec {
    /// Parses an AgentInfo. The other arguments come from the registration message.
    ///
    /// # Errors
    /// [`AgentError`], with which the agent is refused.
    pub fn from_proto(
        info: &v1::AgentInfo,
        pid: &str,
        version: &str,
        capabilities: Vec<String>,
    ) -> Result<Self, AgentError> {
        let port = u16::try_from(info.port()).map_err(|_| AgentError::Port(info.port()))?;
        // A new agent gets its id by registering, which shouldn't count as a change of its
        // AgentInfo.
        let described = v1::AgentInfo { id: None, ..info.clone() };
        Ok(Self {
            hostname: info.hostname().into(),
            port,
            pid: pid.into(),
            version: version.into(),
            release: None,
            capabilities,
            resources: Resources::from_protos(&info.resources)?,
            attributes: Attributes::from_protos(&info.attributes)
                .map_err(|error| AgentError::Attributes(error.to_string()))?,
            domain: info.domain.as_ref().and_then(FaultDomain::from_proto),
            raw: Bytes::from(wire::encode(Encoding::Protobuf, &described)),
            unlabelled: None,
            disk_full: false,
            docker_down: false,
            docker_inventory: Vec::new(),
            fetches_ahead: false,
            runtimes: Vec::new(),
            holder: None,
            tls: None,
        })
    }

    /// Replaces the resources by those that operations have led to. Empty: they are as in the
    /// AgentInfo.
    pub fn with_resources(self, changed: Resources) -> Self {
        match changed.is_empty() {
            true => self,
            false => Self { resources: changed, ..self },
        }
    }

    /// The agent's IP address, taken from its `pid`.
    pub fn ip(&self) -> Option<IpAddr> {
        let (_, address) = self.pid.rsplit_once('@')?;
        Some(address.parse::<SocketAddr>().ok()?.ip())
    }

    /// The IP address as text; empty if it is unknown.
    pub fn ip_text(&self) -> String {
        self.ip().map(|ip| ip.to_string()).unwrap_or_default()
    }

    /// Whether the agent has this capability.
    pub fn can(&self, capability: &str) -> bool {
        self.capabilities.iter().any(|name| name == capability)
    }
}

impl FaultDomain {
    /// Returns `None` if the domain is incomplete.
    pub fn from_proto(info: &v1::DomainInfo) -> Option<Self> {
        let domain = info.fault_domain.as_ref()?;
        let region = domain.region.as_ref()?.name().into();
        Some(Self { region, zone: domain.zone.as_ref()?.name().into() })
    }
}

impl TaskReport {
    /// Parses a task reported by a registering agent.
    ///
    /// `raw` is the encoded `task`, `latest` the latest state that the agent knows.
    ///
    /// # Errors
    /// [`AgentError`], if it is invalid.
    pub fn from_proto(
        framework: FrameworkId,
        task: &v1::TaskInfo,
        raw: &[u8],
        latest: v1::TaskState,
        status: Option<StatusReport>,
    ) -> Result<Self, AgentError> {
        let executor = task.executor.as_deref();
        Ok(Self {
            framework,
            id: TaskId::from_proto(task.task_id.as_ref())?,
            name: task.name().into(),
            executor: executor
                .map(|executor| ExecutorId::from_proto(executor.executor_id.as_ref()))
                .transpose()?,
            resources: Resources::from_protos(&task.resources)?,
            state: latest,
            status: status.map(Box::new),
            started: None,
            // Copied, because the whole message with all of the agent's tasks would stay in memory
            // otherwise.
            raw: Bytes::copy_from_slice(raw),
        })
    }
}
