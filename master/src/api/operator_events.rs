//! Converts changes of the cluster to events of the operator API.

use meros_master_core::Change;
use meros_proto::v1;
use meros_proto::v1::master::event::{self, Type};
use meros_proto::v1::master::{Event, Response, response};

use crate::api::convert::task_status;
use crate::api::legacy::Viewer;
use crate::api::reads;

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
