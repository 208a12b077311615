//! Converts changes of the cluster to events of the operator API.

use bytes::Bytes;
use meros_master_core::Change;
use meros_master_term::convert::task_status;
use meros_master_term::viewer::Viewer;
use meros_master_term::watchers::ChangeEvent;
use meros_proto::v1::master::event::{self, Type};
use meros_proto::v1::master::{Event, Response, response};
use meros_proto::wire::{self, Encoding};
use meros_proto::{recordio, v1};

use crate::api::reads;

/// The event as a RecordIO record, unfiltered.
pub(crate) fn record(changed: &ChangeEvent, encoding: Encoding) -> Bytes {
    changed.record(encoding, || record_for(changed, &Viewer::ANY, encoding))
}

/// The event as this viewer may see it.
pub(crate) fn record_for(changed: &ChangeEvent, viewer: &Viewer<'_>, encoding: Encoding) -> Bytes {
    recordio::encode_record(&wire::encode(encoding, &event(&changed.change, viewer)))
}

/// The event for `change`, with only what the viewer may see.
pub(crate) fn event(change: &Change, viewer: &Viewer<'_>) -> Event {
    match change {
        Change::TaskAdded { task, .. } => Event {
            task_added: Some(event::TaskAdded { task: Some(reads::tasks::task(task, viewer)) }),
            ..of(Type::TaskAdded)
        },
        Change::TaskUpdated { task, status, .. } => {
            let mut status = v1::TaskStatus { data: None, ..task_status(status) };
            viewer.hide_roles_in_status(&mut status);
            Event {
                task_updated: Some(event::TaskUpdated {
                    framework_id: Some((&task.framework).into()),
                    status: Some(status),
                    state: Some(task.state.into()),
                }),
                ..of(Type::TaskUpdated)
            }
        }
        // No stream gets these.
        Change::TaskStateLearned(_) | Change::AgentSettled(_) => of(Type::Unknown),
        Change::AgentAdded(agent) => {
            let agent = Some(reads::agents::agent(agent, viewer));
            Event { agent_added: Some(event::AgentAdded { agent }), ..of(Type::AgentAdded) }
        }
        Change::AgentRemoved(agent) => Event {
            agent_removed: Some(event::AgentRemoved { agent_id: Some(agent.into()) }),
            ..of(Type::AgentRemoved)
        },
        Change::FrameworkAdded(framework) => {
            let framework = Some(reads::frameworks::framework(framework, viewer));
            let framework_added = Some(event::FrameworkAdded { framework });
            Event { framework_added, ..of(Type::FrameworkAdded) }
        }
        Change::FrameworkUpdated(framework) => {
            let framework = Some(reads::frameworks::framework(framework, viewer));
            let framework_updated = Some(event::FrameworkUpdated { framework });
            Event { framework_updated, ..of(Type::FrameworkUpdated) }
        }
        Change::FrameworkRemoved(framework) => {
            let framework_info = Some(viewer.framework_info(&framework.spec));
            let framework_removed = Some(event::FrameworkRemoved { framework_info });
            Event { framework_removed, ..of(Type::FrameworkRemoved) }
        }
    }
}

/// Whether the viewer's [`event`] is the unfiltered one, which is encoded only once for all viewers.
pub(crate) fn is_unfiltered(change: &Change, viewer: &Viewer<'_>) -> bool {
    match change {
        Change::TaskAdded { task, .. } | Change::TaskUpdated { task, .. } => {
            viewer.sees_all_of(&task.resources)
        }
        _ => viewer.sees_everything(),
    }
}

/// The first event of a stream.
pub(crate) fn subscribed(state: Response, heartbeat_interval_seconds: f64) -> Event {
    let get_state: Option<response::GetState> = state.get_state;
    let heartbeat_interval_seconds = Some(heartbeat_interval_seconds);
    let subscribed = Some(event::Subscribed { get_state, heartbeat_interval_seconds });
    Event { subscribed, ..of(Type::Subscribed) }
}

pub(crate) fn heartbeat() -> Event {
    of(Type::Heartbeat)
}

fn of(kind: Type) -> Event {
    Event { r#type: Some(kind.into()), ..Event::default() }
}

#[cfg(test)]
mod tests {
    use meros_proto::ids::AgentId;

    use super::*;

    fn removed(agent: &str) -> Change {
        Change::AgentRemoved(AgentId::parse(agent).expect("a valid id"))
    }

    #[test]
    fn a_change_is_encoded_once_per_encoding() {
        let event = ChangeEvent::new(removed("a"));
        for encoding in [Encoding::Json, Encoding::Protobuf] {
            let (first, second) = (record(&event, encoding), record(&event, encoding));
            assert_eq!(first.as_ptr(), second.as_ptr());
            let mut records = recordio::Decoder::new(1 << 10);
            records.push(&first);
            let record = records.next().expect("it is RecordIO").expect("it is whole");
            let event: Event = wire::decode(encoding, &record).expect("it is an event");
            assert_eq!(event.r#type(), event::Type::AgentRemoved);
        }
    }
}
