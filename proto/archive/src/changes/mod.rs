//! Makes a folder equal to one on another host, in rounds.
//!
//! The [`Sender`] compares a [`listing`] of its [`Tree`] with that of the copy, and sends orders over the [`wire`] for
//! what differs. Files are compared and sent in chunks. The other side [`receive`]s them. A [`Mirror`] does both for
//! a copy on the same host.
//!
//! Invariants: all that the sender knows of the copy was read from the copy's files. Neither side follows a link, or
//! leaves its folder.

mod listing;
mod mirror;
mod receiver;
mod scan;
mod sender;
mod tree;
mod wire;

#[cfg(test)]
mod tests;

pub use mirror::{Mirror, settle};
pub use receiver::receive;
pub use sender::Sender;
pub use tree::{Enter, Tree};
pub use wire::is_broken;
