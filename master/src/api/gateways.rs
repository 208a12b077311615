//! `GET /gateways` shows the gateways, and the routes, domains and certificates that the caller may view.

use std::sync::Arc;
use std::time::Duration;

use http::StatusCode;
use meros_api::gateways::View;
use meros_master_routing::Routing;
use meros_master_term::jsonp::json;
use meros_master_term::request::{Request, is_read};
use meros_master_term::respond::Rejection;
use meros_runtime::spawn::spawn_blocking;
use tokio::sync::Semaphore;
use warp::reply::Response;

use crate::api::Api;

/// How long a request waits for a new leader to read everything.
const WAIT_MAX: Duration = Duration::from_secs(2);

/// Answers that are rendered at once.
static RENDERING: Semaphore = Semaphore::const_new(2);

pub(crate) async fn answer(api: Arc<Api>, request: Request) -> Response {
    if !is_read(&request.method) {
        return Rejection::method("GET", &request.method).into_response();
    }
    if let Err(rejection) = until_read(&api).await {
        return rejection.into_response();
    }
    let permit = RENDERING.acquire().await;
    let render = move || {
        let _permit = permit;
        let mut view =
            api.gateways.view(&api.guard, &request.caller, request.query.filled("app"))?;
        if request.query.get("only") == Some("attention") {
            view = View { attention: view.attention, ..View::default() };
        }
        Some(json(&request, serde_json::to_vec(&view).ok()?))
    };
    spawn_blocking(render).await.ok().flatten().unwrap_or_else(|| unread().into_response())
}

/// Waits until a new leader has read everything that a view of the gateways needs.
pub(super) async fn until_read(api: &Api) -> Result<(), Rejection> {
    let complete = api.gateways.until(Routing::is_complete);
    tokio::time::timeout(WAIT_MAX, complete).await.map_err(|_| unread())
}

pub(super) fn unread() -> Rejection {
    Rejection::new(StatusCode::SERVICE_UNAVAILABLE, "The leader hasn't read the routes yet")
}
