//! Inputs that every core gets.

use meros_placement::Offer;
use meros_proto::extension::CommandResult;
use meros_proto::ids::{AgentId, FrameworkId, OfferId};

use crate::{ExtensionEvent, ObjectEvent, TaskUpdate};

/// Identifies a request. Chosen by the shell, and returned with the answer.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ReplyTo(pub u64);

/// An event of the subscription.
#[derive(Debug, Clone)]
pub enum MasterEvent {
    /// The master took the subscription.
    Registered {
        /// The id that it goes by.
        framework: FrameworkId,
        /// The master's host name.
        master: String,
        /// The master's region, where it has one: agents of others are remote.
        region: Option<String>,
    },
    /// The connection to the master is gone.
    Disconnected,
    /// New offers, read by [`Offer::parse`].
    Offers(Vec<Offer>),
    /// An offer was rescinded.
    Rescinded(OfferId),
    /// A task status, read by [`TaskUpdate::parse`].
    Status(TaskUpdate),
    /// An event of Meros's extension, read by [`ExtensionEvent::parse`].
    Extension(ExtensionEvent),
    /// An agent's answer to [`Call::RunCommand`](crate::Call::RunCommand).
    CommandEnded(AgentId, CommandResult),
    /// News for the [`Mirror`](crate::Mirror).
    Objects(ObjectEvent),
}
