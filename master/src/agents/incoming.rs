//! Converts messages from agents to the core's inputs.

use bytes::Bytes;
use meros_master_core::{
    AgentRegister, AgentSpec, ExecutorReport, ExecutorSpec, FrameworkReport, FrameworkSpec, Input,
    LinkRef, OperationReport, OperationStatus, StatusReport, TaskReport,
};
use meros_master_term::metrics::Counter;
use meros_proto::caller::Caller;
use meros_proto::ids::{AgentId, ExecutorId, FrameworkId};
use meros_proto::link::{self, from_agent};
use meros_proto::resources::Resources;
use meros_proto::task_state;
use meros_proto::time::Timestamp;
use meros_proto::v1;
use meros_proto::wire::{self, Encoding, Wire};

/// An agent's message, converted.
#[derive(Debug)]
pub struct AgentInput {
    pub input: Input,
    /// Whether it must not wait behind launches.
    pub(super) urgent: bool,
    pub(super) counter: Counter,
}

/// Why an agent's message is invalid.
#[derive(Debug, thiserror::Error)]
pub enum InvalidMessage {
    /// The message is newer than this master.
    #[error("it sent a message of an unknown kind")]
    Unknown,
    /// Hello must be the first message, and only that.
    #[error("it said hello twice")]
    SecondHello,
    /// It can't be decoded.
    #[error("it sent a message that could not be decoded: {0}")]
    Message(String),
    /// A field is invalid.
    #[error("{field} of its {message} is invalid: {why}")]
    Field {
        /// The kind of message.
        message: &'static str,
        field: &'static str,
        /// For the log.
        why: String,
    },
}

/// Converts an agent's message. All of its fields are checked here.
///
/// # Errors
/// The message is invalid; the link must be closed.
pub fn parse(
    message: from_agent::Message,
    link: LinkRef,
    caller: &Caller,
) -> Result<AgentInput, InvalidMessage> {
    use from_agent::Message;
    match message {
        Message::Hello(_) => Err(InvalidMessage::SecondHello),
        // The core knows nothing of secrets.
        Message::SecretRequest(_) => Err(InvalidMessage::Unknown),
        Message::Fetched(fetched) => {
            let framework = MessageKind("answer to a fetch").framework(&fetched.framework_id)?;
            Ok(AgentInput {
                input: Input::AgentFetched { link, framework, fetched: Box::new(fetched) },
                urgent: false,
                counter: Counter::Fetches,
            })
        }
        Message::Register(register) => Ok(AgentInput {
            input: Input::AgentRegister(Box::new(registration(register, link, caller)?)),
            urgent: false,
            counter: Counter::Registrations,
        }),
        Message::Update(update) => status_update(update, link),
        Message::Lending(lending) => {
            let revocable = Resources::from_encoded(&lending.resources);
            let revocable = revocable.map_err(MessageKind("lending").invalid("resources"))?;
            Ok(AgentInput {
                input: Input::AgentOversubscription {
                    link,
                    revocable,
                    disk_full: lending.disk_full,
                    docker_down: lending.docker_down,
                    docker_inventory: bounded(lending.docker_inventory),
                },
                urgent: false,
                counter: Counter::Lendings,
            })
        }
        Message::Pong(pong) => Ok(AgentInput {
            input: Input::AgentPong { link, sequence: pong.sequence },
            urgent: true,
            counter: Counter::Pongs,
        }),
        Message::Unregister(unregister) => Ok(AgentInput {
            input: Input::AgentUnregister { link, reason: unregister.reason },
            urgent: false,
            counter: Counter::Unregistrations,
        }),
        Message::OperationUpdate(update) => {
            // The core knows the operation itself already.
            let OperationReport { framework, status, raw: _ } = operation_update(update)?;
            let status = Box::new(status);
            Ok(AgentInput {
                input: Input::AgentOperationUpdate { link, framework, status },
                urgent: false,
                counter: Counter::OperationUpdates,
            })
        }
        Message::ExecutorMessage(message) => {
            let kind = MessageKind("executor message");
            Ok(AgentInput {
                input: Input::AgentExecutorMessage {
                    link,
                    framework: kind.framework(&message.framework_id)?,
                    executor: kind.executor(&message.executor_id)?,
                    data: message.data,
                },
                urgent: false,
                counter: Counter::ExecutorMessages,
            })
        }
        Message::ExecutorExited(exited) => {
            let kind = MessageKind("executor exit");
            Ok(AgentInput {
                input: Input::AgentExecutorExited {
                    link,
                    framework: kind.framework(&exited.framework_id)?,
                    executor: kind.executor(&exited.executor_id)?,
                    wait_status: exited.wait_status,
                },
                urgent: true,
                counter: Counter::ExecutorsExited,
            })
        }
    }
}

/// Leaves out a list that is too long: cut off, it would rule the agent out for the wrong tasks.
fn bounded(inventory: Vec<String>) -> Vec<String> {
    let fits = |it: &String| it.len() <= meros_proto::versions::RUNTIME_FEATURE_CHARS_MAX;
    inventory.into_iter().filter(fits).take(super::RUNTIME_FEATURES_MAX).collect()
}

fn registration(
    register: link::Register,
    link: LinkRef,
    caller: &Caller,
) -> Result<AgentRegister, InvalidMessage> {
    let kind = MessageKind("registration");
    let info: v1::AgentInfo = kind.decoded("agent_info", &register.agent_info)?;
    let agent_id = match info.id.as_ref().filter(|id| !id.value().is_empty()) {
        Some(id) => Some(AgentId::try_from(id).map_err(kind.invalid("agent_info.id"))?),
        None => None,
    };
    let spec =
        AgentSpec::from_proto(&info, &register.pid, &register.version, register.capabilities);
    let spec = spec.map_err(kind.invalid("agent_info"))?;
    let spec = AgentSpec {
        disk_full: register.disk_full,
        docker_down: register.docker_down,
        docker_inventory: bounded(register.docker_inventory),
        ..spec
    };
    let resources = Resources::from_encoded(&register.resources);
    let tasks = register.tasks.into_iter().map(task_report);
    let frameworks = register.frameworks.into_iter().map(framework_report);
    let executors = register.executors.into_iter().map(executor_report);
    let operations = register.operations.into_iter().map(operation_update);
    Ok(AgentRegister {
        caller: caller.clone(),
        link,
        agent_id,
        spec: spec.with_resources(resources.map_err(kind.invalid("resources"))?),
        boot_id: register.boot_id,
        incarnation: register.incarnation,
        tasks: tasks.collect::<Result<_, _>>()?,
        frameworks: frameworks.collect::<Result<_, _>>()?,
        operations: operations.collect::<Result<_, _>>()?,
        executors: executors.collect::<Result<_, _>>()?,
    })
}

fn task_report(report: link::TaskReport) -> Result<TaskReport, InvalidMessage> {
    let kind = MessageKind("task report");
    let framework = kind.framework(&report.framework_id)?;
    let mut task: v1::TaskInfo = kind.decoded("task", &report.task)?;
    meros_master_secrets::remove_task_grants(&mut task);
    let encoded = Bytes::from(wire::encode(Encoding::Protobuf, &task));
    let status = match report.status.is_empty() {
        true => None,
        false => Some(kind.status(report.status)?),
    };
    let latest = kind.state(report.state)?;
    let started = (report.started > 0.0).then(|| Timestamp::from_secs_f64(report.started));
    TaskReport::from_proto(framework, &task, &encoded, latest, status)
        .map(|report| TaskReport { started, ..report })
        .map_err(kind.invalid("task"))
}

fn framework_report(report: link::FrameworkReport) -> Result<FrameworkReport, InvalidMessage> {
    let kind = MessageKind("framework report");
    let info: v1::FrameworkInfo = kind.decoded("framework_info", &report.framework_info)?;
    Ok(FrameworkReport {
        id: kind.framework(&report.framework_id)?,
        spec: FrameworkSpec::from_proto(&info, &[]).map_err(kind.invalid("framework_info"))?,
    })
}

fn operation_update(update: link::OperationUpdate) -> Result<OperationReport, InvalidMessage> {
    let kind = MessageKind("operation update");
    let status: v1::OperationStatus = kind.decoded("status", &update.status)?;
    let status = OperationStatus::from_proto(&status).map_err(kind.invalid("status"))?;
    let _: v1::offer::Operation = kind.decoded("operation", &update.operation)?;
    Ok(OperationReport {
        framework: kind.framework(&update.framework_id)?,
        status,
        raw: update.operation,
    })
}

fn executor_report(report: link::ExecutorReport) -> Result<ExecutorReport, InvalidMessage> {
    let kind = MessageKind("executor report");
    let mut info: v1::ExecutorInfo = kind.decoded("executor_info", &report.executor_info)?;
    meros_master_secrets::remove_grants(&mut info);
    Ok(ExecutorReport {
        framework: kind.framework(&report.framework_id)?,
        spec: ExecutorSpec::from_proto(&info).map_err(kind.invalid("executor_info"))?,
    })
}

fn status_update(update: link::StatusUpdate, link: LinkRef) -> Result<AgentInput, InvalidMessage> {
    let kind = MessageKind("status update");
    let status = kind.status(update.status)?;
    let latest_state = kind.state(update.latest_state)?;
    let urgent = task_state::is_terminal(latest_state);
    let framework = kind.framework(&update.framework_id)?;
    Ok(AgentInput {
        input: Input::AgentUpdate { link, framework, status: Box::new(status), latest_state },
        urgent,
        counter: Counter::StatusUpdates,
    })
}

/// The kind of message that a field belongs to, for the log.
#[derive(Clone, Copy)]
struct MessageKind(&'static str);

impl MessageKind {
    fn invalid<E: ToString>(self, field: &'static str) -> impl FnOnce(E) -> InvalidMessage {
        move |error| InvalidMessage::Field { message: self.0, field, why: error.to_string() }
    }

    fn decoded<T: Wire>(self, field: &'static str, raw: &Bytes) -> Result<T, InvalidMessage> {
        wire::decode(Encoding::Protobuf, raw).map_err(self.invalid(field))
    }

    fn framework(self, id: &str) -> Result<FrameworkId, InvalidMessage> {
        FrameworkId::parse(id).map_err(self.invalid("framework_id"))
    }

    fn executor(self, id: &str) -> Result<ExecutorId, InvalidMessage> {
        ExecutorId::parse(id).map_err(self.invalid("executor_id"))
    }

    fn state(self, number: i32) -> Result<v1::TaskState, InvalidMessage> {
        v1::TaskState::try_from(number).map_err(self.invalid("state"))
    }

    fn status(self, raw: Bytes) -> Result<StatusReport, InvalidMessage> {
        let status: v1::TaskStatus = self.decoded("status", &raw)?;
        StatusReport::from_proto(&status, raw).map_err(self.invalid("status"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use link::from_agent::Message;

    fn parsed(message: Message) -> Result<Input, String> {
        parse(message, LinkRef(1), &Caller::default())
            .map(|input| input.input)
            .map_err(|garbage| garbage.to_string())
    }

    fn status(task: &str) -> Bytes {
        let status = v1::TaskStatus {
            task_id: Some(v1::TaskId { value: Some(task.to_owned()) }),
            state: Some(v1::TaskState::TaskRunning.into()),
            ..Default::default()
        };
        Bytes::from(wire::encode(Encoding::Protobuf, &status))
    }

    fn update(framework: &str, status: Bytes, latest_state: i32) -> Message {
        let framework_id = framework.to_owned();
        Message::Update(link::StatusUpdate { framework_id, status, latest_state })
    }

    #[test]
    fn invalid_messages_are_rejected_with_the_reason() {
        for (message, error) in [
            (Message::Hello(link::Hello::default()), "it said hello twice"),
            (update("f", Bytes::from_static(b"\xff"), 1), "status of its status update is invalid"),
            (update("f", Bytes::new(), 1), "status of its status update is invalid"),
            (update("a/b", status("t"), 1), "framework_id of its status update is invalid"),
            (update("f", status(""), 1), "status of its status update is invalid"),
            (update("f", status("t"), 99), "state of its status update is invalid"),
            (
                Message::Register(link::Register::default()),
                "agent_info of its registration is invalid",
            ),
        ] {
            let refused = parsed(message).expect_err(error);
            assert!(refused.starts_with(error), "{refused}");
        }
    }

    #[test]
    fn a_terminal_state_makes_an_update_urgent_even_behind_an_older_status() {
        for (latest, urgent) in [
            (v1::TaskState::TaskRunning, false),
            (v1::TaskState::TaskFinished, true),
            (v1::TaskState::TaskUnreachable, false),
        ] {
            let input =
                parse(update("f", status("t"), latest.into()), LinkRef(1), &Caller::default())
                    .expect("the update is valid");
            assert_eq!(input.urgent, urgent, "{latest:?}");
        }
    }
}
