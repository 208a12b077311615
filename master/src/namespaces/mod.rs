//! What the leader does for namespaces outside its core: it passes them on ([`feed`]), and tells what exists under
//! a name ([`occupants`], [`definitions`]). Every master limits their open [`requests`].
//!
//! The shell passes changed namespaces to the core before it passes a scheduler's call, so no launch overtakes one.
//!
//! Stores are limited by their leader before it proposes, so the replicated rules are the same in all releases.
//!
//! Marathon (`footprint.rs`) and the batch framework (`space.rs`) keep the sizes of a namespace's rows, and drop
//! its history before they refuse it. They know nothing of other namespaces' use: the masters keep the sum of the
//! limits within the store. The masters count the rows of objects of all kinds beside their cache
//! (`objects/space.rs`).
//!
//! A removed namespace leaves its object behind as a held name, whose rules allow nothing. It is in the same watch,
//! so no mirror sees a moment without either.

mod definitions;
mod feed;
mod occupants;
mod requests;

pub(crate) use definitions::definition;
pub(crate) use feed::NamespaceFeed;
pub(crate) use occupants::occupant;
pub(crate) use requests::{Counted, OpenRequests, Place};
