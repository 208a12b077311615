//! The forms that create and change an app.

use maud::html;
use meros_proto::labels::COMPOSE_SERVICE;
use meros_web::{Editor, Field, Page};
use serde_json::json;

use super::context::{Context, app_link, kind, replacing_url};
use crate::api::preview::with_routes;

const COMMAND: Field = Field::lines("Command", "/cmd");
const IMAGE: Field = Field::text("Docker image (optional)", "/container/docker/image");
const INSTANCES: Field = Field::number("Instances", "/instances");
const CPUS: Field = Field::number("CPUs", "/cpus");
const MEMORY: Field = Field::number("Memory (MiB)", "/mem");

static APP_FIELDS: [Field; 5] = [COMMAND, IMAGE, INSTANCES, CPUS, MEMORY];
static FIELDS_WITH_ARGUMENTS: [Field; 5] =
    [Field::arguments("Command", "/args"), IMAGE, INSTANCES, CPUS, MEMORY];
/// An image gets the defaults of `meros app run`.
static NEW_FIELDS: [Field; 6] = [
    Field::text("Id", "/id"),
    IMAGE.implying(&[
        ("/container/type", r#""DOCKER""#),
        ("/container/portMappings", "[]"),
        ("/networks/0/mode", r#""container/auto""#),
        ("/labels/MEROS_ENV_PREFIX", r#""MARATHON_""#),
        ("/labels/MEROS_IMAGE_HEALTHCHECK", r#""true""#),
    ]),
    COMMAND,
    INSTANCES,
    CPUS,
    MEMORY,
];
const NEXT: &str = "/ui/app?id={id}";

pub(super) fn create(cx: &Context) -> Page {
    let group = cx.id().filter(|id| !id.is_root()).map(|id| format!("{id}/"));
    let editor = Editor {
        definition: json!({"id": group.unwrap_or_default(), "instances": 1, "cpus": 0.1, "mem": 128}),
        existing: None,
        fields: &NEW_FIELDS,
        has_app_lists: true,
        preview: "/v2/preview/apps".into(),
        method: "POST",
        url: "/v2/apps".into(),
        next: NEXT,
    };
    editor.on(Page::within("Apps", "New app"))
}

pub(super) fn edit(cx: &Context) -> Option<Page> {
    let app = cx.app()?;
    let mut definition = with_routes(app);
    // The form shows all labels, so its user means to remove those that are missing.
    if app.labels.keys().any(|key| key.starts_with("MEROS_")) {
        definition["replaceLabels"] = true.into();
    }
    let editor = Editor {
        definition,
        existing: Some(app.id.to_string()),
        fields: match app.pod {
            Some(_) => &[],
            None if app.args.is_empty() => &APP_FIELDS,
            None => &FIELDS_WITH_ARGUMENTS,
        },
        has_app_lists: app.pod.is_none(),
        preview: format!("/v2/preview/{}", kind(app)),
        method: "PUT",
        url: replacing_url(app),
        next: NEXT,
    };
    let page = Page::within("Apps", "Edit").below([app_link(&app.id)]).with(html! {
        @if app.labels.contains_key(COMPOSE_SERVICE) {
            p.notice.warn { "This app is from a Compose file. Deploying that file again undoes changes made here." }
        }
    });
    Some(editor.on(page))
}
