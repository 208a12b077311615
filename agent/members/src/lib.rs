//! This host's part of the cluster's networks: addresses for its containers, and their rules in the kernel.
//!
//! Start at [`Networks`], which both runtimes ask to admit an [`Applicant`]. The `ledger` decides, the `applier` takes
//! each batch of its decisions to the `journal`, the leader's `stream` and the kernel.
//! While there is an `obstacle`, frameworks start members on other agents.
//! The DNS `fallback` reads the journal when the agent has ended.
//!
//! Why a host can take no member goes to placement as the entry `network-outage=` of its runtimes.
//!
//! ```text
//! either runtime: attach → address → journal → report → the leader's acknowledgement → journal → rules → link → start
//! ```
//!
//! Concurrent starts share a round trip and an nftables transaction, which also has the addresses of services.
//!
//! Then `agent/services/src/members` indexes the view's names by network and app, and DNS answers each member
//! from the groups that it may reach.
//!
//! Admission isn't a hook of the preparation: whose network a name means depends on the runtime, and logs of
//! earlier releases have no record of one.
//!
//! Docker starts a member in an empty network namespace, as a gate that waits for a route and then executes the
//! command (`plugins/api/src/cluster_networks.rs`). So the daemon needs no plugin, no image and no second
//! container.
//!
//! A task's namespace is that of its role only if the master has marked the task, since agents know no namespaces.
//!
//! Invariant: a container gets its link only after the leader has acknowledged it, and after all that the leader
//! sent before is in the journal and in the kernel. A restarted agent therefore never knows less than a running
//! container relies on.

#![allow(missing_docs, reason = "internal crate: names and types document themselves")]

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
pub use applicant::Wish;
pub use claim::HostReport;
pub use fallback::run_dns_fallback;
pub use flags::Flags;
pub use handle::Networks;
pub use handle::{Attachment, JOURNAL, Opened, Place};
pub use meros_agent_services::FALLBACK_VERB;
pub use shared::SharedNetworks;
