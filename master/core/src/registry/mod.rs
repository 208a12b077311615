//! The registry: the part of the master's state that is replicated and survives all masters. It
//! contains which agents are admitted, unreachable, gone or drained, weights, quotas, priority classes,
//! maintenance, certificates, allocated ids and removed frameworks.
//!
//! Start at [`State`], which only [`Op`]s change. [`State::apply`] checks an operation against the
//! state and applies it, or rejects it without changes. It reads no clock and generates no ids: the
//! operation contains both. So everyone who applies the same operations gets the same state, byte
//! for byte in its snapshot ([`State::encode`]): the leading master, its log and all other masters.
//! [`ops`] has a file for each group of operations.
//!
//! # The contract: `propose(op) → committed`
//!
//! The core decides, *proposes* an operation and continues as if it were committed: it is applied
//! in memory at once, so the next input sees the result. Visible consequences (answers, events,
//! messages to agents) are effects, and no effect leaves the master before all operations proposed
//! earlier are *committed*: durable on a majority of masters, or on this master's disk if it is the
//! only one. If an operation can't be committed, the master gives up its leadership and drops its
//! state, and nobody has seen the difference.
//!
//! The alternative, waiting for the commit before acting, would block all other inputs or leave
//! half-made decisions that they must handle. This way, there is one state, which is always
//! current, and only effects wait.
//!
//! Tasks, offers and subscriptions are deliberately absent: agents and frameworks report them
//! again. The core keeps no copies of the registry's data, but always asks [`State`].
//!
//! Invariants: the cost of an operation doesn't grow with the cluster, except for those that remove
//! or replace many entries; an agent is at most one of admitted, unreachable and gone; the number
//! of an id is never allocated twice.

mod op;
mod rejected;
mod state;

mod agent;
mod holders;
mod maintenance;
mod priority_class;
mod quota;
mod trust;

pub mod ops;

mod field;
mod propose;
mod snapshot;
#[cfg(test)]
mod tests;
mod timestamped_map;

pub use agent::{Activity, AdmittedAgent, DrainConfig};
pub use holders::{Holders, REVOKED_FOR, Revoked};
pub use maintenance::{MachineId, MachineMode, Maintenance, Unavailability, Window};
pub use op::Op;
pub use priority_class::{CLASS_ROLES_MAX, PRIORITY_CLASSES_MAX, PriorityClass};
pub use quota::Quota;
pub use rejected::Rejected;
pub use state::{Cluster, State, VERSION};
pub use trust::{FormerAuthority, JoinSecrets, Secret, Theft, Trust};

pub(crate) use propose::Registry;
