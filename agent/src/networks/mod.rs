//! This host's part of the cluster's networks: addresses for its containers, and their rules in the kernel.
//!
//! Start at [`Networks`], which both runtimes ask to admit an [`Applicant`]. The `ledger` decides, the `applier` takes
//! each batch of its decisions to the `journal`, the leader's `stream` and the kernel.
//! While there is an `obstacle`, frameworks start members on other agents.
//! The DNS `fallback` reads the journal when the agent has ended.
//!
//! Invariant: a container gets its link only after the leader has acknowledged it, and after all that the leader
//! sent before is in the journal and in the kernel. A restarted agent therefore never knows less than a running
//! container relies on.

mod applicant;
mod claim;
mod flags;
mod handle;
mod rotation;
mod shared;

mod applier;
mod journal;
mod ledger;
mod obstacle;
mod stream;

mod fallback;

pub use applicant::Applicant;
pub(crate) use applicant::Wish;
pub use claim::HostReport;
pub use fallback::run_dns_fallback;
pub use flags::Flags;
pub use handle::Networks;
pub(crate) use handle::{Attachment, JOURNAL, Opened, Place};
pub use meros_agent_services::FALLBACK_VERB;
pub use shared::SharedNetworks;
pub(crate) use stream::Leader;
