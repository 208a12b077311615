//! Converts the core's messages to agents to protobuf messages.

use std::time::Duration;

use bytes::Bytes;
use meros_master_core::AgentMessage;
use meros_master_core::registry::Trust;
use meros_master_secrets::LinkGrants;
use meros_master_term::convert::kept;
use meros_master_term::log::raft::Membership;
use meros_master_term::trust::theft;
use meros_proto::ids::FrameworkId;
use meros_proto::link::{self, FromMaster, from_master};
use meros_proto::resources::Role;
use meros_proto::v1;
use meros_proto::wire::{self, Encoding};
use meros_runtime::tls::token::Digest;

pub fn message(message: AgentMessage) -> FromMaster {
    FromMaster { message: Some(content(message, None)) }
}

/// The same for an agent that may get the secrets of its tasks.
pub(crate) fn with_grants(message: AgentMessage, grants: &LinkGrants) -> FromMaster {
    if let AgentMessage::Registered { agent, .. } = &message {
        grants.register(agent);
    }
    FromMaster { message: Some(content(message, Some(grants))) }
}

/// The addresses of all masters.
pub(crate) fn masters(membership: Membership) -> link::FromMaster {
    let masters = link::Masters { addresses: membership.addresses, ..link::Masters::default() };
    link::FromMaster { message: Some(from_master::Message::Masters(masters)) }
}

/// The certificate authority.
pub(crate) fn authority(trust: &Trust, is_registered: bool) -> link::FromMaster {
    let authority = Digest::of(&trust.certificate).to_string();
    let token = is_registered.then(|| theft::token_for_agents(trust)).flatten();
    let token = token.map(|it| it.to_string()).unwrap_or_default();
    let masters = link::Masters { authority, token, ..link::Masters::default() };
    link::FromMaster { message: Some(from_master::Message::Masters(masters)) }
}

fn granted(mut fetch: link::Fetch, role: Option<Role>, grants: Option<&LinkGrants>) -> link::Fetch {
    if let Some((role, grants)) = role.zip(grants)
        && let Ok(mut container) = wire::decode(Encoding::Protobuf, &fetch.container_info)
    {
        grants.add_for_pulls(&mut container, &role);
        fetch.container_info = wire::encode(Encoding::Protobuf, &container).into();
    }
    fetch
}

fn content(message: AgentMessage, grants: Option<&LinkGrants>) -> from_master::Message {
    use from_master::Message;
    match message {
        AgentMessage::Registered {
            agent,
            master,
            ping_interval,
            ping_timeouts,
            removed_frameworks,
        } => Message::Registered(link::Registered {
            agent_id: agent.to_string(),
            master_id: master.to_string(),
            ping_interval_ms: u32::try_from(ping_interval.as_millis()).unwrap_or(u32::MAX),
            ping_timeouts,
            removed_frameworks: removed_frameworks.iter().map(ToString::to_string).collect(),
        }),
        AgentMessage::Refused { reason, fatal } => {
            Message::Refused(link::Refused { reason, r#final: fatal })
        }
        AgentMessage::Fetch(fetch, role) => Message::Fetch(granted(*fetch, role, grants)),
        AgentMessage::Shutdown { reason } => Message::Shutdown(link::Shutdown { reason }),
        AgentMessage::Drain { max_grace, mark_gone } => Message::Drain(link::DrainAgent {
            max_grace_period_ms: max_grace.map(millis),
            mark_gone,
        }),
        AgentMessage::DrainFramework { framework, max_grace, mark_gone } => {
            Message::DrainFramework(link::DrainFramework {
                framework_id: framework.to_string(),
                drain: Some(link::DrainAgent {
                    max_grace_period_ms: max_grace.map(millis),
                    mark_gone,
                }),
            })
        }
        AgentMessage::RunTask { framework, framework_info, task, role } => {
            Message::RunTask(link::RunTask {
                framework_id: framework.to_string(),
                framework_info,
                task: allocated(&task, &role, grants),
            })
        }
        AgentMessage::RunInExecutor {
            framework,
            framework_info,
            tasks,
            role,
            is_group,
            executor_lives,
        } => Message::RunInExecutor(link::RunInExecutor {
            framework_id: framework.to_string(),
            framework_info,
            tasks: tasks.iter().map(|task| in_executor(task, &role, &framework, grants)).collect(),
            is_group,
            executor_lives,
        }),
        AgentMessage::ShutdownExecutor { framework, executor } => {
            Message::ShutdownExecutor(link::ShutdownExecutor {
                framework_id: framework.to_string(),
                executor_id: executor.to_string(),
            })
        }
        AgentMessage::KillTask { framework, task, grace } => Message::KillTask(link::KillTask {
            framework_id: framework.to_string(),
            task_id: task.to_string(),
            grace_period_ms: grace.map(millis),
        }),
        AgentMessage::PreemptTask { framework, task } => Message::PreemptTask(link::PreemptTask {
            framework_id: framework.to_string(),
            task_id: task.to_string(),
        }),
        AgentMessage::AcknowledgeUpdate { framework, task, uuid } => {
            Message::Acknowledge(link::AcknowledgeUpdate {
                framework_id: framework.to_string(),
                task_id: task.to_string(),
                uuid: Bytes::copy_from_slice(&uuid.0),
            })
        }
        AgentMessage::ApplyOperation { feedback, conversion, raw } => {
            let (framework, operation) = feedback.unzip();
            Message::ApplyOperation(link::ApplyOperation {
                framework_id: framework.map(|id| id.to_string()).unwrap_or_default(),
                operation_id: operation.map(|id| id.to_string()).unwrap_or_default(),
                consumed: conversion.consumed.to_encoded(),
                converted: conversion.converted.to_encoded(),
                operation: raw,
            })
        }
        AgentMessage::AcknowledgeOperation { framework, operation, uuid } => {
            Message::AcknowledgeOperation(link::AcknowledgeOperation {
                framework_id: framework.to_string(),
                operation_id: operation.to_string(),
                uuid: Bytes::copy_from_slice(&uuid.0),
            })
        }
        AgentMessage::Ping { sequence } => Message::Ping(link::Ping { sequence }),
        AgentMessage::ShutdownFramework { framework } => {
            Message::ShutdownFramework(link::ShutdownFramework {
                framework_id: framework.to_string(),
            })
        }
        AgentMessage::ExecutorMessage { framework, executor, data } => {
            Message::ExecutorMessage(link::ExecutorMessage {
                framework_id: framework.to_string(),
                executor_id: executor.to_string(),
                data,
            })
        }
        AgentMessage::UpdateFramework { framework, framework_info } => {
            Message::UpdateFramework(link::UpdateFramework {
                framework_id: framework.to_string(),
                framework_info,
            })
        }
    }
}

fn millis(span: Duration) -> u64 {
    u64::try_from(span.as_millis()).unwrap_or(u64::MAX)
}

/// Adds the allocation's role to the task's resources, since frameworks may omit it.
fn allocated(raw: &Bytes, role: &Role, grants: Option<&LinkGrants>) -> Bytes {
    let mut task: v1::TaskInfo = kept(raw);
    allocate(&mut task, role, grants);
    Bytes::from(wire::encode(Encoding::Protobuf, &task))
}

/// As `allocated`, and adds the framework's ID to the executor, since frameworks may omit that,
/// too.
fn in_executor(
    raw: &Bytes,
    role: &Role,
    framework: &FrameworkId,
    grants: Option<&LinkGrants>,
) -> Bytes {
    let mut task: v1::TaskInfo = kept(raw);
    allocate(&mut task, role, grants);
    if let Some(executor) = &mut task.executor {
        executor.framework_id = Some(framework.to_proto());
    }
    Bytes::from(wire::encode(Encoding::Protobuf, &task))
}

fn allocate(task: &mut v1::TaskInfo, role: &Role, grants: Option<&LinkGrants>) {
    if let Some(grants) = grants {
        grants.add(task, role);
    }
    let executors = task.executor.iter_mut().flat_map(|executor| executor.resources.iter_mut());
    for resource in task.resources.iter_mut().chain(executors) {
        resource
            .allocation_info
            .get_or_insert_default()
            .role
            .get_or_insert_with(|| role.to_string());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn resource(role: Option<&str>) -> v1::Resource {
        let role = role.map(str::to_owned);
        v1::Resource {
            name: Some("cpus".to_owned()),
            allocation_info: role.map(|role| v1::resource::AllocationInfo { role: Some(role) }),
            ..Default::default()
        }
    }

    #[test]
    fn missing_roles_are_added_to_a_tasks_resources() {
        let task = v1::TaskInfo {
            resources: vec![resource(None), resource(Some("web"))],
            executor: Some(Box::new(v1::ExecutorInfo {
                resources: vec![resource(None)],
                ..Default::default()
            })),
            ..Default::default()
        };
        let raw = Bytes::from(wire::encode(Encoding::Protobuf, &task));
        let role = Role::parse("web").expect("a valid role");
        let filled: v1::TaskInfo = kept(&allocated(&raw, &role, None));
        let of_executor = filled.executor.map(|executor| executor.resources).unwrap_or_default();
        let roles: Vec<_> = filled
            .resources
            .iter()
            .chain(&of_executor)
            .map(|resource| resource.allocation_info.as_ref().and_then(|info| info.role.clone()))
            .collect();
        assert_eq!(roles, vec![Some("web".to_owned()); 3]);
    }
}
