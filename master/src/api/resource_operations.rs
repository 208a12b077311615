//! Reserving resources, and creating and resizing volumes, as an operator: `POST /reserve`,
//! `/unreserve`, `/create-volumes`, `/destroy-volumes`, and the equivalent calls of the operator
//! API.

use std::sync::Arc;

use http::{Method, StatusCode};
use meros_master_core::{Input, Operation};
use meros_master_term::request::Request;
use meros_master_term::respond::{self, Rejection};
use meros_proto::caller::Caller;
use meros_proto::ids::AgentId;
use meros_proto::v1;
use meros_proto::v1::master::Call;
use meros_proto::v1::master::call::Type;
use meros_proto::v1::offer::operation::{GrowVolume, Reserve, ShrinkVolume};
use meros_proto::wire::{self, Encoding};
use meros_runtime::http::{Query, check_list};
use serde_json::value::RawValue;
use warp::reply::Response;

use crate::api::{Api, scheduler};
use crate::paths::Route;

/// Handles the four older endpoints. Their form is `slaveId=ID&resources=JSON`, or `volumes=JSON`.
pub(crate) async fn answer(api: &Arc<Api>, route: Route, mut request: Request) -> Response {
    if request.method != Method::POST {
        return Rejection::method("POST", &request.method).into_response();
    }
    let body = match request.take_short_body().await {
        Ok(body) => body,
        Err(rejection) => return rejection.into_response(),
    };
    let form = Query::parse(&String::from_utf8_lossy(&body));
    match read(route, &form) {
        Ok((agent, operation)) => change(api, &request.caller, &agent, operation).await,
        Err(error) => respond::text(StatusCode::BAD_REQUEST, error),
    }
}

fn read(route: Route, form: &Query) -> Result<(String, Operation), String> {
    let part = |name: &str| {
        let given = form.get(name).map(str::to_owned);
        given.ok_or_else(|| format!("Missing '{name}' query parameter in the request body"))
    };
    let agent = part("slaveId")?;
    let list = |name: &str| {
        resources(&part(name)?).map_err(|error| {
            format!("Error in parsing '{name}' query parameter in the request body: {error}")
        })
    };
    let operation = match route {
        Route::Reserve => {
            let reserve = Reserve { resources: list("resources")?, source: Vec::new() };
            Operation::reserve(None, &reserve)
        }
        Route::Unreserve => Operation::unreserve(None, &list("resources")?),
        Route::CreateVolumes => Operation::create(None, &list("volumes")?),
        _ => Operation::destroy(None, &list("volumes")?),
    };
    Ok((agent, operation))
}

fn resources(text: &str) -> Result<Vec<v1::Resource>, String> {
    let list: Vec<&RawValue> = serde_json::from_str(text).map_err(|error| error.to_string())?;
    let one = |json: &RawValue| {
        wire::decode(Encoding::Json, json.get().as_bytes()).map_err(|error| error.to_string())
    };
    check_list::<v1::Resource>(text.as_bytes()).map_err(|error| error.to_string())?;
    list.into_iter().map(one).collect()
}

/// Returns the agent and operation of an operator API call, or `None` if the call isn't one of
/// these.
pub(crate) fn of_call(call: &Call) -> Option<Result<(String, Operation), String>> {
    // A missing agent ID counts as an unknown agent.
    let agent = |id: &Option<v1::AgentId>| id.as_ref().map_or("", |id| id.value()).to_owned();
    let found = match call.r#type() {
        Type::ReserveResources => call.reserve_resources.as_ref().map(|body| {
            let (resources, source) = (body.resources.clone(), body.source.clone());
            (agent(&body.agent_id), Operation::reserve(None, &Reserve { resources, source }))
        }),
        Type::UnreserveResources => call
            .unreserve_resources
            .as_ref()
            .map(|body| (agent(&body.agent_id), Operation::unreserve(None, &body.resources))),
        Type::CreateVolumes => call
            .create_volumes
            .as_ref()
            .map(|body| (agent(&body.agent_id), Operation::create(None, &body.volumes))),
        Type::DestroyVolumes => call
            .destroy_volumes
            .as_ref()
            .map(|body| (agent(&body.agent_id), Operation::destroy(None, &body.volumes))),
        Type::GrowVolume => call.grow_volume.as_ref().map(|body| {
            let (volume, addition) = (body.volume.clone(), body.addition.clone());
            (agent(&body.agent_id), Operation::grow(None, &GrowVolume { volume, addition }))
        }),
        Type::ShrinkVolume => call.shrink_volume.as_ref().map(|body| {
            let (volume, subtract) = (body.volume.clone(), body.subtract);
            (agent(&body.agent_id), Operation::shrink(None, &ShrinkVolume { volume, subtract }))
        }),
        _ => return None,
    };
    let name = || call.r#type().as_str_name().to_lowercase();
    Some(found.ok_or_else(|| format!("Expecting '{}' to be present", name())))
}

/// Authorizes the operation and sends it to the core.
pub(crate) async fn change(
    api: &Api,
    caller: &Caller,
    agent: &str,
    operation: Operation,
) -> Response {
    if let Some(refused) = super::authorize::refusal(&api.guard, caller, &operation) {
        return respond::text(StatusCode::FORBIDDEN, refused);
    }
    // Only offers keep a reservation within the quota.
    if matches!(operation, Operation::Reserve(_) | Operation::Create(_) | Operation::Grow(_))
        && api.guard.is_confined(caller)
    {
        let refusal = "Not authorized: the members of a namespace reserve resources and create volumes through offers";
        return respond::text(StatusCode::FORBIDDEN, refusal);
    }
    let Ok(agent) = AgentId::parse(agent) else {
        return respond::text(StatusCode::BAD_REQUEST, "No agent found with specified ID");
    };
    let caller = caller.clone();
    let ask = |reply| Input::OperatorChange { caller, reply, agent, operation };
    scheduler::respond_with(api.ask(false, ask).await)
}
