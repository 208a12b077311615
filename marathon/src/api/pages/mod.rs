//! Marathon's web pages, below `/ui`. Each is a function of one snapshot and its viewer.
//!
//! Links use the paths that a master forwards here, which are free in the cluster's pages.

mod context;
mod status;

mod app;
mod apps;
mod connections;
mod deployments;
mod editor;
mod events;
mod versions;
mod waiting;

use std::sync::Arc;

use http::StatusCode;
use meros_runtime::spawn::spawn_blocking;
use meros_service::http::{ApiError, Reply, Request};
use meros_web::{Page, Search};

use super::context::Api;
use context::Context;

const SECTIONS: &[(&str, &str)] =
    &[("Apps", "/ui"), ("Deployments", "/ui/deployments"), ("App events", "/ui/events")];

pub(super) async fn answer(api: &Arc<Api>, request: &Request) -> Result<Reply, ApiError> {
    let page: fn(&Context) -> Option<Page> = match request.uri.trim_end_matches('/') {
        "/ui" | "/ui/apps" => apps::list,
        "/ui/app" => app::show,
        "/ui/deployments" => |cx| Some(deployments::list(cx)),
        "/ui/events" | "/ui/apps/events" => |cx| Some(events::list(cx)),
        "/ui/new" | "/ui/apps/new" => |cx| Some(editor::create(cx)),
        "/ui/edit" | "/ui/apps/edit" => editor::edit,
        "/ui/versions" => versions::list,
        _ => |_| Some(Page::missing("page")),
    };
    let rendered = async {
        let mut cx = Context {
            api: Arc::clone(api),
            view: api.view().await?,
            search: Search::of(&request.query),
            scope: meros_service::pages::scope(request),
            request: request.clone(),
            offers: None,
        };
        if let Some(id) = cx.app().map(|app| app.id.clone()) {
            cx.offers = super::details::ask_master(api, &cx.view, &id).await;
        }
        let page =
            spawn_blocking(move || page(&cx).unwrap_or_else(|| Page::missing("app or group")))
                .await;
        page.map_err(|error| {
            ApiError::Message(StatusCode::INTERNAL_SERVER_ERROR, error.to_string())
        })
    };
    meros_service::pages::answer(
        &api.term,
        request,
        &api.config.service.framework_name,
        SECTIONS,
        rendered,
    )
    .await
}
