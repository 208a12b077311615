//! Converts scheduler calls from protobuf messages to the core's inputs.
//!
//! Contains the checks that need only the call (Mesos: `scheduler::call::validate`). Checks that
//! depend on subscriptions are in the core.
//!
//! Kills and acknowledgements have their own allowance, which launches can't use up. Acknowledgements are answered
//! before the core handles them: the agent repeats an update whose acknowledgement is lost. The messages of all
//! calls in progress share a memory limit.
//!
//! A long reconciliation is sent in parts, each when the stream has taken the last. Calls that wait in the SDK go
//! to the master in batches.

mod extension;
mod operations;

use std::time::Duration;

use meros_master_core::{Filters, LaunchTask, Operation, SchedulerCall, Uuid};
use meros_proto::caller::Caller;
use meros_proto::ids::{AgentId, ExecutorId, OfferId, TaskId};
use meros_proto::v1;
use meros_proto::v1::offer::operation;
use meros_proto::v1::scheduler::Call;
use meros_proto::v1::scheduler::call::{self, Type};

/// A scheduler call that passed the checks in this module.
#[derive(Debug)]
pub enum CheckedCall {
    Subscribe {
        /// The framework ID that the scheduler already has. Never empty.
        framework: Option<String>,
        subscribe: Box<call::Subscribe>,
    },
    UpdateFramework {
        /// The unparsed framework ID.
        framework: String,
        update: Box<call::UpdateFramework>,
    },
    Other {
        /// The unparsed framework ID.
        framework: String,
        call: SchedulerCall,
    },
}

/// Whether a task may run as this user. `None`: the framework's user.
pub type MayRunAs<'a> = &'a dyn Fn(Option<&str>) -> bool;

/// Checks a call and converts it.
///
/// # Errors
/// The reason, in Mesos's words.
pub fn check(call: Call, caller: &Caller, may_run: MayRunAs<'_>) -> Result<CheckedCall, String> {
    if call.r#type.is_none() {
        return Err(missing("type"));
    }
    if call.r#type() == Type::Subscribe {
        return subscribe(call, caller);
    }
    let framework = call.framework_id.clone().ok_or_else(|| missing("framework_id"))?;
    let framework = framework.value.unwrap_or_default();
    if call.r#type() == Type::UpdateFramework {
        return update_framework(call, framework, caller);
    }
    Ok(CheckedCall::Other { framework, call: other(call, may_run)? })
}

fn subscribe(call: Call, caller: &Caller) -> Result<CheckedCall, String> {
    let subscribe = call.subscribe.ok_or_else(|| missing("subscribe"))?;
    let info = subscribe.framework_info.as_ref().ok_or_else(|| missing("framework_info"))?;
    let id = |id: Option<&v1::FrameworkId>| id.and_then(|id| id.value.clone()).unwrap_or_default();
    let framework = id(call.framework_id.as_ref());
    if framework != id(info.id.as_ref()) {
        return Err("'framework_id' differs from 'subscribe.framework_info.id'".to_owned());
    }
    same_principal(info, caller)?;
    let framework = Some(framework).filter(|framework| !framework.is_empty());
    Ok(CheckedCall::Subscribe { framework, subscribe: Box::new(subscribe) })
}

fn update_framework(call: Call, framework: String, caller: &Caller) -> Result<CheckedCall, String> {
    let update = call.update_framework.ok_or_else(|| missing("update_framework"))?;
    let info = update.framework_info.as_ref().ok_or_else(|| missing("framework_info"))?;
    if info.id.as_ref().and_then(|id| id.value.as_deref()) != Some(&framework) {
        return Err("'framework_id' differs from 'update_framework.framework_info.id'".to_owned());
    }
    same_principal(info, caller)?;
    Ok(CheckedCall::UpdateFramework { framework, update: Box::new(update) })
}

/// A framework's principal must be the one that it authenticated as. That of a token replaces it instead.
fn same_principal(info: &v1::FrameworkInfo, caller: &Caller) -> Result<(), String> {
    match (&caller.principal, &info.principal) {
        _ if meros_access::Subject::of(caller).is_some() => Ok(()),
        (Some(caller), Some(info)) if caller != info => Err(format!(
            "Authenticated principal '{caller}' does not match principal '{info}' set in `FrameworkInfo`"
        )),
        _ => Ok(()),
    }
}

fn other(call: Call, may_run: MayRunAs<'_>) -> Result<SchedulerCall, String> {
    let kind = call.r#type();
    match kind {
        Type::Accept => accept(call.accept.ok_or_else(|| missing("accept"))?, may_run),
        Type::Decline => {
            let decline = call.decline.ok_or_else(|| missing("decline"))?;
            // Offer IDs that can't be parsed count as unknown, and unknown offers are ignored.
            let ids = decline.offer_ids.iter();
            let offers = ids.filter_map(|id| OfferId::try_from(id).ok()).collect();
            Ok(SchedulerCall::Decline { offers, filters: filters(decline.filters.as_ref()) })
        }
        Type::Revive => Ok(SchedulerCall::Revive { roles: call.revive.unwrap_or_default().roles }),
        Type::Suppress => {
            Ok(SchedulerCall::Suppress { roles: call.suppress.unwrap_or_default().roles })
        }
        Type::Kill => kill(&call.kill.ok_or_else(|| missing("kill"))?),
        Type::Acknowledge => acknowledge(&call.acknowledge.ok_or_else(|| missing("acknowledge"))?),
        Type::Reconcile => reconcile(&call.reconcile.ok_or_else(|| missing("reconcile"))?),
        Type::Teardown => Ok(SchedulerCall::Teardown),
        Type::Shutdown => {
            let shutdown = call.shutdown.ok_or_else(|| missing("shutdown"))?;
            Ok(SchedulerCall::Shutdown {
                executor: executor_id(shutdown.executor_id.as_ref())?,
                agent: agent_id(shutdown.agent_id.as_ref())?,
            })
        }
        Type::Message => {
            let message = call.message.ok_or_else(|| missing("message"))?;
            Ok(SchedulerCall::Message {
                agent: agent_id(message.agent_id.as_ref())?,
                executor: executor_id(message.executor_id.as_ref())?,
                data: message.data.unwrap_or_default(),
            })
        }
        Type::Request => {
            extension::request(&call.request.ok_or_else(|| missing("request"))?, may_run)
        }
        Type::AcceptInverseOffers => {
            let answer = call.accept_inverse_offers.ok_or_else(|| missing("accept_inverse_offers"));
            let answer = answer?;
            Ok(inverse_answer(true, &answer.inverse_offer_ids, answer.filters.as_ref()))
        }
        Type::DeclineInverseOffers => {
            let answer =
                call.decline_inverse_offers.ok_or_else(|| missing("decline_inverse_offers"));
            let answer = answer?;
            Ok(inverse_answer(false, &answer.inverse_offer_ids, answer.filters.as_ref()))
        }
        Type::AcknowledgeOperationStatus => operations::acknowledge(
            &call
                .acknowledge_operation_status
                .ok_or_else(|| missing("acknowledge_operation_status"))?,
        ),
        Type::ReconcileOperations => operations::reconcile(
            &call.reconcile_operations.ok_or_else(|| missing("reconcile_operations"))?,
        ),
        // The first two are handled above. UNKNOWN is answered 501 later.
        Type::Unknown | Type::Subscribe | Type::UpdateFramework => {
            Ok(SchedulerCall::Unsupported { name: kind.as_str_name() })
        }
    }
}

/// Unparsable offer IDs are ignored, as with DECLINE.
fn inverse_answer(
    accepted: bool,
    ids: &[v1::OfferId],
    given: Option<&v1::Filters>,
) -> SchedulerCall {
    let offers = ids.iter().filter_map(|id| OfferId::try_from(id).ok()).collect();
    SchedulerCall::AnswerInverseOffers { accepted, offers, filters: filters(given) }
}

fn accept(accept: call::Accept, may_run: MayRunAs<'_>) -> Result<SchedulerCall, String> {
    // An unparsable offer ID counts as unknown: the call is accepted and its tasks are lost.
    let unknown = || OfferId::parse("unknown").expect("a word is an id");
    let ids = accept.offer_ids.iter();
    let offers = ids.map(|id| OfferId::try_from(id).unwrap_or_else(|_| unknown())).collect();
    let operations = accept.operations.into_iter().map(|one| operation(one, may_run));
    let operations = operations.collect::<Result<_, _>>()?;
    Ok(SchedulerCall::Accept { offers, operations, filters: filters(accept.filters.as_ref()) })
}

fn operation(operation: v1::offer::Operation, may_run: MayRunAs<'_>) -> Result<Operation, String> {
    let kind = operation.r#type();
    let launched = |tasks: Vec<v1::TaskInfo>| {
        tasks.iter().map(|task| launch_task(task, may_run)).collect::<Vec<_>>()
    };
    Ok(match kind {
        operation::Type::Launch => Operation::Launch {
            id: operation.id.and_then(|id| id.value),
            tasks: launched(operation.launch.unwrap_or_default().task_infos),
        },
        operation::Type::LaunchGroup => {
            let launch = operation.launch_group.unwrap_or_default();
            let tasks = launch.task_group.unwrap_or_default().tasks;
            let id = operation.id.and_then(|id| id.value);
            Operation::LaunchGroup { id, tasks: launch_group(&launch.executor, &tasks, may_run) }
        }
        _ => operations::change(kind, operation)?,
    })
}

/// All or nothing: if one task may not run as its user, none of the group is launched.
fn launch_group(
    executor: &Option<v1::ExecutorInfo>,
    tasks: &[v1::TaskInfo],
    may_run: MayRunAs<'_>,
) -> Vec<LaunchTask> {
    let executor = executor.clone().unwrap_or_default();
    let mut launches = LaunchTask::of_group(&executor, tasks);
    let of_executor = executor.command.as_ref();
    for (task, launch) in tasks.iter().zip(&mut launches) {
        let user = task.command.as_ref().or(of_executor).and_then(|c| c.user.as_deref());
        if !may_run(user) {
            launch.spec = Err(not_authorized(user));
        }
    }
    launches
}

fn not_authorized(user: Option<&str>) -> String {
    format!("Not authorized to launch tasks as {}", user.unwrap_or("the framework's user"))
}

fn launch_task(task: &v1::TaskInfo, may_run: MayRunAs<'_>) -> LaunchTask {
    let own = task.command.as_ref();
    let command = own.or_else(|| task.executor.as_ref()?.command.as_ref());
    let user = command.and_then(|command| command.user.as_deref());
    let mut launch = LaunchTask::from_proto(task);
    if !may_run(user) {
        launch.spec = Err(not_authorized(user));
    }
    launch
}

fn kill(kill: &call::Kill) -> Result<SchedulerCall, String> {
    let grace = kill.kill_policy.as_ref().and_then(|policy| policy.grace_period.as_ref());
    let grace = grace.and_then(|grace| grace.nanoseconds).map(|nanos| {
        u64::try_from(nanos)
            .map(Duration::from_nanos)
            .map_err(|_| "'kill_policy.grace_period' must be non-negative".to_owned())
    });
    Ok(SchedulerCall::Kill {
        task: task_id(kill.task_id.as_ref())?,
        agent: optional_agent_id(kill.agent_id.as_ref())?,
        grace: grace.transpose()?,
    })
}

fn acknowledge(acknowledge: &call::Acknowledge) -> Result<SchedulerCall, String> {
    let uuid = acknowledge.uuid.as_ref().ok_or_else(|| missing("uuid"))?;
    // Some libraries also acknowledge updates that name no agent. As in Mesos that is no error: the
    // core drops the call like one for any unknown agent.
    let agent =
        optional_agent_id(acknowledge.agent_id.as_ref().filter(|id| !id.value().is_empty()))?;
    Ok(SchedulerCall::Acknowledge {
        agent: agent.unwrap_or_else(|| AgentId::parse("none").expect("a word is a valid id")),
        task: task_id(acknowledge.task_id.as_ref())?,
        uuid: Uuid::from_bytes(uuid).ok_or_else(|| "Not a valid UUID".to_owned())?,
    })
}

fn reconcile(reconcile: &call::Reconcile) -> Result<SchedulerCall, String> {
    let tasks = reconcile.tasks.iter().map(|task| {
        Ok((task_id(task.task_id.as_ref())?, optional_agent_id(task.agent_id.as_ref())?))
    });
    Ok(SchedulerCall::Reconcile { tasks: tasks.collect::<Result<_, String>>()? })
}

fn filters(filters: Option<&v1::Filters>) -> Filters {
    Filters { refuse_seconds: filters.and_then(|filters| filters.refuse_seconds) }
}

fn task_id(id: Option<&v1::TaskId>) -> Result<TaskId, String> {
    TaskId::from_proto(id).map_err(|error| error.to_string())
}

fn executor_id(id: Option<&v1::ExecutorId>) -> Result<ExecutorId, String> {
    ExecutorId::from_proto(id).map_err(|error| error.to_string())
}

fn agent_id(id: Option<&v1::AgentId>) -> Result<AgentId, String> {
    AgentId::from_proto(id).map_err(|error| error.to_string())
}

/// An empty ID means none: some clients always send the field.
fn optional_agent_id(id: Option<&v1::AgentId>) -> Result<Option<AgentId>, String> {
    let given = id.filter(|id| id.value.as_deref().is_some_and(|value| !value.is_empty()));
    given.map(|id| agent_id(Some(id))).transpose()
}

fn missing(name: &str) -> String {
    format!("Expecting '{name}' to be present")
}

#[cfg(test)]
mod tests {
    use super::*;
    use meros_proto::wire::{self, Encoding};

    fn checked(json: &str) -> Result<CheckedCall, String> {
        let call =
            wire::decode(Encoding::Json, json.as_bytes()).expect("the test's call is complete");
        check(call, &Caller::default(), &|_| true)
    }

    #[test]
    fn missing_fields_of_a_call_are_named() {
        for (json, error) in [
            (r"{}", "Expecting 'type' to be present"),
            (r#"{"type":"NOT_A_TYPE"}"#, "Expecting 'type' to be present"),
            (r#"{"type":"SUBSCRIBE"}"#, "Expecting 'subscribe' to be present"),
            (r#"{"type":"TEARDOWN"}"#, "Expecting 'framework_id' to be present"),
            (
                r#"{"type":"ACCEPT","framework_id":{"value":"f"}}"#,
                "Expecting 'accept' to be present",
            ),
            (
                r#"{"type":"UPDATE_FRAMEWORK","framework_id":{"value":"f"}}"#,
                "Expecting 'update_framework' to be present",
            ),
            (
                r#"{"type":"ACKNOWLEDGE","framework_id":{"value":"f"},"acknowledge":
                    {"agent_id":{"value":"a"},"task_id":{"value":"t"},"uuid":"AAAA"}}"#,
                "Not a valid UUID",
            ),
            (
                r#"{"type":"UPDATE_FRAMEWORK","framework_id":{"value":"f"},"update_framework":
                    {"framework_info":{"user":"u","name":"n","id":{"value":"g"}}}}"#,
                "'framework_id' differs from 'update_framework.framework_info.id'",
            ),
            (
                r#"{"type":"SUBSCRIBE","framework_id":{"value":"f"},"subscribe":
                    {"framework_info":{"user":"u","name":"n"}}}"#,
                "'framework_id' differs from 'subscribe.framework_info.id'",
            ),
        ] {
            assert_eq!(checked(json).expect_err(json), error, "{json}");
        }
    }

    #[test]
    fn an_empty_framework_id_is_none() {
        let json = r#"{"type":"SUBSCRIBE","framework_id":{"value":""},"subscribe":
            {"framework_info":{"user":"u","name":"n"}}}"#;
        let Ok(CheckedCall::Subscribe { framework: None, .. }) = checked(json) else {
            panic!("a new framework subscribes");
        };
    }

    #[test]
    fn unsupported_calls_keep_their_names() {
        match checked(r#"{"type":"UNKNOWN","framework_id":{"value":"f"},"revive":{}}"#) {
            Ok(CheckedCall::Other { call: SchedulerCall::Unsupported { name }, .. }) => {
                assert_eq!(name, "UNKNOWN");
            }
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn only_the_task_with_an_unauthorized_user_is_rejected() {
        let json = r#"{"type":"ACCEPT","framework_id":{"value":"f"},"accept":{"offer_ids":[],
            "operations":[{"type":"LAUNCH","launch":{"task_infos":[
            {"name":"n","task_id":{"value":"t"},"agent_id":{"value":"a"},
             "resources":[{"name":"cpus","type":"SCALAR","scalar":{"value":1}}],
             "command":{"value":"true","user":"root"}}]}}]}}"#;
        let call =
            wire::decode(Encoding::Json, json.as_bytes()).expect("the test's call is complete");
        let checked = check(call, &Caller::default(), &|user| user != Some("root"));
        let Ok(CheckedCall::Other { call: SchedulerCall::Accept { operations, .. }, .. }) = checked
        else {
            panic!("the call itself is valid");
        };
        let Operation::Launch { tasks, .. } = &operations[0] else { panic!("it is a launch") };
        let refusal = tasks[0].spec.as_ref().expect_err("root is not permitted");
        assert_eq!(refusal, "Not authorized to launch tasks as root");
    }
}
