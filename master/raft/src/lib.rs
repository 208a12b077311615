//! A member of a Raft group as a pure state machine: it keeps a replicated log.
//!
//! Start at [`Group`], which explains how to drive it. It reads no clock, and does no disk or
//! network access, so a whole group with an unreliable network fits into one thread of a test
//! (`tests/simulation`). [`storage`] has the member's copy of the log. [`translate`] converts
//! between our messages and those of the `raft` crate, which implements the algorithm. None of its
//! types are visible outside this crate, and no received bytes reach its decoder, which can be made
//! to recurse without limit.
//!
//! It knows nothing of the contents of entries.
//!
//! Leader lease: a leader that was paused, partitioned or delayed by its disk may have been replaced without
//! knowing it. Its effects are therefore released only while it holds a lease. A member that has heard from a
//! leader elects no other for one election timeout, so a majority's replies to one heartbeat grant a lease of
//! nearly that length. The leader renews it twice in that time. Without a lease its effects wait until it has one
//! again or another master leads.
//!
//! Membership: a new master first receives all entries and then its vote. Members join and leave one at a time. The
//! leader of the store keeps that group's members equal to the registry's, and transfers its leadership to the
//! registry's leader.
//!
//! Invariants over all members: there is at most one leader per term; committed entries are never
//! lost, and equal on all members; a membership change adds or removes one member. A leader knows
//! until when it is certainly the only one ([`election`]).

#![allow(missing_docs, reason = "only the crates of this workspace use it")]

mod election;
mod group;
mod interface;
mod lease;
mod log;
mod storage;
mod translate;

pub use group::Group;
pub use interface::{Committed, LightReady, Progress, Ready, RequestError, Role, Settings, Write};
pub use storage::{PersistedState, truncate_and_append};
pub use translate::BadMessage;

/// Identifies a member. Random, and never reused.
pub type MemberId = u64;
