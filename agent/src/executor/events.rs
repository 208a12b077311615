//! Translates the core's messages for executors into events of the v1 executor API.

use std::time::Duration;

use meros_agent_base::host::Host;
use meros_agent_core::executors::talk::ToExecutor;
use meros_agent_core::task::TaskSpec;
use meros_proto::v1;
use meros_proto::v1::executor::Event;
use meros_proto::v1::executor::event::{self, Type};
use meros_proto::wire::{self, DecodeError, Encoding, Wire};

/// The event's message. The error is a message of our own that can't be read again.
pub(super) fn event(host: &Host, event: ToExecutor) -> Result<Event, DecodeError> {
    Ok(match event {
        ToExecutor::Subscribed { executor, framework, agent, container } => Event {
            subscribed: Some(event::Subscribed {
                executor_info: Some(read(&executor.encoded)?),
                framework_info: Some(read(&framework.encoded)?),
                agent_info: Some(host.info(Some(&agent))),
                container_id: Some(container.to_proto()),
            }),
            ..of(Type::Subscribed)
        },
        ToExecutor::Launch(task) => {
            Event { launch: Some(event::Launch { task: Some(info(&task)?) }), ..of(Type::Launch) }
        }
        ToExecutor::LaunchGroup(tasks) => {
            let tasks = tasks.iter().map(|task| info(task)).collect::<Result<_, _>>()?;
            let task_group = Some(v1::TaskGroupInfo { tasks });
            Event { launch_group: Some(event::LaunchGroup { task_group }), ..of(Type::LaunchGroup) }
        }
        ToExecutor::Kill { task, grace } => Event {
            kill: Some(event::Kill {
                task_id: Some(task.to_proto()),
                kill_policy: grace.map(|grace| v1::KillPolicy { grace_period: Some(span(grace)) }),
            }),
            ..of(Type::Kill)
        },
        ToExecutor::Acknowledged { task, uuid } => Event {
            acknowledged: Some(event::Acknowledged {
                task_id: Some(task.to_proto()),
                uuid: Some(bytes::Bytes::copy_from_slice(&uuid)),
            }),
            ..of(Type::Acknowledged)
        },
        ToExecutor::Message(data) => {
            Event { message: Some(event::Message { data: Some(data) }), ..of(Type::Message) }
        }
        ToExecutor::Shutdown => of(Type::Shutdown),
    })
}

/// An event without a body.
pub(super) fn of(r#type: Type) -> Event {
    Event { r#type: Some(r#type as i32), ..Event::default() }
}

fn info(task: &TaskSpec) -> Result<v1::TaskInfo, DecodeError> {
    read(&task.encoded)
}

fn read<T: Wire>(encoded: &[u8]) -> Result<T, DecodeError> {
    wire::decode(Encoding::Protobuf, encoded)
}

fn span(duration: Duration) -> v1::DurationInfo {
    let nanoseconds = i64::try_from(duration.as_nanos()).unwrap_or(i64::MAX);
    v1::DurationInfo { nanoseconds: Some(nanoseconds) }
}
