//! What a namespace uses of its share of the store. Each role knows its own part.

use meros_api::space::Space;
use meros_cli_shared::client::api::Api;
use meros_cli_shared::client::credential::Credential;
use meros_cli_shared::failure::Failure;
use meros_sdk::http::StatusCode;
use serde_json::{Value, json};

use super::contents::{Addresses, Listed};

/// The bytes `used` and the `limit` of its objects, stores, apps and jobs. A framework that can't tell is left out.
///
/// `at_masters` is their part.
pub(super) async fn of(
    name: &str,
    at_masters: &Value,
    (cluster, batch): Addresses<'_>,
) -> Result<Value, Failure> {
    let mut space = Some(at_masters).filter(|it| it.is_object()).cloned().unwrap_or_default();
    let listed = Listed::read(name, cluster).await?;
    for (part, is_listed, api, path) in [
        ("apps", listed.has_marathon, Api::marathon(&cluster.marathon), "/v2/space"),
        ("jobs", listed.has_batch, batch.api(), "/v1/batch/space"),
    ] {
        // A member's list lacks the frameworks that run nothing for it. With a token, the masters are asked for them.
        if !is_listed && Credential::token().is_none() {
            continue;
        }
        match api.get::<Space>(&format!("{path}/{name}")).await {
            Ok(found) => space[part] = json!(found),
            Err(failure) if !is_listed || failure.has_status(StatusCode::NOT_FOUND) => {}
            Err(failure) => errln!("warning: the space of its {part} is unknown: {failure}"),
        }
    }
    Ok(space)
}
