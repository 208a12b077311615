//! Setting the weights of roles: `PUT /weights` and the operator API's UPDATE_WEIGHTS.

use std::collections::BTreeMap;
use std::sync::Arc;

use http::{Method, StatusCode};
use meros_access::not_authorized;
use meros_master_core::Input;
use meros_master_term::request::Request;
use meros_master_term::respond::{self, Rejection};
use meros_plugin_api::authz::{Action, Object};
use meros_proto::caller::Caller;
use meros_proto::resources::Role;
use serde::Deserialize;
use warp::reply::Response;

use crate::api::{Api, scheduler};

#[derive(Deserialize)]
struct Weight {
    role: String,
    weight: f64,
}

/// Handles `PUT /weights` with `[{"role": ..., "weight": ...}]`.
pub(crate) async fn update(api: &Arc<Api>, mut request: Request) -> Response {
    if request.method != Method::PUT {
        return Rejection::method("GET, PUT", &request.method).into_response();
    }
    let body = match request.take_short_body().await {
        Ok(body) => body,
        Err(rejection) => return rejection.into_response(),
    };
    match serde_json::from_slice::<Vec<Weight>>(&body) {
        Ok(weights) => {
            if let Err(refusal) = super::call_limits::roles(weights.iter().map(|it| &*it.role)) {
                return refusal.into_response();
            }
            let weights = weights.into_iter().map(|weight| (weight.role, weight.weight)).collect();
            set(api, &request.caller, weights).await
        }
        Err(error) => respond::text(
            StatusCode::BAD_REQUEST,
            format!("Failed to parse update weights request JSON: {error}"),
        ),
    }
}

pub(crate) async fn set(api: &Api, caller: &Caller, weights: Vec<(String, f64)>) -> Response {
    let mut parsed = BTreeMap::new();
    for (role, weight) in weights {
        if !api.guard.permits(caller, Action::UpdateWeight, Object::Role(&role)) {
            let message =
                not_authorized(&format!("set the weight of role '{role}'"), Action::UpdateWeight);
            return respond::text(StatusCode::FORBIDDEN, message);
        }
        match Role::parse(&role) {
            Ok(role) => drop(parsed.insert(role, weight)),
            Err(error) => return respond::text(StatusCode::BAD_REQUEST, error.to_string()),
        }
    }
    let caller = caller.clone();
    let answer =
        api.ask(false, |reply| Input::UpdateWeights { caller, reply, weights: parsed }).await;
    scheduler::respond_with(answer)
}
