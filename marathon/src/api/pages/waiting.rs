//! Why instances of an app don't run: failures, the delay after them, and offers that don't fit.

use maud::{Html, html};
use meros_marathon_core::apps::RunSpec;
use meros_marathon_core::launch_queue::QueueItem;
use meros_marathon_core::offers::blockers::Blocker;
use meros_marathon_core::offers::explain::NoMatch;
use meros_marathon_core::path_id::PathId;
use meros_plugin_api::authz::Action;
use meros_service::pages::{master_link, missing_offers_link};
use meros_web::{Button, cells, show};

use super::context::Context;
use crate::api::status;

pub(super) fn last_failure(cx: &Context, app: &RunSpec) -> Html {
    let failure = cx.view.failures.get(&app.id).filter(|_| status::has_failed(&cx.view, app));
    html! {
        @if let Some(wait) = cx.view.fetches.get(&app.id) {
            @if wait.is_failing { p.notice.bad { b { "The update is failing: " } (wait) } }
            @else { p.notice.warn { b { "The update waits: " } (wait) } }
        }
        @if let Some(failure) = failure {
            p.notice.bad {
                b { "Last failure" } " on " (failure.host) ", " (show::time(failure.at)) ": "
                (failure.message) " "
                (master_link(&cx.api.term, "See its output", "task", failure.task.as_str()))
            }
        }
    }
}

pub(super) fn summary(cx: &Context, app: &PathId) -> Html {
    let Some(item) = queued(cx, app) else { return Html::default() };
    let retry = Button::new("Try now", "DELETE", format!("/v2/queue{app}/delay"));
    html! {
        p.notice.warn {
            b { (show::counted(item.count, "instance")) " to start. " }
            @if let Some(delay) = item.delay.filter(|it| it.until > cx.api.term.now()) {
                "Next try after the back-off: " (show::time(delay.until)) " "
                @if cx.may(Action::UpdateRunSpec, app) { (retry) }
            } @else if !matches!(item.blockers.first(), Some(Blocker::Secret(_) | Blocker::Space)) {
                @if item.stats.last_unused.is_empty() { "No agent has been offered. " }
                @else { "No offer fits. " }
                (show::list(missing_offers_link(&cx.api.term)))
            }
            @for blocker in &item.blockers { br; (blocker) }
        }
    }
}

pub(super) fn by_agent(cx: &Context, app: &PathId) -> Html {
    let offers = queued(cx, app).into_iter().flat_map(|item| item.stats.last_unused.values());
    cx.table("Offers that don't fit", &["Agent", "Reason", "Free there", "Offered"]).rows(
        offers,
        |unused| {
            let free = &unused.offer.resources;
            cells![
                cx.agent_link(&unused.offer.agent),
                show::list(unused.reasons.iter().map(|reason| in_words(*reason))),
                show::size(free.cpus().as_f64(), free.mem().as_f64()),
                show::time(unused.at),
            ]
        },
    )
}

fn queued<'a>(cx: &'a Context, app: &PathId) -> Option<&'a QueueItem> {
    cx.view.queue.iter().find(|item| item.app.id == *app && item.count > 0)
}

fn in_words(reason: NoMatch) -> &'static str {
    match reason {
        NoMatch::UnfulfilledRole => "offered to another role",
        NoMatch::UnfulfilledConstraint => "excluded by a constraint",
        NoMatch::NoCorrespondingReservationFound => "the volume is elsewhere",
        NoMatch::AgentMaintenance => "in maintenance",
        NoMatch::InsufficientCpus => "too few CPUs",
        NoMatch::InsufficientMemory => "too little memory",
        NoMatch::InsufficientDisk => "too little disk",
        NoMatch::InsufficientGpus => "too few GPUs",
        NoMatch::InsufficientPorts => "the ports aren't free",
        NoMatch::DeclinedScarceResources => "kept for apps that need GPUs",
    }
}
