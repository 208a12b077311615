//! Offers: making, rescinding and accepting them.

mod accept;
mod live;
mod silence;

pub(crate) use accept::OperationContext;
pub(crate) use live::Offers;
pub(crate) use silence::Attention;
