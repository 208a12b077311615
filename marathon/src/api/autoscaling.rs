//! Shows the autoscaler's last decisions, in `/v2/statuses` and on an app's page.

use maud::{Html, html};
use meros_api::apps;
use meros_marathon_core::apps::RunSpec;
use meros_marathon_core::autoscaler::Decision;
use meros_marathon_core::view::View;
use meros_web::{facts, show};

pub(super) fn status(view: &View, app: &RunSpec) -> Option<apps::Autoscale> {
    let (settings, report) = (app.autoscale.as_ref()?, view.autoscaling.get(&app.id));
    let shown = |it: &Decision| apps::Decision {
        at: it.at.to_string(),
        from: it.from,
        to: it.to,
        reason: it.reason.clone(),
    };
    Some(apps::Autoscale {
        min: settings.min,
        max: settings.max,
        last_decision: report.map(|it| shown(&it.decision)),
        last_change: report.and_then(|it| it.change.as_ref()).map(shown),
    })
}

pub(super) fn panel(view: &View, app: &RunSpec) -> Option<Html> {
    let (settings, report) = (app.autoscale.as_ref()?, view.autoscaling.get(&app.id));
    let shown = |it: &Decision| {
        let outcome = html! {
            @if it.from == it.to { "Stays at " } @else { "From " (it.from) " to " }
            (it.to) ", " (show::time(it.at))
        };
        html! { (outcome) br; small { (it.reason) } }
    };
    Some(facts![
        ("Autoscaling", format!("{} to {} instances", settings.min, settings.max)),
        ("Last decision", show::list(report.map(|it| shown(&it.decision)))),
        ("Last change", show::list(report.and_then(|it| it.change.as_ref()).map(shown))),
    ])
}
