//! The leader's side of CSI. It calls no driver: it keeps what agents report ([`updates`]), and chooses the agents
//! that expand and delete volumes ([`orders`]). Users' changes follow the [`rules`].

mod orders;
pub mod rules;
mod updates;

pub(super) use orders::Orders;
pub(super) use updates::update;
