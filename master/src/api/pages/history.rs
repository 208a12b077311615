//! Who changed what, and why tasks ended.

use maud::{Html, html};
use meros_api::history::Event;
use meros_proto::time::Timestamp;
use meros_web::{Page, cells, show, url};

use super::context::Context;

const SPANS: [(&str, &str); 3] = [("24h", "day"), ("7d", "week"), ("90d", "90 days")];

pub(super) fn list(cx: &Context) -> Page {
    let is_found = |it: &&Event| {
        let principal = it.principal.as_deref().unwrap_or_default();
        cx.search.matches(&it.event, &[&it.kind, &it.subject, principal, &it.message])
    };
    let table = cx
        .table("History", &["Subject", "Event", "Time", "By", "Message"])
        .without_heading()
        .searchable(&[])
        .or("Nothing has changed or ended in this time.");
    Page::section("History").with(html! {
        p { "Show the last" @for (since, name) in SPANS { " · " a href=(url("/ui/history", &[("since", since)])) { (name) } } }
        (table.rows(cx.events.iter().rev().filter(is_found), row))
    })
}

fn row(event: &Event) -> Vec<Html> {
    cells![
        show::described(&event.subject, &event.kind),
        show::state(&event.event),
        show::time(Timestamp::parse(&event.time).unwrap_or_default()),
        event.principal.as_deref().unwrap_or_default(),
        event.message
    ]
}
