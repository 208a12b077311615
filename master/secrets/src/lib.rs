//! The values of secrets and configs, from the store to the agents.
//!
//! Their objects only list versions. Each value is a row that no master caches, encrypted with one of the [`keys`].
//! Those are in a file, and masters pass them to their [`peers`] outside the replicated logs. [`upkeep`] completes
//! rotations.
//!
//! When the leader [`launches`] a task, it appends one of the [`grants`] to each reference. The agent shows that
//! to whichever master leads, and gets the value over its link ([`delivery`]). The core never sees a value.
//!
//! ```text
//! PUT → encrypt → a row beside the object → launch: the leader appends a grant to each reference
//!   → the agent's hook shows the grant over its stream → value → tmpfs → either runtime
//! ```
//!
//! A grant is a MAC of agent, namespace, reference and version. A new leader knows tasks only from their agents, so
//! it believes grants and not those reports. The version makes a value immutable, so an agent asks once for many
//! tasks.
//!
//! A task with one of the [`identities`] gets its context in the same way, as a file that is replaced in place. That
//! has one of the [`task_tokens`].
//!
//! Use is looked up when a secret is removed, in a snapshot of the leader's tasks and in frameworks' claims.
//! Launches keep no index.
//!
//! Frameworks watch namespaces, secrets and claims into a *mirror* (`frameworks/service`). They derive their claims
//! from their definitions and compare them with it, so nothing about claims is stored. Marathon refuses a change
//! until the mirror shows its claim, and the API repeats it.
//!
//! Invariant: a key is on the disks of a majority of masters before anything is encrypted with it.

#![allow(missing_docs, reason = "internal crate: names and types document themselves")]

mod changes;
mod credentials;
mod delivery;
mod grants;
mod handle;
mod identities;
mod keys;
mod launches;
mod peers;
mod task_tokens;
mod upkeep;
mod usage;
mod volumes;

pub use credentials::remove_credentials;
pub use delivery::Delivery;
pub use handle::{Parts, Secrets};
pub use keys::are_keys_intact;
pub use launches::{LinkGrants, refuse, remove_grants, remove_task_grants};
pub use peers::PeerService;
pub use task_tokens::TaskTokens;
pub use usage::FindUser;
