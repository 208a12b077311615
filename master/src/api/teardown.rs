//! Removing a framework as an operator: `POST /teardown` and the operator API's TEARDOWN.

use std::sync::Arc;

use http::{Method, StatusCode};
use meros_access::not_authorized;
use meros_master_core::{Answer, Input};
use meros_master_term::request::Request;
use meros_master_term::respond::{self, Rejection};
use meros_master_term::viewer::Viewer;
use meros_plugin_api::authz::{Action, Object};
use meros_proto::caller::Caller;
use meros_proto::ids::FrameworkId;
use meros_runtime::http::Query;
use warp::reply::Response;

use crate::api::{Api, scheduler};

/// Handles `POST /teardown` with the form `frameworkId=ID`.
pub(crate) async fn answer(api: &Arc<Api>, mut request: Request) -> Response {
    if request.method != Method::POST {
        return Rejection::method("POST", &request.method).into_response();
    }
    let body = match request.take_short_body().await {
        Ok(body) => body,
        Err(rejection) => return rejection.into_response(),
    };
    let form = Query::parse(&String::from_utf8_lossy(&body));
    match form.get("frameworkId") {
        Some(id) => remove(api, &request.caller, id).await,
        None => respond::text(
            StatusCode::BAD_REQUEST,
            "Missing 'frameworkId' query parameter in the request body",
        ),
    }
}

/// Whether the caller may remove or see a framework. This depends on the framework's principal,
/// which only the core knows. True for unknown frameworks, which the core rejects.
pub(super) async fn may(
    api: &Api,
    caller: &Caller,
    framework: &FrameworkId,
    action: Action,
) -> Result<bool, Rejection> {
    if api.guard.permits_all(caller) {
        return Ok(true);
    }
    let Answer::View(snapshot) = api.ask(false, |reply| Input::ViewWithoutTasks { reply }).await?
    else {
        return Ok(false);
    };
    let found = snapshot.frameworks.iter().find(|known| known.id == *framework);
    Ok(found.is_none_or(|found| {
        let (id, user) = (framework.as_str(), &*found.spec.user);
        let object = Object::Framework { id, user, principal: found.spec.principal.as_deref() };
        match action {
            Action::ViewFramework => {
                Viewer::new(caller, &api.guard).sees_framework(framework, &found.spec)
            }
            _ => api.guard.permits(caller, action, object),
        }
    }))
}

pub(crate) async fn remove(api: &Api, caller: &Caller, framework: &str) -> Response {
    let Ok(framework) = FrameworkId::parse(framework) else {
        return respond::text(StatusCode::BAD_REQUEST, "No framework found with specified ID");
    };
    match may(api, caller, &framework, Action::TeardownFramework).await {
        Ok(true) => {}
        Ok(false) => {
            let message = not_authorized("tear the framework down", Action::TeardownFramework);
            return respond::text(StatusCode::FORBIDDEN, message);
        }
        Err(rejection) => return rejection.into_response(),
    }
    let caller = caller.clone();
    let answer = api.ask(true, |reply| Input::OperatorTeardown { caller, reply, framework }).await;
    scheduler::respond_with(answer)
}
