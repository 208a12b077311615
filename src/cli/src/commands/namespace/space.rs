//! What a namespace uses of its share of the store. Each role knows its own part.

use meros_sdk::http::StatusCode;
use serde_json::Value;

use super::contents::{Addresses, BATCH_NAMES, items, text};
use crate::client::api::Api;
use crate::client::credential::Credential;
use crate::failure::Failure;

/// The bytes `used` and the `limit` of its objects, stores, apps and jobs. A framework that can't tell is left out.
pub(super) async fn of(name: &str, (cluster, batch): Addresses<'_>) -> Result<Value, Failure> {
    let master = Api::master(&cluster.master);
    let path = format!("/objects/namespaces/{name}?space=true");
    let mut object: Value = master.get(&path).await?;
    let found = object.pointer_mut("/status/space").map(Value::take).filter(Value::is_object);
    let mut space = found.unwrap_or_default();
    let all: Value = master.get("/frameworks").await?;
    // The names of its members' own frameworks end so.
    let own = format!(".{name}");
    let has = |parts: &[&str]| {
        let names = items(&all["frameworks"]).map(|it| text(&it["name"]));
        names.filter(|it| !it.ends_with(&own)).any(|it| parts.iter().any(|part| it.contains(part)))
    };
    for (part, is_listed, api, path) in [
        ("apps", has(&["marathon"]), Api::marathon(&cluster.marathon), "/v2/space"),
        ("jobs", has(&BATCH_NAMES), batch.api(), "/v1/batch/space"),
    ] {
        // A member's list lacks the frameworks that run nothing for it. With a token, the masters are asked for them.
        if !is_listed && Credential::token().is_none() {
            continue;
        }
        match api.get::<Value>(&format!("{path}/{name}")).await {
            Ok(found) => space[part] = found,
            Err(failure) if !is_listed || failure.has_status(StatusCode::NOT_FOUND) => {}
            Err(failure) => errln!("warning: the space of its {part} is unknown: {failure}"),
        }
    }
    Ok(space)
}
