//! Maintenance of machines: calls of the operator API, and the equivalent older endpoints
//! `/maintenance/*` and `/machine/*`.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use http::{Method, StatusCode};
use meros_access::not_authorized;
use meros_master_core::registry::{MachineId, Unavailability, Window};
use meros_master_core::{Answer, Input, InverseOfferAnswer, MaintenanceOrder, MaintenanceView};
use meros_master_term::convert::{time_info, unavailability};
use meros_master_term::jsonp;
use meros_master_term::request::Request;
use meros_master_term::respond::{self, Rejection};
use meros_plugin_api::authz::{Action, Object};
use meros_proto::caller::Caller;
use meros_proto::time::Timestamp;
use meros_proto::v1;
use meros_proto::v1::allocator::{InverseOfferStatus, inverse_offer_status};
use meros_proto::v1::maintenance::{ClusterStatus, Schedule, cluster_status};
use meros_proto::wire::Encoding;
use meros_runtime::http::{CallError, MemoryPermit, check_list, decode_call};
use warp::reply::Response;

use crate::api::{Api, scheduler};
use crate::paths::Route;

pub(crate) async fn answer(api: &Arc<Api>, mut request: Request, route: Route) -> Response {
    let answered = match (route, &request.method) {
        (Route::MaintenanceSchedule, &(Method::GET | Method::HEAD)) => {
            let view = view(api, &request.caller, Action::GetMaintenanceSchedule).await;
            view.map(|view| jsonp::json(&request, text(&schedule(&view))))
        }
        (Route::MaintenanceStatus, &(Method::GET | Method::HEAD)) => {
            let view = view(api, &request.caller, Action::GetMaintenanceStatus).await;
            view.map(|view| jsonp::json(&request, text(&status(&view))))
        }
        (Route::MaintenanceSchedule, &Method::POST) => match read_schedule(&mut request).await {
            Ok((schedule, _room)) => Ok(update(api, &request.caller, schedule).await),
            Err(rejection) => Err(rejection),
        },
        (Route::MachineDown, &Method::POST) => match read_machines(&mut request).await {
            Ok(machines) => Ok(start(api, &request.caller, machines).await),
            Err(rejection) => Err(rejection),
        },
        (Route::MachineUp, &Method::POST) => match read_machines(&mut request).await {
            Ok(machines) => Ok(stop(api, &request.caller, machines).await),
            Err(rejection) => Err(rejection),
        },
        (Route::MaintenanceSchedule, other) => Err(Rejection::method("GET, POST", other)),
        (Route::MaintenanceStatus, other) => Err(Rejection::method("GET", other)),
        (_, other) => Err(Rejection::method("POST", other)),
    };
    answered.unwrap_or_else(Rejection::into_response)
}

/// Handles UPDATE_MAINTENANCE_SCHEDULE.
pub(crate) async fn update(api: &Api, caller: &Caller, schedule: Schedule) -> Response {
    let windows: Result<Vec<_>, _> = schedule.windows.iter().map(window).collect();
    let order = windows.map(MaintenanceOrder::Schedule);
    send(api, caller, Action::UpdateMaintenanceSchedule, order).await
}

/// Handles START_MAINTENANCE.
pub(crate) async fn start(api: &Api, caller: &Caller, ids: Vec<v1::MachineId>) -> Response {
    let order = machines(&ids).map(MaintenanceOrder::Start);
    send(api, caller, Action::StartMaintenance, order).await
}

/// Handles STOP_MAINTENANCE.
pub(crate) async fn stop(api: &Api, caller: &Caller, ids: Vec<v1::MachineId>) -> Response {
    let order = machines(&ids).map(MaintenanceOrder::Stop);
    send(api, caller, Action::StopMaintenance, order).await
}

/// Returns the maintenance schedule and status.
///
/// # Errors
/// 403, or 503 when the core is overloaded.
pub(crate) async fn view(
    api: &Api,
    caller: &Caller,
    action: Action,
) -> Result<Arc<MaintenanceView>, Rejection> {
    if !api.guard.permits(caller, action, Object::Any) {
        let message = not_authorized("see the maintenance", action);
        return Err(Rejection::new(StatusCode::FORBIDDEN, message));
    }
    match api.ask(false, |reply| Input::ViewMaintenance { reply }).await? {
        Answer::Maintenance(view) => Ok(view),
        other => unreachable!("the maintenance is asked for, and not {other:?}"),
    }
}

async fn send(
    api: &Api,
    caller: &Caller,
    action: Action,
    order: Result<MaintenanceOrder, String>,
) -> Response {
    let order = match order {
        Ok(order) => order,
        Err(error) => return respond::text(StatusCode::BAD_REQUEST, error),
    };
    if !api.guard.permits(caller, action, Object::Any) {
        return respond::text(
            StatusCode::FORBIDDEN,
            not_authorized("maintain these machines", action),
        );
    }
    let caller = caller.clone();
    let answer = api.ask(true, |reply| Input::Maintain { caller, reply, order }).await;
    scheduler::respond_with(answer)
}

async fn read_schedule(request: &mut Request) -> Result<(Schedule, MemoryPermit), Rejection> {
    let body = request.take_body().await?;
    let (schedule, permit) = decode_call(Encoding::Json, &body).map_err(|error| match error {
        CallError::Busy => Rejection::new(StatusCode::SERVICE_UNAVAILABLE, error.to_string()),
        CallError::Unreadable(error) => unreadable("the schedule", &error),
    })?;
    super::call_limits::schedule(&schedule)?;
    Ok((schedule, permit))
}

async fn read_machines(request: &mut Request) -> Result<Vec<v1::MachineId>, Rejection> {
    let body = request.take_body().await?;
    let what = "the list of machines";
    check_list::<v1::MachineId>(&body).map_err(|error| unreadable(what, &error))?;
    serde_json::from_slice(&body).map_err(|error| unreadable(what, &error))
}

fn unreadable(what: &str, error: &dyn std::fmt::Display) -> Rejection {
    Rejection::new(StatusCode::BAD_REQUEST, format!("Failed to parse {what}: {error}"))
}

fn window(window: &v1::maintenance::Window) -> Result<Window, String> {
    let unavailability = window.unavailability.as_ref().expect("it is required");
    // Parse into a list: a set would hide machines that occur twice in a window, which is as wrong
    // as twice in the schedule.
    let named = machines(&window.machine_ids)?;
    if named.len() != window.machine_ids.len() {
        return Err("a machine is named more than once in a maintenance window".to_owned());
    }
    Ok(Window { machines: named, unavailability: read_unavailability(unavailability)? })
}

fn read_unavailability(message: &v1::Unavailability) -> Result<Unavailability, String> {
    let start = message.start.as_ref().and_then(|start| start.nanoseconds).unwrap_or_default();
    let start = u64::try_from(start);
    let start = start.map_err(|_| "Unavailability 'start' is before 1970".to_owned())?;
    let duration = message.duration.as_ref().map(|duration| {
        u64::try_from(duration.nanoseconds.unwrap_or_default())
            .map(Duration::from_nanos)
            .map_err(|_| "Unavailability 'duration' is negative".to_owned())
    });
    Ok(Unavailability { start: Timestamp::from_nanos(start), duration: duration.transpose()? })
}

fn machines(ids: &[v1::MachineId]) -> Result<BTreeSet<MachineId>, String> {
    let machine = |id: &v1::MachineId| {
        let ip = match id.ip() {
            "" => String::new(),
            text => text
                .parse::<IpAddr>()
                .map_err(|_| format!("'{text}' is not the address of a machine"))?
                .to_string(),
        };
        MachineId::new(id.hostname(), &ip).map_err(|error| error.to_string())
    };
    ids.iter().map(machine).collect()
}

pub(crate) fn schedule(view: &MaintenanceView) -> Schedule {
    let window = |window: &Window| v1::maintenance::Window {
        machine_ids: window.machines.iter().map(machine_id).collect(),
        unavailability: Some(unavailability(window.unavailability)),
    };
    Schedule { windows: view.windows.iter().map(window).collect() }
}

/// The status of the machines that are draining or down.
pub(crate) fn status(view: &MaintenanceView) -> ClusterStatus {
    let draining = view.draining.iter().map(|one| cluster_status::DrainingMachine {
        id: Some(machine_id(&one.machine)),
        statuses: one.answers.iter().map(answered).collect(),
    });
    ClusterStatus {
        draining_machines: draining.collect(),
        down_machines: view.down.iter().map(machine_id).collect(),
    }
}

fn answered(answer: &InverseOfferAnswer) -> InverseOfferStatus {
    let status = match answer.accepted {
        true => inverse_offer_status::Status::Accept,
        false => inverse_offer_status::Status::Decline,
    };
    InverseOfferStatus {
        status: Some(status.into()),
        framework_id: Some((&answer.framework).into()),
        timestamp: Some(time_info(answer.at)),
    }
}

fn machine_id(machine: &MachineId) -> v1::MachineId {
    let filled = |text: &str| Some(text.to_owned()).filter(|text| !text.is_empty());
    v1::MachineId { hostname: filled(machine.hostname()), ip: filled(machine.ip()) }
}

fn text<T: serde::Serialize>(message: &T) -> Vec<u8> {
    meros_proto::json::to_vec(message)
}

#[cfg(test)]
mod tests {
    use super::*;
    use meros_proto::wire;

    #[test]
    fn machines_are_named_by_host_name_or_address() {
        for (json, named) in [
            (r#"[{"hostname":"Host"}]"#, Ok("host")),
            (r#"[{"ip":"10.0.0.1"}]"#, Ok("10.0.0.1")),
            (r#"[{"hostname":"a","ip":"::1"}]"#, Ok("a (::1)")),
            (r#"[{"ip":"nowhere"}]"#, Err("'nowhere' is not the address of a machine")),
            ("[{}]", Err("a machine has neither host name nor address")),
        ] {
            let ids: Vec<v1::MachineId> = serde_json::from_str(json).expect("a list of machines");
            let read = machines(&ids);
            let read = read.map(|all| all.first().map(ToString::to_string).unwrap_or_default());
            assert_eq!(read.as_deref().map_err(String::as_str), named, "{json}");
        }
    }

    #[test]
    fn a_schedule_is_unchanged_after_a_round_trip() {
        let json = r#"{"windows":[{"machine_ids":[{"hostname":"a","ip":"10.0.0.1"}],"unavailability":{"start":{"nanoseconds":1443830400000000000},"duration":{"nanoseconds":3600000000000}}}]}"#;
        let given: Schedule = wire::decode(Encoding::Json, json.as_bytes()).expect("a schedule");
        let windows = given.windows.iter().map(window).collect::<Result<_, _>>().expect("valid");
        let view = MaintenanceView { windows, draining: Vec::new(), down: Vec::new() };
        assert_eq!(String::from_utf8(text(&schedule(&view))).expect("text"), json);
    }
}
