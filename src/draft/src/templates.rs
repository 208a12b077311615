//! Swarm's templates in an app's host name, variables and mounts. Marathon expands them if a label says so.

use meros_proto::labels::{TEMPLATES, container_option};
use meros_proto::placeholders;
use serde_json::Value;

use crate::Draft;
use crate::json::{items, text};

/// The values that have templates.
pub fn values(draft: &Draft) -> Vec<String> {
    let entries = |field| draft.get(field).as_object().into_iter().flatten();
    let is_option = |key: &str| placeholders::OPTIONS.contains(&key);
    let container = draft.get("container");
    let parameters = items(&container["docker"]["parameters"]);
    let labels =
        entries("labels").filter(|it| container_option(it.0).is_some_and(|it| is_option(&it)));
    let all = entries("env")
        .chain(labels)
        .map(|(_, value)| value)
        .chain(parameters.filter(|it| is_option(text(&it["key"]))).map(|it| &it["value"]))
        .chain(items(&container["volumes"]).flat_map(|it| [&it["hostPath"], &it["containerPath"]]));
    all.filter_map(Value::as_str).filter(|it| placeholders::are_in(it)).map(str::to_owned).collect()
}

/// Has the templates expanded, unless the app has said otherwise. Returns a warning for each that stays as it is.
pub fn turn_on(draft: &mut Draft, values: &[String], option: &str) -> Vec<String> {
    if !values.is_empty() && draft.get("labels")[TEMPLATES].is_null() {
        draft.set_label(TEMPLATES, Some("true"), option);
    }
    let is_on = draft.get("labels")[TEMPLATES] == "true";
    values.iter().filter(|_| is_on).filter_map(|it| placeholders::check(it).err()).collect()
}
