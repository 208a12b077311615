//! Keeps an unchanged file from restarting services of a release whose private ports were open.

use meros_api::previews::Preview;
use meros_cli_shared::client::api::Api;
use meros_draft::json::{items, text};
use meros_services::labels::{PRIVATE, PUBLISH_LOCAL};
use serde_json::Value;

/// Leaves the labels of private ports out of those `definitions` in which they are the only change that would
/// replace the tasks of an app in `group`.
pub(super) async fn keep(marathon: &Api, group: &Value, definitions: &mut Value) {
    let Value::Array(definitions) = definitions else { return };
    let stored = |app: &Value| items(&group["apps"]).find(|it| it["id"] == app["id"]);
    let gains_labels =
        |app: &Value| has_labels(app) && stored(app).is_some_and(|it| !has_labels(it));
    if !definitions.iter().any(gains_labels) {
        return;
    }
    let unscaled = definitions.iter().map(|app| {
        let mut app = without_labels(app);
        if let Some(stored) = stored(&app).filter(|_| app["global"] != true) {
            app["instances"] = stored["instances"].clone();
        }
        app
    });
    // The real preview reports what is wrong.
    let Ok(Preview { changes }) =
        marathon.post("/v2/preview/apps", Some(&unscaled.collect())).await
    else {
        return;
    };
    for app in definitions.iter_mut().filter(|app| gains_labels(app)) {
        if changes.iter().all(|change| change.id != app["id"]) {
            errln!(
                "warning: the private ports of {} are open to all hosts until its next change; --close-ports restarts it",
                text(&app["id"])
            );
            *app = without_labels(app);
        }
    }
}

fn has_labels(app: &Value) -> bool {
    without_labels(app) != *app
}

fn without_labels(app: &Value) -> Value {
    let mut app = app.clone();
    let mappings = app.pointer_mut("/container/portMappings").and_then(Value::as_array_mut);
    for labels in
        mappings.into_iter().flatten().filter_map(|it| it.get_mut("labels")?.as_object_mut())
    {
        labels.retain(|key, _| key != PRIVATE && key != PUBLISH_LOCAL);
    }
    app
}
