//! What the masters keep under one name: the volume, and its copies in the trash.
//!
//! Agents' [`reports`] correct it after the masters have lost changes. Users remove, reinstate, choose and purge
//! ([`orders`]). The master loads a [`Ledger`] from its objects, and stores what has changed.
//!
//! The trash is the kind `volume-deletion`, under a copy's id. An agent deletes data only on such an order, never
//! because the masters lack a volume, and its confirmation starts the day. Before a removal the leader asks the
//! frameworks for a definition that names the volume (`master/volumes/src/definitions.rs`).
//!
//! The disks are the truth. Beside each copy the agent keeps its ancestors, whether a task has had it, and a seal
//! that a move sets and a claim clears. It reports all copies before it asks for duties. An unexpected one blocks
//! the name until one copy supersedes all others, or an operator chooses. After a restore or recovery the leader
//! holds new volumes back until it has heard from all agents (`master/volumes/src/survey.rs`).
//!
//! Invariant: a directory that stops being the volume gets an entry in the [`trash`] by the same change.

mod orders;
mod reports;
#[cfg(test)]
mod tests;
mod trash;

pub use orders::{CopyOrder, Refusal};
pub use reports::Report;
pub use trash::{Cause, Discarded, Ledger, Named, Removal, TRASH_SECONDS};
