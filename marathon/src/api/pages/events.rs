//! What happened to apps lately.

use meros_web::{Page, cells, show};

use super::context::{Context, app_link};

pub(super) fn list(cx: &Context) -> Page {
    let mut events = cx.api.recent_events.newest_first();
    events.retain(|it| {
        cx.sees(&it.app) && cx.search.matches(&it.what, &[it.app.as_str(), &it.message])
    });
    let table = cx
        .table("Events", &["App", "Task", "Event", "Time", "Message"])
        .without_heading()
        .searchable(&[])
        .or("Nothing has happened since this Marathon was elected.");
    Page::section("App events").with(table.rows(&events, |it| {
        cells![
            app_link(&it.app),
            show::list(it.task.iter().map(|id| cx.task_link(id))),
            show::state(&it.what),
            show::time(it.at),
            it.message
        ]
    }))
}
