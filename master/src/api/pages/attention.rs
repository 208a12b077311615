//! The list of what needs attention.

use std::collections::BTreeMap;

use maud::{Html, html};
use meros_objects::problem::{Problem, ProblemKind};
use meros_web::{Link, cells, show};

use super::context::Context;
use crate::api::attention::Gap;

/// Of each kind.
const SHOWN_MAX: usize = 10;

pub(super) fn list(cx: &Context) -> Html {
    let survey = cx.survey();
    let (mut counts, mut all) = (BTreeMap::new(), survey.seen_by(&cx.request.caller));
    let total = all.len();
    all.retain(|problem| {
        let count = counts.entry(problem.kind).or_insert(0);
        *count += 1;
        *count <= SHOWN_MAX
    });
    let left_out = total - all.len();
    let table = cx.table("Needs attention", &["Name", "Kind", "State", "Message"]);
    let table = table.rows(all, |problem| {
        let (state, progress) = problem.state.split_once(", ").unwrap_or((&problem.state, ""));
        let detail = html! {
            @for (index, part) in problem.detail.split('`').enumerate() {
                @if index % 2 == 1 { code { (part) } } @else { (part) }
            }
        };
        let state = show::described(show::state(state), progress);
        cells![link(&problem), problem.kind.name(), state, detail]
    });
    html! {
        @for Gap { what, why, .. } in &survey.gaps {
            p.notice.warn { "The " (what) " weren't checked: " (why) }
        }
        (table)
        @if left_out > 0 { p.dim { "And " (show::count(left_out)) " more." } }
        @if total == 0 && survey.gaps.is_empty() && !cx.snapshot.agents.is_empty() {
            p.notice.good { "Nothing needs attention." }
        }
    }
}

/// Leads to the page that tells more.
fn link(Problem { kind, subject, name, .. }: &Problem) -> Link {
    let page = match kind {
        ProblemKind::Agent | ProblemKind::Network => "/ui/agent",
        ProblemKind::Alert => "/ui/alerts",
        ProblemKind::App | ProblemKind::Pod => "/ui/app",
        ProblemKind::Backup => "/ui/backups",
        ProblemKind::Certificate | ProblemKind::Gateway | ProblemKind::Route => "/ui/routes",
        ProblemKind::Cluster | ProblemKind::Master => "/ui/masters",
        ProblemKind::Framework => "/ui/framework",
        ProblemKind::Host | ProblemKind::Usage => "/ui/agents",
        ProblemKind::Image => "/ui/images",
        ProblemKind::Job => "/ui/job",
        ProblemKind::Plugin => "/ui/frameworks",
        ProblemKind::TaskGroup => {
            return Link::to(name, "/ui/framework", subject.split('/').next().unwrap_or_default());
        }
        ProblemKind::Token => "/ui/tokens",
        ProblemKind::Volume => "/ui/volumes",
    };
    Link::to(name, page, subject)
}
