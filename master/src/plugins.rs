//! `GET /plugins`: the health of this master's own plugins, whichever master leads.

use http::StatusCode;
use meros_access::{Guard, not_authorized};
use meros_api::plugins::Plugins;
use meros_master_term::jsonp::json;
use meros_master_term::request::{self, Request, is_read};
use meros_master_term::respond;
use meros_plugin_api::authz::{Action, Object};
use meros_plugin_host::Host;
use warp::Filter;
use warp::filters::BoxedFilter;
use warp::reply::Response;

pub(crate) fn filter(host: Host, guard: Guard) -> BoxedFilter<(Response,)> {
    request::any().map(move |request| answer(&host, &guard, &request)).boxed()
}

fn answer(host: &Host, guard: &Guard, request: &Request) -> Response {
    if !is_read(&request.method) {
        return respond::text(StatusCode::METHOD_NOT_ALLOWED, "Expecting 'GET'");
    }
    if !guard.permits(&request.caller, Action::ViewFlags, Object::Any) {
        let refusal = not_authorized("read this endpoint", Action::ViewFlags);
        return respond::text(StatusCode::FORBIDDEN, refusal);
    }
    json(request, serde_json::json!(Plugins::of(host.health())).to_string().into_bytes())
}
