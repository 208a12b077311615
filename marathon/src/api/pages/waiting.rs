//! Why an app isn't as requested: its reasons, its last failure, and the offers that don't fit.

use maud::{Html, html};
use meros_api::reason::{Explained, Reason};
use meros_marathon_core::apps::RunSpec;
use meros_plugin_api::authz::Action;
use meros_service::pages::{master_link, missing_offers_link};
use meros_web::{Button, cells, show};

use super::context::Context;
use crate::api::details::Explainer;
use crate::api::status;

pub(super) fn panel(cx: &Context, app: &RunSpec) -> Html {
    let term = &cx.api.term;
    let details = Explainer::new(&cx.view, term.now(), cx.offers.as_deref()).details(app);
    let is_shown = |one: &&Explained| !matches!(one.reason, Reason::LastFailure { .. });
    let reasons = Vec::from_iter(details.reasons.iter().filter(is_shown));
    let lacks_offers = reasons
        .iter()
        .any(|one| matches!(one.reason, Reason::NoOffers { .. } | Reason::NoAgentFits { .. }));
    let failure = cx.view.failures.get(&app.id).filter(|_| status::has_failed(&cx.view, app));
    let retry = Button::new("Try now", "DELETE", format!("/v2/queue{}/delay", app.id));
    let offers = cx.table("Offers that don't fit", &["Agent", "Reason", "Free there"]);
    html! {
        @if !reasons.is_empty() {
            p.notice.warn {
                @for (index, one) in reasons.iter().enumerate() {
                    @if index > 0 { br; }
                    (one.message)
                }
                @if let Some(seconds) = details.next_try_in_seconds {
                    br; "Next try in " (seconds) " s "
                    @if cx.may(Action::UpdateRunSpec, &app.id) { (retry) }
                }
                @if lacks_offers { br; (show::list(missing_offers_link(term))) }
            }
        }
        @if let Some(failure) = failure {
            p.notice.bad {
                b { "Last failure" } " on " (failure.host) ", " (show::time(failure.at)) ": "
                (failure.message) " "
                (master_link(term, "See its output", "task", failure.task.as_str()))
            }
        }
        (offers.rows(&details.turned_down, |agent| {
            let link = master_link(term, &agent.host, "agent", &agent.agent_id);
            cells![link, agent.why.join(", "), show::size(agent.cpus, agent.mem)]
        }))
    }
}
