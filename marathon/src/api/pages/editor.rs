//! The forms that create and change an app.

use meros_web::{Editor, Field, Page};
use serde_json::json;

use super::context::{Context, app_link, kind, replacing_url};
use crate::api::preview::definition;

/// The id comes first, because it can't be changed later.
static APP_FIELDS: [Field; 6] = [
    Field::text("Id", "/id"),
    Field::text("Command", "/cmd"),
    Field::text("Docker image (optional)", "/container/docker/image"),
    Field::number("Instances", "/instances"),
    Field::number("CPUs", "/cpus"),
    Field::number("Memory (MiB)", "/mem"),
];
const NEXT: &str = "/ui/app?id={id}";

pub(super) fn create(cx: &Context) -> Page {
    let group = cx.id().filter(|id| !id.is_root()).map(|id| format!("{id}/"));
    let editor = Editor {
        definition: json!({"id": group.unwrap_or_default(), "instances": 1, "cpus": 0.1, "mem": 128}),
        existing: None,
        fields: &APP_FIELDS,
        preview: "/v2/preview/apps".into(),
        method: "POST",
        url: "/v2/apps".into(),
        next: NEXT,
    };
    editor.on(Page::within("Apps", "New app"))
}

pub(super) fn edit(cx: &Context) -> Option<Page> {
    let app = cx.app()?;
    let editor = Editor {
        definition: definition(app),
        existing: Some(app.id.to_string()),
        fields: if app.pod.is_some() { &[] } else { &APP_FIELDS[1..] },
        preview: format!("/v2/preview/{}", kind(app)),
        method: "PUT",
        url: replacing_url(app),
        next: NEXT,
    };
    Some(editor.on(Page::within("Apps", "Edit").below([app_link(&app.id)])))
}
