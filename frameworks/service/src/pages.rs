//! The part of a framework's web pages that doesn't depend on the framework.

use std::fmt::Display;
use std::time::Instant;

use bytes::Bytes;
use http::{Method, Response};
use meros_plugin_api::authz::Action;
use meros_web::{Changes, Link, Page, Site, User};

use crate::Term;
use crate::http::{ApiError, Body, Reply, Request};

/// Whether `request` is for [`answer`].
pub fn is_page(request: &Request) -> bool {
    matches!(request.method, Method::GET | Method::HEAD)
        && request.segments.first().is_none_or(|first| first == "ui")
}

/// Serves the assets and the stream of changes. Any other path gets `page`, within the layout.
///
/// # Errors
/// 403 for the stream. Errors of `page` become pages.
pub async fn answer(
    term: &Term,
    request: &Request,
    name: &str,
    sections: &'static [(&'static str, &'static str)],
    page: impl Future<Output = Result<Page, ApiError>>,
) -> Result<Reply, ApiError> {
    if request.segments.is_empty() {
        return Ok(reply(meros_web::redirect("/ui")));
    }
    if let Some(asset) = request.uri.strip_prefix("/ui/assets/").and_then(meros_web::asset) {
        return Ok(reply(asset));
    }
    if request.uri == Changes::PATH {
        term.gate.check(&request.caller, Action::ViewSystem, Changes::PATH)?;
        return Ok(Reply::frames(Box::pin(term.changes.stream(term.stopping.clone()))));
    }
    let began = Instant::now();
    let page = page.await.unwrap_or_else(|error| Page::error(error.status(), error));
    let master = term.calls.link().map(|link| Link::new("Open cluster", link.master.url("/")));
    let site = Site {
        name: name.to_owned(),
        sections,
        warning: master.is_none().then_some("No connection to a master: nothing starts or stops."),
        neighbours: Vec::from_iter(master),
        user: request.caller.principal.clone().map_or(User::Anonymous, User::SignedIn),
    };
    Ok(reply(site.respond(&page, began.elapsed())))
}

/// A link to the master's page of a `task`, `agent` or `framework`. Without a master it leads nowhere.
pub fn master_link(term: &Term, text: impl Display, kind: &str, id: &str) -> Link {
    let url = term.calls.link().map(|link| {
        meros_web::url(
            &link.master.url(&format!("/ui/{kind}")),
            &[("id", id), ("framework", link.framework_id.as_str())],
        )
    });
    Link::new(text, url.unwrap_or_default())
}

/// A link to the master's reasons for the agents that it doesn't offer.
pub fn missing_offers_link(term: &Term) -> Option<Link> {
    Some(master_link(
        term,
        "Why other agents aren't offered",
        "framework",
        term.calls.link()?.framework_id.as_str(),
    ))
}

fn reply(response: Response<Bytes>) -> Reply {
    let (head, body) = response.into_parts();
    Reply { status: head.status, headers: head.headers, body: Body::Whole(body) }
}
