//! The master's web pages, below `/ui`. Each is a function of one snapshot and its viewer.
//!
//! Those of apps and jobs are forwarded to their frameworks ([`crate::front`]), which render the same [`menu`].

mod context;
mod live;

mod agents;
mod alerts;
mod attention;
mod backups;
mod charts;
mod compose;
mod enter;
mod events;
mod files;
mod frameworks;
mod history;
mod hosts;
mod images;
mod maintenance;
mod masters;
mod networks;
mod new_objects;
mod objects;
mod overview;
mod ports;
mod roles;
mod routes;
mod sandbox;
mod search;
mod services;
mod tasks;
mod terminal;
mod usage;

use std::sync::Arc;
use std::time::Instant;

use meros_access::Subject;
use meros_master_term::directory::{BATCH, MARATHON};
use meros_master_term::low_priority::run_at_low_priority;
use meros_master_term::request::Request;
use meros_master_term::respond::{self, Rejection};
use meros_objects::kinds::namespace::Namespace;
use meros_objects::kinds::volume::Volume;
use meros_objects::{DEFAULT_NAMESPACE, Grant, Policy, Spec};
use meros_plugin_api::authz::{Action, Object};
use meros_web::{Changes, Menu, Page, Scope, Site, User};
use tokio::sync::Semaphore;
use warp::reply::Response;

use super::context::Api;
use super::remote::{Asker, Remote};
use crate::paths::Route;
use context::{Context, busy};

/// Frameworks whose own pages are in the navigation, unless they are forwarded.
const NEIGHBOURS_MAX: usize = 5;

/// Pages that are rendered at once, each on its own thread.
static RENDERING: Semaphore = Semaphore::const_new(2);

pub(super) async fn answer(api: Arc<Api>, request: Request) -> Response {
    route(api, request).await.unwrap_or_else(Rejection::into_response)
}

async fn route(api: Arc<Api>, request: Request) -> Result<Response, Rejection> {
    match request.path.as_str() {
        "/ui/task/terminal/open" => return terminal::open(api, request).await,
        "/ui/task/terminal/input" => return terminal::input(&api, request).await,
        "/ui/compose/up" => return compose::up(&api, request).await,
        _ if !request.method.is_safe() => return Err(Rejection::method("GET", &request.method)),
        _ => {}
    }
    if let Some(asset) = request.path.strip_prefix("/ui/assets/").and_then(meros_web::asset) {
        return Ok(asset.map(Into::into));
    }
    let page: fn(&Context) -> Page = match request.path.trim_end_matches('/') {
        // Authentication has made the browser ask for the credential, which it sends from now on.
        "/sign-in" => return Ok(meros_web::redirect("/").map(Into::into)),
        "/ui/charts" => return charts::answer(&api, &request).await,
        Changes::PATH => return live::changes(&api, &request),
        "/ui/task/output" => return sandbox::output(Context::read(api, request).await?).await,
        "/ui/task/usage" => return sandbox::usage(Context::read(api, request).await?).await,
        "/ui/task/files" => return files::show(Context::read(api, request).await?).await,
        "/ui/task/download" => return files::download(Context::read(api, request).await?).await,
        "/ui/tasks/output" => return Ok(sandbox::outputs(&Context::read(api, request).await?)),
        "/ui/task/addresses" => {
            let cx = Context::read(api, request).await?;
            let part = run_at_low_priority(move || services::of_task(&cx)).await;
            return Ok(respond::body(
                "text/html; charset=utf-8",
                part.ok_or_else(busy)?.into_string().into(),
            ));
        }
        "" | "/ui" => overview::show,
        "/ui/search" => search::list,
        "/ui/services" => services::list,
        "/ui/routes" => routes::list,
        "/ui/namespaces" => |cx| objects::list(cx, "Namespaces"),
        "/ui/volumes" => |cx| objects::list(cx, "Volumes"),
        "/ui/secrets" => |cx| objects::list(cx, "Secrets and configs"),
        "/ui/tokens" => |cx| objects::list(cx, "Tokens"),
        "/ui/backups" => backups::list,
        "/ui/images" => images::list,
        "/ui/networks" => networks::list,
        "/ui/alerts" => alerts::list,
        "/ui/usage" => usage::list,
        "/ui/compose" => compose::show,
        "/ui/hosts" => hosts::list,
        "/ui/agents" => agents::list,
        "/ui/agent" => agents::show,
        "/ui/enter" => enter::show,
        "/ui/events" => events::list,
        "/ui/history" => history::list,
        "/ui/frameworks" => frameworks::list,
        "/ui/framework" => frameworks::show,
        "/ui/maintenance" => maintenance::list,
        "/ui/masters" => masters::list,
        "/ui/roles" => roles::list,
        "/ui/tasks" => tasks::list,
        "/ui/task" => tasks::show,
        "/ui/task/terminal" => terminal::show,
        _ => |_| Page::missing("page"),
    };
    // Waiting counts as cost, so that many open pages slow their updates down.
    let began = Instant::now();
    let remote = match request.path.trim_end_matches('/') {
        "" | "/ui" | "/ui/search" | "/ui/alerts" | "/ui/images" => {
            Remote::fetch(&api, Asker::Viewer(&request)).await
        }
        "/ui/usage" => Remote::fetch_usage(&api, Asker::Viewer(&request)).await,
        _ => Remote::default(),
    };
    let events = match request.path.trim_end_matches('/') {
        "/ui/history" => crate::history::read(&api, &request).await?,
        _ => Vec::new(),
    };
    let permit = RENDERING.acquire().await;
    let mut cx = Context::read(api, request).await?;
    (cx.remote, cx.events) = (remote, events);
    let rendered = run_at_low_priority(move || {
        let _permit = permit;
        site(&cx).respond(&page(&cx), began.elapsed())
    });
    Ok(rendered.await.ok_or_else(busy)?.map(Into::into))
}

/// The menu for the caller of `request`: without what is absent or forbidden.
pub(crate) fn menu(api: &Api, request: &Request) -> Menu {
    let may = |action, object| api.guard.permits(&request.caller, action, object);
    let is_admin = |grant: &String| Grant::parse(grant).is_ok_and(|it| it.policy == Policy::Admin);
    let token = Object::Stored { kind: "token", namespace: Some(DEFAULT_NAMESPACE), name: "" };
    let sees_tokens = may(Action::ViewObject, token)
        || Subject::of(&request.caller).is_some_and(|it| it.grants.iter().any(is_admin));
    let entries: [(bool, &[&str]); 5] = [
        (api.directory.has(MARATHON), &["Apps", "Deployments", "App events"]),
        (api.directory.has(BATCH), &["Jobs", "Queue", "Runs"]),
        (api.guard.is_cluster() && sees_tokens, &["Tokens"]),
        (may(Action::GetEndpoint, Object::Path(Route::Masters.path())), &["Masters"]),
        (may(Action::GetMaintenanceSchedule, Object::Any), &["Maintenance"]),
    ];
    let hidden = entries.into_iter().filter(|(is_shown, _)| !is_shown).flat_map(|it| it.1);
    Menu {
        cluster: api.identity.cluster.clone().unwrap_or_else(|| "Cluster".to_owned()),
        hidden: hidden.map(|name| (*name).to_owned()).collect(),
        has_sessions: api.guard.is_cluster(),
        scope: scope(api, request),
    }
}

fn scope(api: &Api, request: &Request) -> Scope {
    let stored = objects::visible_to(api, request, Namespace::KIND.name);
    let stored = stored.iter().map(|it| it.key.name.clone()).filter(|it| it != DEFAULT_NAMESPACE);
    let volume =
        Object::Stored { kind: Volume::KIND.name, namespace: Some(DEFAULT_NAMESPACE), name: "" };
    let sees_default = api.guard.permits(&request.caller, Action::ViewObject, volume);
    let default = sees_default.then(|| DEFAULT_NAMESPACE.to_owned());
    Scope::of(&request.headers, default.into_iter().chain(stored).collect())
}

fn site(cx: &Context) -> Site {
    let others = cx.frameworks().filter(|it| it.connected && !cx.forwards_pages_of(it));
    let user = cx.operator.as_ref().map_or(User::SignedOut, |operator| {
        operator
            .principal
            .clone()
            .or(cx.request.caller.principal.clone())
            .map_or(User::Anonymous, User::SignedIn)
    });
    Site {
        neighbours: others
            .filter_map(|it| frameworks::own_pages(cx, it))
            .take(NEIGHBOURS_MAX)
            .collect(),
        ..menu(&cx.api, &cx.request).site(user, Changes::PATH.to_owned())
    }
}
