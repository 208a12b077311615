//! Priority classes: `GET`, `PUT` and `DELETE /priority-classes`.

use std::sync::Arc;

use http::{Method, StatusCode};
use meros_access::not_authorized;
use meros_api::offers::{Class, ClassOrder};
use meros_master_core::registry::PriorityClass;
use meros_master_core::registry::ops::PriorityClassSet;
use meros_master_core::{Answer, Input};
use meros_master_term::jsonp;
use meros_master_term::request::Request;
use meros_master_term::respond::{self, Rejection};
use meros_plugin_api::authz::{Action, Object};
use meros_proto::resources::Role;
use serde_json::json;
use warp::reply::Response;

use crate::api::{Api, scheduler};

pub(crate) async fn answer(api: &Arc<Api>, mut request: Request) -> Response {
    let change = match request.method {
        Method::GET | Method::HEAD => return list(api, &request).await,
        Method::PUT => match request.take_short_body().await {
            Ok(body) => parse(&body),
            Err(rejection) => return rejection.into_response(),
        },
        Method::DELETE => match request.query.filled("name") {
            Some(name) => Ok(PriorityClassSet { name: name.to_owned(), class: None }),
            None => Err("'name' must be that of a priority class".to_owned()),
        },
        _ => return Rejection::method("GET, PUT, DELETE", &request.method).into_response(),
    };
    let change = match change {
        Ok(change) => change,
        Err(message) => return respond::text(StatusCode::BAD_REQUEST, message),
    };
    let caller = request.caller;
    if !api.guard.permits(&caller, Action::UpdatePriorityClass, Object::Path(&change.name)) {
        return respond::text(
            StatusCode::FORBIDDEN,
            not_authorized("change this priority class", Action::UpdatePriorityClass),
        );
    }
    scheduler::respond_with(
        api.ask(false, |reply| Input::SetPriorityClass { caller, reply, change }).await,
    )
}

fn parse(body: &[u8]) -> Result<PriorityClassSet, String> {
    let ClassOrder { name, priority, preempts, roles } =
        serde_json::from_slice(body).map_err(|error| format!("Invalid priority class: {error}"))?;
    let roles = roles.iter().map(|role| Role::parse(role)).collect::<Result<_, _>>();
    let roles = roles.map_err(|error| error.to_string())?;
    Ok(PriorityClassSet { name, class: Some(PriorityClass { priority, preempts, roles }) })
}

/// Lists the classes, highest first. Roles that the caller may not view are left out, and so is a
/// class that is only for such roles.
async fn list(api: &Api, request: &Request) -> Response {
    let classes = match api.ask(false, |reply| Input::ViewPriorityClasses { reply }).await {
        Ok(Answer::PriorityClasses(classes)) => classes,
        other => return scheduler::respond_with(other),
    };
    let is_visible =
        |role: &&str| api.guard.permits(&request.caller, Action::ViewRole, Object::Role(role));
    let mut classes = Vec::from_iter(classes);
    classes.sort_by_key(|(_, class)| std::cmp::Reverse(class.priority));
    let listed =
        classes.into_iter().filter_map(|(name, PriorityClass { priority, preempts, roles })| {
            let visible = Vec::from_iter(
                roles.iter().map(Role::as_str).filter(is_visible).map(str::to_owned),
            );
            (roles.is_empty() || !visible.is_empty()).then_some(Class {
                name,
                priority,
                preempts,
                roles: visible,
            })
        });
    jsonp::json(request, json!(Vec::from_iter(listed)).to_string().into_bytes())
}
