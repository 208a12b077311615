//! Why the registry rejects an operation.

use meros_proto::ids::{AgentId, ClusterId, FrameworkId};
use meros_proto::resources::Role;
use meros_proto::time::Timestamp;

use crate::registry::MachineId;

/// Why an operation isn't valid in the current state. Nothing has changed then.
#[derive(Debug, Clone, PartialEq, thiserror::Error)]
pub enum Rejected {
    #[error("the registry belongs to cluster {0} already")]
    ClusterExists(ClusterId),
    #[error("the cluster id {0} is too long")]
    ClusterIdTooLong(ClusterId),
    /// The cluster must be created first.
    #[error("there is no cluster yet")]
    NoCluster,
    /// The version can only increase.
    #[error("the cluster is of version {0} already")]
    VersionNotRaised(u32),
    /// Some masters don't support the operation yet.
    #[error("operation {number} needs a cluster of version {needed}, this one is of {found}")]
    TooNew {
        number: u16,
        /// The lowest cluster version in which the operation may be proposed.
        needed: u32,
        /// The cluster's version.
        found: u32,
    },

    /// There can be only one authority at a time.
    #[error("the cluster has an authority for certificates already")]
    TrustEstablished,
    /// Join tokens need an authority.
    #[error("the cluster has no authority for certificates: start a master with --init")]
    NoTrust,
    /// Hosts that only trust the authority before the previous one would be locked out.
    #[error(
        "the authority was renewed before: hosts may have certificates of the one before it until {0}"
    )]
    RenewedLately(Timestamp),
    #[error("the cluster is still leaving a stolen authority, which takes less than a minute")]
    LeavingAuthority,
    #[error("that isn't the stolen authority")]
    NotStolen,
    #[error("agent {0} belongs to a certificate already")]
    AgentBound(AgentId),
    #[error("the cluster has a recovery key already")]
    HasRecoveryKey,

    /// The agent is neither admitted nor unreachable.
    #[error("agent {0} is unknown")]
    UnknownAgent(AgentId),
    /// Only admitted agents can become unreachable or unregister.
    #[error("agent {0} is not admitted")]
    NotAdmitted(AgentId),
    /// Only unreachable agents can become reachable.
    #[error("agent {0} is not unreachable")]
    NotUnreachable(AgentId),
    /// The agent's id is no longer valid.
    #[error("agent {0} was marked gone")]
    AgentGone(AgentId),
    /// The agent has the requested activity already, or can't change to it.
    #[error("agent {agent} is {activity}")]
    WrongActivity { agent: AgentId, activity: &'static str },

    #[error("framework {0} was removed already")]
    FrameworkRemoved(FrameworkId),
    /// The block doesn't follow the previous one.
    #[error("the next number to hand out is {next}, not {given}")]
    WrongBlock { next: u64, given: u64 },
    /// The block is empty or too large.
    #[error("a block of {0} numbers can't be handed out")]
    WrongBlockSize(u32),

    /// The weight must be finite and above zero.
    #[error("weight {weight} of role '{role}' is not above zero and finite")]
    InvalidWeight { role: Role, weight: f64 },
    /// The operation is empty.
    #[error("nothing is to be set")]
    Empty,
    /// Only top-level roles other than `*` can have a quota, and guarantees must be within limits.
    #[error("quota of role '{role}': {why}")]
    InvalidQuota { role: Role, why: &'static str },
    #[error("role '{0}' has no quota")]
    NoQuota(Role),
    #[error("the priority class is invalid: {0}")]
    InvalidPriorityClass(String),
    #[error("there is no priority class '{0}'")]
    NoPriorityClass(String),

    #[error("a maintenance window names no machine")]
    EmptyWindow,
    /// A machine can be in one window only.
    #[error("machine {0} is named more than once")]
    MachineTwice(MachineId),
    #[error("a machine has neither host name nor address")]
    NamelessMachine,
    /// Machines that are down must stay in the schedule.
    #[error("machine {0} is down and can't leave the schedule")]
    MachineIsDown(MachineId),
    /// Only scheduled machines can go down.
    #[error("machine {0} is not scheduled for maintenance")]
    MachineNotScheduled(MachineId),
    /// Only machines that are down can come up.
    #[error("machine {0} is not down")]
    MachineIsUp(MachineId),

    /// No entry is old enough to be removed.
    #[error("nothing is old enough to be forgotten")]
    NothingToForget,
}
