//! The master's web pages, below `/ui`. Each is a function of one snapshot and its viewer.

mod context;

mod agents;
mod events;
mod frameworks;
mod maintenance;
mod masters;
mod overview;
mod ports;
mod roles;
mod sandbox;
mod tasks;

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Instant;

use futures_util::StreamExt;
use http::header::CONTENT_TYPE;
use http::{HeaderValue, StatusCode};
use meros_plugin_api::authz::{Action, Object};
use meros_web::{Changes, Page, Site, User};
use tokio::sync::Semaphore;
use warp::reply::{Reply, Response};

use super::context::Api;
use super::request::Request;
use super::respond::{self, Rejection};
use super::views;
use context::{Context, busy};

const SECTIONS: &[(&str, &str)] = &[
    ("Overview", "/"),
    ("Tasks", "/ui/tasks"),
    ("Agents", "/ui/agents"),
    ("Frameworks", "/ui/frameworks"),
    ("Roles", "/ui/roles"),
    ("Masters", "/ui/masters"),
    ("Maintenance", "/ui/maintenance"),
    ("Events", "/ui/events"),
];
/// Frameworks whose own pages are in the navigation.
const NEIGHBOURS_MAX: usize = 5;

/// Pages that are rendered at once, each on its own thread.
static RENDERING: Semaphore = Semaphore::const_new(2);

pub(super) async fn answer(api: Arc<Api>, request: Request) -> Response {
    route(api, request).await.unwrap_or_else(Rejection::into_response)
}

async fn route(api: Arc<Api>, request: Request) -> Result<Response, Rejection> {
    if !request.method.is_safe() {
        return Err(Rejection::method("GET", &request.method));
    }
    if let Some(asset) = request.path.strip_prefix("/ui/assets/").and_then(meros_web::asset) {
        return Ok(asset.map(Into::into));
    }
    let page: fn(&Context) -> Page = match request.path.trim_end_matches('/') {
        // Authentication has made the browser ask for the credential, which it sends from now on.
        "/sign-in" => return Ok(meros_web::redirect("/").map(Into::into)),
        Changes::PATH => return changes(&api, &request),
        "/ui/task/output" => return sandbox::output(Context::read(api, request).await?).await,
        "/ui/task/usage" => return sandbox::usage(Context::read(api, request).await?).await,
        "" | "/ui" => overview::show,
        "/ui/agents" => agents::list,
        "/ui/agent" => agents::show,
        "/ui/events" => events::list,
        "/ui/frameworks" => frameworks::list,
        "/ui/framework" => frameworks::show,
        "/ui/maintenance" => maintenance::list,
        "/ui/masters" => masters::list,
        "/ui/roles" => roles::list,
        "/ui/tasks" => tasks::list,
        "/ui/task" => tasks::show,
        _ => |_| Page::missing("page"),
    };
    // Waiting counts as cost, so that many open pages slow their updates down.
    let began = Instant::now();
    let permit = RENDERING.acquire().await;
    let cx = Context::read(api, request).await?;
    let rendered = views::run_at_low_priority(move || {
        let _permit = permit;
        site(&cx).respond(&page(&cx), began.elapsed())
    });
    Ok(rendered.await.ok_or_else(busy)?.map(Into::into))
}

fn changes(api: &Api, request: &Request) -> Result<Response, Rejection> {
    if !api.authorization.authorize(
        &request.caller,
        Action::ViewSystem,
        Object::Path(Changes::PATH),
    ) {
        return Err(Rejection::new(StatusCode::FORBIDDEN, "Not authorized to follow changes"));
    }
    let events = api.connections.changes.stream(api.connections.closed.clone());
    let response = warp::reply::stream(events.map(Ok::<_, Infallible>)).into_response();
    Ok(respond::with_header(response, CONTENT_TYPE, HeaderValue::from_static("text/event-stream")))
}

fn site(cx: &Context) -> Site {
    let connected = cx.frameworks().filter(|framework| framework.connected);
    Site {
        name: cx.api.identity.cluster.clone().unwrap_or_else(|| "Cluster".to_owned()),
        sections: SECTIONS,
        neighbours: connected.filter_map(frameworks::own_pages).take(NEIGHBOURS_MAX).collect(),
        user: cx.operator.as_ref().map_or(User::SignedOut, |operator| {
            operator
                .principal
                .clone()
                .or(cx.request.caller.principal.clone())
                .map_or(User::Anonymous, User::SignedIn)
        }),
        warning: None,
    }
}
