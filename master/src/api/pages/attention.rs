//! The list of what needs attention.

use std::collections::BTreeMap;

use maud::{Markup, html};
use meros_web::attention::Problem;
use meros_web::{Link, cells, show};

use super::context::Context;
use crate::api::attention::Finding;

/// Of each kind.
const SHOWN_MAX: usize = 10;

pub(super) fn list(cx: &Context) -> Markup {
    let (mut counts, mut all) = (BTreeMap::<&str, usize>::new(), cx.findings());
    let total = all.len();
    all.retain(|Finding { problem, .. }| {
        let count = counts.entry(problem.kind).or_default();
        *count += 1;
        *count <= SHOWN_MAX
    });
    let left_out = total - all.len();
    let table = cx.table("Needs attention", &["Name", "Kind", "State", "Message"]);
    let table = table.rows(all, |Finding { problem, page, id }| {
        let Problem { kind, name, state, detail } = problem;
        let link = Link::to(&name, page, id.as_ref().unwrap_or(&name));
        let (state, progress) = state.split_once(", ").unwrap_or((&state, ""));
        let detail = html! {
            @for (index, part) in detail.split('`').enumerate() {
                @if index % 2 == 1 { code { (part) } } @else { (part) }
            }
        };
        cells![link, kind, show::described(show::state(state), progress), detail]
    });
    html! {
        (cx.remote_notices())
        (table)
        @if left_out > 0 { p.dim { "And " (show::count(left_out)) " more." } }
        @if total == 0 && cx.remote.failures().next().is_none() && !cx.snapshot.agents.is_empty() {
            p.notice.good { "Nothing needs attention." }
        }
    }
}
