//! Converts events of the scheduler API.

use meros_proto::ids::{self, IdError};
use meros_proto::v1::scheduler::{Event as Wire, event};

use super::event::{Event, OperationUpdate, Update};

/// A converted event.
#[derive(Debug)]
pub(super) enum ReceivedEvent {
    Subscribed(event::Subscribed),
    Heartbeat,
    /// The master closes the stream for this reason.
    Error(String),
    /// An event for the framework.
    Tell(Event),
    Unknown,
}

/// Why an event is invalid.
#[derive(Debug, thiserror::Error)]
pub(super) enum Malformed {
    #[error("an event {0} without its body")]
    NoBody(&'static str),
    #[error("an event with a bad id: {0}")]
    Id(#[from] IdError),
}

pub(super) fn interpret(wire: Wire) -> Result<ReceivedEvent, Malformed> {
    use event::Type;
    let kind = wire.r#type();
    let no_body = || Malformed::NoBody(kind.as_str_name());
    Ok(match kind {
        Type::Unknown => ReceivedEvent::Unknown,
        Type::Heartbeat => ReceivedEvent::Heartbeat,
        Type::Subscribed => ReceivedEvent::Subscribed(wire.subscribed.ok_or_else(no_body)?),
        Type::Error => {
            ReceivedEvent::Error(wire.error.ok_or_else(no_body)?.message.unwrap_or_default())
        }
        Type::Offers => ReceivedEvent::Tell(Event::Offers(wire.offers.ok_or_else(no_body)?.offers)),
        Type::InverseOffers => ReceivedEvent::Tell(Event::InverseOffers(
            wire.inverse_offers.ok_or_else(no_body)?.inverse_offers,
        )),
        Type::Rescind => {
            let id = wire.rescind.and_then(|body| body.offer_id).ok_or_else(no_body)?;
            ReceivedEvent::Tell(Event::Rescind(ids::OfferId::try_from(&id)?))
        }
        Type::RescindInverseOffer => {
            let body = wire.rescind_inverse_offer.ok_or_else(no_body)?;
            let id = body.inverse_offer_id.ok_or_else(no_body)?;
            ReceivedEvent::Tell(Event::RescindInverse(ids::OfferId::try_from(&id)?))
        }
        Type::Update => {
            let status = wire.update.and_then(|body| body.status).ok_or_else(no_body)?;
            ReceivedEvent::Tell(Event::Update(Update::new(status)))
        }
        Type::UpdateOperationStatus => {
            let body = wire.update_operation_status.ok_or_else(no_body)?;
            let status = body.status.ok_or_else(no_body)?;
            ReceivedEvent::Tell(Event::OperationUpdate(OperationUpdate::new(status)))
        }
        Type::Message => {
            let body = wire.message.ok_or_else(no_body)?;
            ReceivedEvent::Tell(Event::Message {
                agent: ids::AgentId::from_proto(body.agent_id.as_ref())?,
                executor: ids::ExecutorId::from_proto(body.executor_id.as_ref())?,
                data: body.data.unwrap_or_default(),
            })
        }
        Type::Failure => {
            let body = wire.failure.ok_or_else(no_body)?;
            ReceivedEvent::Tell(Event::Failure {
                agent: body.agent_id.as_ref().map(ids::AgentId::try_from).transpose()?,
                executor: body.executor_id.as_ref().map(ids::ExecutorId::try_from).transpose()?,
                status: body.status,
            })
        }
    })
}
