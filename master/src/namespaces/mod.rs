//! What the leader does for namespaces outside its core: it passes them on ([`feed`]), and tells what exists under
//! a name ([`occupants`], [`definitions`]). Every master limits their open [`requests`].

mod definitions;
mod feed;
mod occupants;
mod requests;

pub(crate) use definitions::definition;
pub(crate) use feed::NamespaceFeed;
pub(crate) use occupants::occupant;
pub(crate) use requests::{Counted, OpenRequests, Place};
