//! Converts the core's events to events of the v1 scheduler API.

use bytes::Bytes;
use meros_master_core::{SchedulerEvent, Status};
use meros_master_term::convert;
use meros_master_term::viewer::Viewer;
use meros_proto::v1::scheduler::Event;
use meros_proto::v1::scheduler::event::{self, Type};
use meros_proto::wire::Encoding;
use meros_proto::{extension, v1};
use prost::Message;

/// Removes from an event what its recipient may not view: roles in the resources of listed agents.
pub(crate) fn hide_roles(event: &mut SchedulerEvent, viewer: &Viewer<'_>) {
    let SchedulerEvent::Extension(extension::event::Message::Agents(listed)) = event else {
        return;
    };
    if viewer.sees_everything() {
        return;
    }
    for agent in listed.agents.iter_mut().filter(|agent| !agent.agent_info.is_empty()) {
        let mut info: v1::AgentInfo = convert::kept(&agent.agent_info);
        viewer.hide_roles(&mut info.resources);
        agent.agent_info = info.encode_to_vec().into();
    }
}

/// Encodes an event. `master` goes into SUBSCRIBED.
pub(crate) fn encode(
    encoding: Encoding,
    scheduler_event: SchedulerEvent,
    master: &v1::MasterInfo,
) -> Vec<u8> {
    match (encoding, scheduler_event) {
        (Encoding::Protobuf, SchedulerEvent::Update(Status::Forwarded { raw, .. })) => {
            forwarded(raw).encode_to_vec()
        }
        (encoding, scheduler_event) => {
            meros_proto::wire::encode(encoding, &event(scheduler_event, master))
        }
    }
}

/// An UPDATE event around the agent's encoded status, which is not decoded: most events are of this
/// kind.
#[derive(Clone, PartialEq, Message)]
struct Forwarded {
    #[prost(enumeration = "Type", optional, tag = "1")]
    r#type: Option<i32>,
    #[prost(message, optional, tag = "5")]
    update: Option<ForwardedUpdate>,
}

#[derive(Clone, PartialEq, Message)]
struct ForwardedUpdate {
    #[prost(bytes = "bytes", optional, tag = "1")]
    status: Option<Bytes>,
}

fn forwarded(status: Bytes) -> Forwarded {
    let update = Some(ForwardedUpdate { status: Some(status) });
    Forwarded { r#type: Some(Type::Update.into()), update }
}

/// Converts an event to its message. `master` goes into SUBSCRIBED.
pub fn event(event: SchedulerEvent, master: &v1::MasterInfo) -> Event {
    match event {
        SchedulerEvent::Subscribed { framework, heartbeat_interval } => Event {
            subscribed: Some(event::Subscribed {
                framework_id: Some(framework.into()),
                heartbeat_interval_seconds: Some(heartbeat_interval.as_secs_f64()),
                master_info: Some(master.clone()),
            }),
            ..of(Type::Subscribed)
        },
        SchedulerEvent::Heartbeat | SchedulerEvent::EndOfPart => of(Type::Heartbeat),
        SchedulerEvent::Offers(offers) => Event {
            offers: Some(event::Offers {
                offers: offers.iter().map(|offer| convert::offer(offer)).collect(),
            }),
            ..of(Type::Offers)
        },
        SchedulerEvent::Rescind(offer) => Event {
            rescind: Some(event::Rescind { offer_id: Some(offer.into()) }),
            ..of(Type::Rescind)
        },
        SchedulerEvent::InverseOffers(offers) => Event {
            inverse_offers: Some(event::InverseOffers {
                inverse_offers: offers.iter().map(|offer| convert::inverse_offer(offer)).collect(),
            }),
            ..of(Type::InverseOffers)
        },
        SchedulerEvent::RescindInverseOffer(offer) => Event {
            rescind_inverse_offer: Some(event::RescindInverseOffer {
                inverse_offer_id: Some(offer.into()),
            }),
            ..of(Type::RescindInverseOffer)
        },
        SchedulerEvent::Update(status) => Event {
            update: Some(event::Update { status: Some(convert::task_status(&status)) }),
            ..of(Type::Update)
        },
        SchedulerEvent::Operation { status, refined } => Event {
            update_operation_status: Some(event::UpdateOperationStatus {
                status: Some(convert::operation_status(&status, refined)),
            }),
            ..of(Type::UpdateOperationStatus)
        },
        SchedulerEvent::Message { agent, executor, data } => Event {
            message: Some(event::Message {
                agent_id: Some(agent.into()),
                executor_id: Some(executor.into()),
                data: Some(data),
            }),
            ..of(Type::Message)
        },
        SchedulerEvent::Extension(message) => {
            Event { message: Some(extension::wrap_event(message)), ..of(Type::Message) }
        }
        SchedulerEvent::Failure { agent, executor, wait_status } => Event {
            failure: Some(event::Failure {
                agent_id: Some(agent.into()),
                executor_id: executor.map(Into::into),
                status: wait_status,
            }),
            ..of(Type::Failure)
        },
        SchedulerEvent::Error { message } => error(message),
    }
}

/// The event that ends a stream.
pub(crate) fn error(message: String) -> Event {
    Event { error: Some(event::Error { message: Some(message) }), ..of(Type::Error) }
}

fn of(kind: Type) -> Event {
    Event { r#type: Some(kind.into()), ..Default::default() }
}

#[cfg(test)]
mod tests {
    use super::*;
    use meros_proto::time::Timestamp;

    #[test]
    fn a_forwarded_status_is_the_same_in_both_encodings() {
        let status = v1::TaskStatus {
            task_id: Some(v1::TaskId { value: Some("t".to_owned()) }),
            state: Some(v1::TaskState::TaskRunning.into()),
            ..Default::default()
        };
        let scheduler_event = SchedulerEvent::Update(Status::Forwarded {
            state: v1::TaskState::TaskRunning,
            timestamp: Timestamp::default(),
            raw: status.encode_to_vec().into(),
        });
        for encoding in [Encoding::Protobuf, Encoding::Json] {
            let bytes = encode(encoding, scheduler_event.clone(), &v1::MasterInfo::default());
            let read: Event = meros_proto::wire::decode(encoding, &bytes).expect("it is an event");
            assert_eq!(read.r#type(), Type::Update);
            assert_eq!(read.update.and_then(|update| update.status), Some(status.clone()));
        }
    }
}
