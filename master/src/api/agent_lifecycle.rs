//! Operators' control of agents: DRAIN_AGENT, DEACTIVATE_AGENT, REACTIVATE_AGENT, MARK_AGENT_GONE.

use std::time::Duration;

use http::StatusCode;
use meros_access::not_authorized;
use meros_api::agents::SetLabels;
use meros_master_core::{AgentOrder, DrainOrder, Input};
use meros_master_term::request::Request;
use meros_master_term::respond::{self, Rejection};
use meros_plugin_api::authz::{Action, Object};
use meros_proto::caller::Caller;
use meros_proto::ids::AgentId;
use meros_proto::v1;
use meros_proto::v1::master::call::DrainAgent;
use warp::reply::Response;

use crate::api::{Api, scheduler};

/// Parses a DRAIN_AGENT.
///
/// # Errors
/// The grace period is invalid.
pub(crate) fn drain(drain: &DrainAgent) -> Result<AgentOrder, String> {
    let grace = drain.max_grace_period.as_ref().map(|grace| {
        let seconds = u64::try_from(grace.seconds.unwrap_or_default());
        let nanos = u32::try_from(grace.nanos.unwrap_or_default());
        match (seconds, nanos) {
            (Ok(seconds), Ok(nanos)) if nanos < 1_000_000_000 => Ok(Duration::new(seconds, nanos)),
            _ => Err("Expecting 'max_grace_period' to be non-negative".to_owned()),
        }
    });
    let order = DrainOrder {
        move_within: None,
        max_grace: grace.transpose()?,
        mark_gone: drain.mark_gone.unwrap_or_default(),
    };
    Ok(AgentOrder::Drain(order))
}

/// Sends the order to the core and waits until it is committed to the registry.
pub(crate) async fn send(
    api: &Api,
    caller: &Caller,
    agent: Option<v1::AgentId>,
    order: AgentOrder,
) -> Response {
    let agent = agent.and_then(|agent| agent.value).unwrap_or_default();
    let action = match order {
        AgentOrder::Drain(_) => Action::DrainAgent,
        AgentOrder::Deactivate => Action::DeactivateAgent,
        AgentOrder::Reactivate | AgentOrder::CancelDrain => Action::ReactivateAgent,
        AgentOrder::Label(_) => Action::LabelAgent,
        AgentOrder::MarkGone => Action::MarkAgentGone,
    };
    if !api.guard.permits(caller, action, Object::Agent(&agent)) {
        return respond::text(
            StatusCode::FORBIDDEN,
            not_authorized("do this to the agent", action),
        );
    }
    let agent = match AgentId::parse(&agent) {
        Ok(agent) => agent,
        Err(error) => return respond::text(StatusCode::BAD_REQUEST, error.to_string()),
    };
    let caller = caller.clone();
    let answer = api.ask(true, |reply| Input::OrderAgent { caller, reply, agent, order }).await;
    scheduler::respond_with(answer)
}

/// Handles `POST /agents/labels`. A label whose value is null is removed.
pub(crate) async fn label(api: &Api, mut request: Request) -> Response {
    if request.method != http::Method::POST {
        return Rejection::method("POST", &request.method).into_response();
    }
    match request.take_short_body().await.map(|body| serde_json::from_slice(&body)) {
        Ok(Ok(SetLabels { agent_id, labels })) => {
            send(
                api,
                &request.caller,
                Some(v1::AgentId { value: Some(agent_id) }),
                AgentOrder::Label(labels),
            )
            .await
        }
        Ok(Err(error)) => respond::text(StatusCode::BAD_REQUEST, error.to_string()),
        Err(rejection) => rejection.into_response(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use meros_proto::v1::master::Call;
    use meros_proto::wire::{self, Encoding};

    #[test]
    fn a_grace_period_is_optional_and_not_negative() {
        let ok = |seconds| Ok(Some(Duration::from_millis(seconds)));
        for (grace, read) in [
            ("", Ok(None)),
            (r#","max_grace_period":{"seconds":600}"#, ok(600_000)),
            (r#","max_grace_period":{"seconds":"1","nanos":500000000}"#, ok(1_500)),
            (r#","max_grace_period":{}"#, ok(0)),
            (r#","max_grace_period":{"seconds":-1}"#, Err(())),
            (r#","max_grace_period":{"nanos":-1}"#, Err(())),
        ] {
            let json = format!(
                r#"{{"type":"DRAIN_AGENT","drain_agent":{{"agent_id":{{"value":"a"}}{grace}}}}}"#
            );
            let call: Call = wire::decode(Encoding::Json, json.as_bytes()).expect("complete");
            let order = drain(&call.drain_agent.expect("it is there"));
            let found = order.map(|order| match order {
                AgentOrder::Drain(config) => config.max_grace,
                other => panic!("{other:?}"),
            });
            assert_eq!(found.map_err(|_| ()), read, "{grace}");
        }
    }
}
