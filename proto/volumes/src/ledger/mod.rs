//! What the masters keep under one name: the volume, and its copies in the trash.
//!
//! Agents' [`reports`] correct it after the masters have lost changes. Users remove, reinstate, choose and purge
//! ([`orders`]). The master loads a [`Ledger`] from its objects, and stores what has changed.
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
