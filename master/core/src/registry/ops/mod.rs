//! The operations, in one file per group.
//!
//! Each is a plain value with all data that it needs, a `check` against the state, and an `apply`
//! for states that passed the check. [`Op`](crate::registry::Op) assigns the numbers. A changed
//! layout gets a new version, and the old ones stay readable.

mod cluster;
mod ids;

mod admit;
mod gone;
mod unreachable;

mod activity;
mod drain;
mod labels;
mod location;

mod framework;

mod maintenance;
mod priority_class;
mod quota;
mod weights;

mod trust;

mod trim;

pub use activity::{AgentDeactivated, AgentReactivated};
pub use admit::{AgentAdmitted, AgentRemoved};
pub use cluster::{ClusterCreated, ClusterVersionRaised};
pub use drain::{DrainFinished, DrainStarted, DrainStartedUntil, DrainStopped};
pub use framework::FrameworkRemoved;
pub use gone::{AgentGone, CertificateRevoked};
pub use ids::{AgentIdsTaken, FrameworkIdsTaken};
pub use labels::AgentLabelled;
pub use location::{AgentLocated, Location};
pub use maintenance::{MachinesDown, MachinesUp, MaintenanceScheduled};
pub use priority_class::PriorityClassSet;
pub use quota::{QuotaRemoved, QuotasSet};
pub use trim::{GoneTrimmed, RemovedFrameworksTrimmed, UnreachableTrimmed};
pub use trust::{
    AgentBound, AuthorityRenewed, AuthorityStolen, JoinSecretsChanged, RecoveryKeySet,
    StolenAuthorityLeft, TrustEstablished,
};
pub use unreachable::{AgentReachable, AgentUnreachable};
pub use weights::WeightsSet;
