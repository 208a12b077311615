//! `GET /history`: the events that the caller may see.

use std::collections::BTreeMap;
use std::time::Duration;

use http::StatusCode;
use meros_api::history::{Event, History};
use meros_master_term::Term;
use meros_master_term::jsonp::json;
use meros_master_term::low_priority::run_at_low_priority;
use meros_master_term::metrics::METRICS;
use meros_master_term::request::Request;
use meros_master_term::respond::Rejection;
use meros_master_usage::Rights;
use meros_objects::kinds::namespace::Namespace;
use meros_objects::{DEFAULT_NAMESPACE, Spec};
use meros_proto::spans;
use meros_proto::time::Timestamp;
use meros_runtime::clock::Clock;
use tokio::sync::Semaphore;
use warp::reply::Response;

use super::rows::{self, Series};

const DEFAULT_SPAN: Duration = Duration::from_secs(24 * 3_600);

/// Each reader may hold the whole history.
static READING: Semaphore = Semaphore::const_new(2);

pub(crate) async fn answer(term: &Term, request: &Request) -> Result<Response, Rejection> {
    let history = History { events: read(term, request).await? };
    let body = run_at_low_priority(move || serde_json::to_vec(&history).expect("texts are JSON"));
    Ok(json(request, body.await.ok_or_else(|| unavailable("The master stops"))?))
}

/// The events since the request's `since`, the oldest first.
pub(crate) async fn read(term: &Term, request: &Request) -> Result<Vec<Event>, Rejection> {
    let since = start_of(request.query.filled("since"), Clock::start().now().wall)?;
    let permit = READING.acquire().await;
    let mut stored = Vec::new();
    for series in Series::ALL {
        stored.extend(
            series
                .read(term.objects.store(), since)
                .await
                .map_err(|it| unavailable(it.message()))?,
        );
    }
    let (since, visible) = (since.to_string(), visible(term, request));
    let reading = run_at_low_priority(move || {
        let _permit = permit;
        let is_visible = |event: &Event| match &visible {
            None => true,
            Some(created) => event
                .namespace
                .as_ref()
                .and_then(|it| created.get(it))
                .is_some_and(|it| *it <= event.time),
        };
        let all = stored.iter().flat_map(rows::events_in);
        // Times have one format, so they sort as text.
        let mut events = Vec::from_iter(all.filter(|it| it.time >= since && is_visible(it)));
        events.sort();
        // An agent repeats a status until it is acknowledged.
        events.dedup();
        events
    });
    reading.await.ok_or_else(|| unavailable("The master stops"))
}

fn start_of(since: Option<&str>, now: Timestamp) -> Result<Timestamp, Rejection> {
    let Some(text) = since else { return Ok(rows::before(now, DEFAULT_SPAN)) };
    let span = || spans::parse_typed(text).ok().map(|span| rows::before(now, span));
    let midnight = || Timestamp::parse(&format!("{text}T00:00:00Z"));
    Timestamp::parse(text).or_else(midnight).or_else(span).ok_or_else(|| {
        let message = "'since' must be a span such as 2h, or a time such as 2027-01-31 or 2027-01-31T08:00:00Z";
        Rejection::new(StatusCode::BAD_REQUEST, message)
    })
}

/// The caller's namespaces with the times of their creation, before which a name had other owners. `None`: the
/// caller sees everything.
fn visible(term: &Term, request: &Request) -> Option<BTreeMap<String, String>> {
    let rights = Rights::new(&term.guard, &request.caller);
    if term.guard.permits(&request.caller, METRICS.0, METRICS.1)
        && rights.sees_all_in(DEFAULT_NAMESPACE)
    {
        return None;
    }
    let mut all = BTreeMap::from([(DEFAULT_NAMESPACE.to_owned(), String::new())]);
    term.objects.read(|it| {
        let namespaces = it.table.list(Namespace::KIND.name, None);
        all.extend(namespaces.map(|it| (it.key.name.clone(), it.created.clone())));
    });
    all.retain(|name, _| rights.sees_all_in(name));
    Some(all)
}

fn unavailable(why: &str) -> Rejection {
    Rejection::new(StatusCode::SERVICE_UNAVAILABLE, why)
}
