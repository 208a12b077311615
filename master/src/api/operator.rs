//! `POST /api/v1`, the operator API: passes each call to the module that handles it.
//!
//! Calls that aren't implemented are answered 501.

use std::sync::Arc;

use http::{Method, StatusCode};
use meros_access::not_authorized;
use meros_master_core::AgentOrder;
use meros_master_term::identity::Identity;
use meros_master_term::metrics::METRICS;
use meros_master_term::request::Request;
use meros_master_term::respond::{self, Rejection, Rendered};
use meros_plugin_api::authz::{Action, Object};
use meros_proto::caller::Caller;
use meros_proto::v1;
use meros_proto::v1::master::call::Type;
use meros_proto::v1::master::{Call, Response as Answer, response};
use meros_proto::versions::MESOS_VERSION;
use meros_proto::wire::{self, Encoding};
use meros_runtime::http::{MemoryPermit, accepts_gzip, media};
use warp::reply::Response;

use crate::api::legacy::View;
use crate::api::reads::Read;
use crate::api::views::ViewRequest;
use crate::api::{
    Api, agent_lifecycle, files, logging, maintenance, operator_stream, quota, resource_operations,
    scheduler, teardown, weights,
};

pub(crate) async fn answer(api: &Arc<Api>, mut request: Request) -> Response {
    let (call, accepted, _room) = match receive(&mut request).await {
        Ok(received) => received,
        Err(rejection) => return rejection.into_response(),
    };
    let name = meros_access::audit::Call(call.r#type().as_str_name());
    let mut response = dispatch(api, request, call, accepted).await;
    response.extensions_mut().insert(name);
    response
}

async fn dispatch(api: &Arc<Api>, request: Request, call: Call, accepted: Encoding) -> Response {
    if let Some(change) = resource_operations::of_call(&call) {
        return match change {
            Ok((agent, operation)) => {
                resource_operations::change(api, &request.caller, &agent, operation).await
            }
            Err(error) => invalid(&error).into_response(),
        };
    }
    match call.r#type() {
        Type::Teardown => {
            let id = call.teardown.and_then(|teardown| teardown.framework_id?.value);
            match id {
                Some(id) => teardown::remove(api, &request.caller, &id).await,
                None => invalid("Expecting 'teardown' to be present").into_response(),
            }
        }
        Type::UpdateWeights => match call.update_weights {
            Some(update) => {
                let weights = update.weight_infos.into_iter();
                let weights = weights.map(|info| (info.role().to_owned(), info.weight())).collect();
                weights::set(api, &request.caller, weights).await
            }
            None => invalid("Expecting 'update_weights' to be present").into_response(),
        },
        Type::UpdateQuota => match call.update_quota {
            Some(update) => quota::send(api, &request.caller, quota::update(&update)).await,
            None => missing_field("update_quota"),
        },
        Type::SetQuota => match call.set_quota.and_then(|set| set.quota_request) {
            Some(set) => quota::send(api, &request.caller, quota::set(&set)).await,
            None => missing_field("set_quota"),
        },
        Type::RemoveQuota => match call.remove_quota {
            Some(remove) => quota::send(api, &request.caller, quota::remove(remove.role())).await,
            None => missing_field("remove_quota"),
        },
        Type::SetLoggingLevel => match call.set_logging_level {
            Some(set) => logging::set(api, &request.caller, &set),
            None => missing_field("set_logging_level"),
        },
        Type::GetFlags if !api.guard.permits(&request.caller, Action::ViewFlags, Object::Any) => {
            respond::text(StatusCode::FORBIDDEN, not_authorized("see the flags", Action::ViewFlags))
        }
        Type::GetMetrics if !api.guard.permits(&request.caller, METRICS.0, METRICS.1) => {
            respond::text(
                StatusCode::FORBIDDEN,
                not_authorized("see the metrics", Action::GetEndpoint),
            )
        }
        Type::ListFiles => match call.list_files {
            Some(list) => encode_result(
                &request,
                accepted,
                files::list(&api.guard, &request.caller, &list).await,
            ),
            None => missing_field("list_files"),
        },
        Type::ReadFile => match call.read_file {
            Some(read) => encode_result(
                &request,
                accepted,
                files::read(&api.guard, &request.caller, &read).await,
            ),
            None => missing_field("read_file"),
        },
        Type::Subscribe => operator_stream::answer(api, request, accepted).await,
        Type::DrainAgent => match call.drain_agent {
            Some(drain) => match agent_lifecycle::drain(&drain) {
                Ok(order) => {
                    agent_lifecycle::send(api, &request.caller, drain.agent_id, order).await
                }
                Err(error) => invalid(&error).into_response(),
            },
            None => missing_field("drain_agent"),
        },
        Type::DeactivateAgent => match call.deactivate_agent {
            Some(agent) => {
                let order = AgentOrder::Deactivate;
                agent_lifecycle::send(api, &request.caller, agent.agent_id, order).await
            }
            None => missing_field("deactivate_agent"),
        },
        Type::ReactivateAgent => match call.reactivate_agent {
            Some(agent) => {
                let order = AgentOrder::Reactivate;
                agent_lifecycle::send(api, &request.caller, agent.agent_id, order).await
            }
            None => missing_field("reactivate_agent"),
        },
        Type::MarkAgentGone => match call.mark_agent_gone {
            Some(agent) => {
                let order = AgentOrder::MarkGone;
                agent_lifecycle::send(api, &request.caller, agent.agent_id, order).await
            }
            None => missing_field("mark_agent_gone"),
        },
        Type::UpdateMaintenanceSchedule => {
            match call.update_maintenance_schedule.and_then(|update| update.schedule) {
                Some(schedule) => maintenance::update(api, &request.caller, schedule).await,
                None => missing_field("update_maintenance_schedule"),
            }
        }
        Type::StartMaintenance => match call.start_maintenance {
            Some(start) => maintenance::start(api, &request.caller, start.machines).await,
            None => missing_field("start_maintenance"),
        },
        Type::StopMaintenance => match call.stop_maintenance {
            Some(stop) => maintenance::stop(api, &request.caller, stop.machines).await,
            None => missing_field("stop_maintenance"),
        },
        kind @ (Type::GetMaintenanceSchedule | Type::GetMaintenanceStatus) => {
            show_maintenance(api, &request, kind, accepted).await
        }
        kind => match (Read::of(kind), static_answer(&api.identity, kind)) {
            (Some(read), _) => render(api, &request, View::Operator(read, accepted)).await,
            (None, Some(static_answer)) => {
                encoded(&static_answer, accepted, accepts_gzip(&request.headers)).into_response()
            }
            (None, None) => respond::text(
                StatusCode::NOT_IMPLEMENTED,
                format!("{} is not implemented by this version", kind.as_str_name()),
            ),
        },
    }
}

/// The checks for all calls: method, content type, body, `type`, `Accept`.
async fn receive(request: &mut Request) -> Result<(Call, Encoding, MemoryPermit), Rejection> {
    if request.method != Method::POST {
        return Err(Rejection::method("POST", &request.method));
    }
    let encoding = scheduler::encoding(&request.headers)?;
    let body = request.take_body().await?;
    let (call, permit) = scheduler::read::<Call>(encoding, &body)?;
    super::call_limits::operator(&call)?;
    if call.r#type.is_none() {
        return Err(invalid("Expecting 'type' to be present"));
    }
    let accepted = media::accepted(&request.headers).ok_or_else(|| {
        let message = "Expecting 'Accept' to allow application/json or application/x-protobuf";
        Rejection::new(StatusCode::NOT_ACCEPTABLE, message)
    })?;
    Ok((call, accepted, permit))
}

fn encode_result(
    request: &Request,
    accepted: Encoding,
    answer: Result<Answer, Response>,
) -> Response {
    let gzip = accepts_gzip(&request.headers);
    answer.map_or_else(|refusal| refusal, |answer| encoded(&answer, accepted, gzip).into_response())
}

fn missing_field(field: &str) -> Response {
    invalid(&format!("Expecting '{field}' to be present")).into_response()
}

fn invalid(error: &str) -> Rejection {
    let message = format!("Failed to validate master::Call: {error}");
    Rejection::new(StatusCode::BAD_REQUEST, message)
}

/// Answers calls that don't need the core.
fn static_answer(identity: &Identity, kind: Type) -> Option<Answer> {
    let of = |kind: response::Type| Answer { r#type: Some(kind.into()), ..Default::default() };
    Some(match kind {
        Type::GetHealth => Answer {
            get_health: Some(response::GetHealth { healthy: Some(true) }),
            ..of(response::Type::GetHealth)
        },
        Type::GetVersion => Answer {
            get_version: Some(response::GetVersion {
                version_info: Some(v1::VersionInfo {
                    version: Some(MESOS_VERSION.to_owned()),
                    ..Default::default()
                }),
            }),
            ..of(response::Type::GetVersion)
        },
        Type::GetFlags => {
            let flag = |(name, value): (&String, &String)| v1::Flag {
                name: Some(name.clone()),
                value: Some(value.clone()),
            };
            let flags = identity.flags.iter().map(flag).collect();
            Answer { get_flags: Some(response::GetFlags { flags }), ..of(response::Type::GetFlags) }
        }
        Type::GetMaster => Answer {
            get_master: Some(response::GetMaster {
                master_info: Some(identity.master_info()),
                start_time: Some(identity.started.as_secs_f64()),
                elected_time: Some(identity.started.as_secs_f64()),
            }),
            ..of(response::Type::GetMaster)
        },
        Type::GetLoggingLevel => Answer {
            get_logging_level: Some(response::GetLoggingLevel {
                level: Some(meros_runtime::logging::level()),
            }),
            ..of(response::Type::GetLoggingLevel)
        },
        _ => return None,
    })
}

/// Handles GET_MAINTENANCE_SCHEDULE and GET_MAINTENANCE_STATUS.
async fn show_maintenance(
    api: &Api,
    request: &Request,
    kind: Type,
    accepted: Encoding,
) -> Response {
    let action = match kind {
        Type::GetMaintenanceSchedule => Action::GetMaintenanceSchedule,
        _ => Action::GetMaintenanceStatus,
    };
    let view = match maintenance::view(api, &request.caller, action).await {
        Ok(view) => view,
        Err(rejection) => return rejection.into_response(),
    };
    let answer = match kind {
        Type::GetMaintenanceSchedule => Answer {
            r#type: Some(response::Type::GetMaintenanceSchedule.into()),
            get_maintenance_schedule: Some(response::GetMaintenanceSchedule {
                schedule: Some(maintenance::schedule(&view)),
            }),
            ..Default::default()
        },
        _ => Answer {
            r#type: Some(response::Type::GetMaintenanceStatus.into()),
            get_maintenance_status: Some(response::GetMaintenanceStatus {
                status: Some(maintenance::status(&view)),
            }),
            ..Default::default()
        },
    };
    encoded(&answer, accepted, accepts_gzip(&request.headers)).into_response()
}

/// Renders a view of the whole cluster, as for the older endpoints.
async fn render(api: &Api, request: &Request, view: View) -> Response {
    let viewer = Caller { peer: None, ..request.caller.clone() };
    let gzip = accepts_gzip(&request.headers);
    let wanted = ViewRequest { view, viewer, gzip };
    match api.views.render(wanted).await {
        Ok(rendered) => rendered.into_response(),
        Err(_) => respond::text(StatusCode::SERVICE_UNAVAILABLE, "The master is busy"),
    }
}

pub(super) fn encoded(answer: &Answer, encoding: Encoding, gzip: bool) -> Rendered {
    Rendered::new(encoding.media_type(), wire::encode(encoding, answer), gzip)
}
