//! Translates between the messages of the stream and the types of the core. Public for the simulation, which
//! drives the core without this crate's sockets.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use meros_agent_base::host::Host;
use meros_agent_core::effect::{Registration, StatusUpdate, ToMaster};
use meros_agent_core::executors::{ExecutorKey, TasksForExecutor};
use meros_agent_core::exit::Exit;
use meros_agent_core::input::FromMaster;
use meros_agent_core::operations::{Operation, OperationKey};
use meros_agent_core::status::Update;
use meros_agent_core::task::{FrameworkSpec, TaskKey, TaskSpec};
use meros_proto::ids::{AgentId, ContainerId, ExecutorId, FrameworkId, OperationId, TaskId};
use meros_proto::link::{self, from_agent, from_master};
use meros_proto::v1;
use meros_proto::versions::{self, MESOS_VERSION};
use meros_proto::wire::{self, Encoding};

/// A master that says nothing of pings is given as long as Mesos's: 5 times 15 s.
const SILENCE: Duration = Duration::from_secs(75);

/// The first message.
pub fn hello(features: Vec<String>) -> link::FromAgent {
    said(from_agent::Message::Hello(link::Hello { features, ..versions::hello() }))
}

/// What the core says to the master, as it goes over the stream.
pub fn to_master(host: &Host, message: ToMaster) -> link::FromAgent {
    said(match message {
        ToMaster::Register(registration) => {
            from_agent::Message::Register(register(host, &registration))
        }
        ToMaster::Operation { agent, end } => {
            from_agent::Message::OperationUpdate(end.to_message(Some(&agent)))
        }
        ToMaster::Update(update) => from_agent::Message::Update(status_update(host, &update)),
        ToMaster::Lending { revocable, disk_full, docker_down, docker_inventory } => {
            let resources = revocable.to_encoded();
            let lending = link::Lending { resources, disk_full, docker_down, docker_inventory };
            from_agent::Message::Lending(lending)
        }
        ToMaster::Pong { sequence } => from_agent::Message::Pong(link::Pong { sequence }),
        ToMaster::ExecutorMessage { executor, data } => {
            from_agent::Message::ExecutorMessage(link::ExecutorMessage {
                framework_id: executor.framework.to_string(),
                executor_id: executor.executor.to_string(),
                data,
            })
        }
        ToMaster::ExecutorExited { executor, exit } => {
            from_agent::Message::ExecutorExited(link::ExecutorExited {
                framework_id: executor.framework.to_string(),
                executor_id: executor.executor.to_string(),
                wait_status: wait_status(exit),
            })
        }
        ToMaster::Unregister { reason } => {
            from_agent::Message::Unregister(link::Unregister { reason })
        }
    })
}

/// A message of the master as the core takes it in. `None`: this agent has no use for it.
///
/// # Errors
/// It makes no sense; the text is for the log.
pub fn from_master(message: link::FromMaster) -> Result<Option<FromMaster>, String> {
    let message = message.message.ok_or("an empty message")?;
    heard(message).map_err(|error| error.to_string())
}

fn heard(message: from_master::Message) -> Result<Option<FromMaster>, Box<dyn std::error::Error>> {
    use from_master::Message;
    Ok(Some(match message {
        Message::Registered(registered) => {
            let pings = registered.ping_interval_ms.saturating_mul(registered.ping_timeouts);
            let silence = Duration::from_millis(u64::from(pings));
            let removed = registered.removed_frameworks.iter();
            FromMaster::Registered {
                agent: AgentId::parse(&registered.agent_id)?,
                master: registered.master_id,
                silence: if silence.is_zero() { SILENCE } else { silence },
                removed: removed.map(|id| FrameworkId::parse(id)).collect::<Result<_, _>>()?,
            }
        }
        Message::Refused(refused) => {
            FromMaster::Refused { reason: refused.reason, is_final: refused.r#final }
        }
        // The link's own affair.
        Message::Masters(_) | Message::Fetch(_) | Message::SecretAnswer(_) => return Ok(None),
        Message::DrainFramework(link::DrainFramework { framework_id, drain }) => {
            let drain = drain.unwrap_or_default();
            FromMaster::DrainFramework {
                framework: FrameworkId::parse(&framework_id)?,
                max_grace: drain.max_grace_period_ms.map(Duration::from_millis),
                for_good: drain.mark_gone,
            }
        }
        Message::Shutdown(shutdown) => FromMaster::Shutdown { reason: shutdown.reason },
        Message::Drain(drain) => FromMaster::Drain {
            max_grace: drain.max_grace_period_ms.map(Duration::from_millis),
            for_good: drain.mark_gone,
        },
        Message::RunTask(run) => {
            let id = FrameworkId::parse(&run.framework_id)?;
            FromMaster::Run {
                framework: FrameworkSpec::parse(id.clone(), run.framework_info)?,
                task: Arc::new(TaskSpec::parse(id, run.task)?),
            }
        }
        Message::KillTask(kill) => FromMaster::Kill {
            task: key(&kill.framework_id, &kill.task_id)?,
            grace: kill.grace_period_ms.map(Duration::from_millis),
        },
        Message::RoutedTasks(list) => {
            // Some ids come from gateways, and a wrong one must not end the stream.
            let tasks = list.tasks.iter().filter_map(|task| {
                let timeout = Duration::from_secs(task.timeout_seconds.into());
                Some((key(&task.framework_id, &task.task_id).ok()?, timeout))
            });
            FromMaster::RoutedTasks { tasks: tasks.collect(), is_complete: list.complete }
        }
        Message::PreemptTask(preempt) => {
            FromMaster::Preempt { task: key(&preempt.framework_id, &preempt.task_id)? }
        }
        Message::Acknowledge(acknowledge) => FromMaster::Acknowledge {
            task: key(&acknowledge.framework_id, &acknowledge.task_id)?,
            uuid: acknowledge.uuid,
        },
        Message::ApplyOperation(operation) => FromMaster::Apply(Operation::parse(&operation)?),
        Message::AcknowledgeOperation(acknowledge) => FromMaster::AcknowledgeOperation {
            operation: OperationKey {
                framework: FrameworkId::parse(&acknowledge.framework_id)?,
                operation: OperationId::parse(&acknowledge.operation_id)?,
            },
            uuid: acknowledge.uuid,
        },
        Message::Ping(ping) => FromMaster::Ping { sequence: ping.sequence },
        Message::ShutdownFramework(shutdown) => {
            FromMaster::ShutdownFramework(FrameworkId::parse(&shutdown.framework_id)?)
        }
        Message::UpdateFramework(update) => {
            let id = FrameworkId::parse(&update.framework_id)?;
            FromMaster::UpdateFramework(FrameworkSpec::parse(id, update.framework_info)?)
        }
        Message::RunInExecutor(run) => {
            let id = FrameworkId::parse(&run.framework_id)?;
            let tasks = run.tasks.into_iter().map(|task| TaskSpec::parse(id.clone(), task));
            FromMaster::RunInExecutor(Box::new(TasksForExecutor {
                tasks: tasks.collect::<Result<_, _>>()?,
                framework: FrameworkSpec::parse(id, run.framework_info)?,
                is_group: run.is_group,
                executor_lives: run.executor_lives,
            }))
        }
        Message::ShutdownExecutor(shutdown) => {
            let key = executor(&shutdown.framework_id, &shutdown.executor_id)?;
            FromMaster::ShutdownExecutor(key)
        }
        Message::ExecutorMessage(message) => FromMaster::ExecutorMessage {
            executor: executor(&message.framework_id, &message.executor_id)?,
            data: message.data,
        },
        // It has been said.
        Message::Hello(_) => return Ok(None),
    }))
}

fn key(framework: &str, task: &str) -> Result<TaskKey, meros_proto::ids::IdError> {
    Ok(TaskKey { framework: FrameworkId::parse(framework)?, task: TaskId::parse(task)? })
}

fn executor(framework: &str, executor: &str) -> Result<ExecutorKey, meros_proto::ids::IdError> {
    Ok(ExecutorKey {
        framework: FrameworkId::parse(framework)?,
        executor: ExecutorId::parse(executor)?,
    })
}

/// As waitpid returns it; -1 when it isn't known.
fn wait_status(exit: Exit) -> i32 {
    match exit {
        Exit::Code(code) => (code & 0xff) << 8,
        Exit::Signal(signal) => signal,
        Exit::Unknown => -1,
    }
}

fn register(host: &Host, registration: &Registration) -> link::Register {
    let info = host.info(registration.agent.as_ref());
    let agent = registration.agent.as_ref();
    let tasks = registration.tasks.iter().map(|task| {
        let latest = task.latest.as_ref();
        let status =
            latest.map(|update| status(host, agent, place_of(&task.spec, &task.container), update));
        let state = status.as_ref().map_or(v1::TaskState::TaskStaging, v1::TaskStatus::state);
        link::TaskReport {
            started: task.started.map_or(0.0, |time| time.as_secs_f64()),
            framework_id: task.spec.key.framework.to_string(),
            task: task.spec.encoded.clone(),
            state: state as i32,
            status: status.map(|status| encoded(&status)).unwrap_or_default(),
        }
    });
    let frameworks = registration.frameworks.iter().map(|framework| link::FrameworkReport {
        framework_id: framework.id.to_string(),
        framework_info: framework.encoded.clone(),
    });
    let executors = registration.executors.iter().map(|executor| link::ExecutorReport {
        framework_id: executor.key.framework.to_string(),
        executor_info: executor.encoded.clone(),
    });
    link::Register {
        agent_info: encoded(&info),
        boot_id: host.boot_id.clone(),
        pid: host.pid(),
        version: MESOS_VERSION.to_owned(),
        capabilities: Host::capabilities(),
        tasks: tasks.collect(),
        frameworks: frameworks.collect(),
        executors: executors.collect(),
        incarnation: host.incarnation.clone(),
        // Mostly nothing was changed, and then it is in the agent's info.
        resources: match registration.resources == host.resources {
            true => Vec::new(),
            false => registration.resources.to_encoded(),
        },
        operations: registration.operations.iter().map(|end| end.to_message(agent)).collect(),
        disk_full: registration.disk_full,
        docker_down: registration.docker_down,
        docker_inventory: registration.docker_inventory.clone(),
    }
}

fn status_update(host: &Host, update: &StatusUpdate) -> link::StatusUpdate {
    let StatusUpdate { agent, task, executor, container, update: said, .. } = update;
    let place = Place { task, executor: executor.as_ref(), container };
    let status = status(host, Some(agent), place, said);
    link::StatusUpdate {
        framework_id: task.framework.to_string(),
        status: encoded(&status),
        latest_state: update.latest as i32,
    }
}

/// Where a task is.
#[derive(Clone, Copy)]
pub(crate) struct Place<'a> {
    task: &'a TaskKey,
    /// `None`: the command executor that the agent stands in for, which bears its task's name.
    executor: Option<&'a ExecutorId>,
    container: &'a ContainerId,
}

/// Where the task of this description is.
pub(crate) fn place_of<'a>(task: &'a TaskSpec, container: &'a ContainerId) -> Place<'a> {
    let executor = task.executor.as_ref().map(|executor| &executor.key.executor);
    Place { task: &task.key, executor, container }
}

/// The whole status: the core's part, and where the task is.
pub(crate) fn status(
    host: &Host,
    agent: Option<&AgentId>,
    place: Place<'_>,
    update: &Update,
) -> v1::TaskStatus {
    let status = update.to_proto(place.task);
    let mut container = status.container_status.clone().unwrap_or_default();
    container.container_id = Some(place.container.to_proto());
    if container.network_infos.is_empty() {
        container.network_infos.push(host.network());
    }
    let executor = place.executor.map_or(place.task.task.as_str(), ExecutorId::as_str);
    v1::TaskStatus {
        agent_id: agent.map(AgentId::to_proto),
        executor_id: Some(v1::ExecutorId { value: Some(executor.to_owned()) }),
        container_status: Some(container),
        ..status
    }
}

fn encoded<T: wire::Wire>(message: &T) -> Bytes {
    Bytes::from(wire::encode(Encoding::Protobuf, message))
}

fn said(message: from_agent::Message) -> link::FromAgent {
    link::FromAgent { message: Some(message) }
}
