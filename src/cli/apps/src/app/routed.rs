//! Checks after a change that gateways lead to the apps that have `routes`.
//!
//! Apps with only the labels of marathon-lb aren't checked, since that may be what serves them.

use futures_util::future::join_all;
use meros_cli_shared::client::addresses::Cluster;
use meros_cli_shared::client::api::Api;
use meros_cli_shared::cluster::routes::Routes;
use meros_cli_shared::failure::Failure;
use meros_cli_shared::output::terminal::escape;
use meros_draft::json::items;
use serde_json::Value;

/// Of many apps, the first ones are checked.
const CHECKED_MAX: usize = 16;

/// Call it once the apps `ids` run, after a request with `body`. Returns a line for each URL.
///
/// # Errors
/// One of their routes has gateways, but can get no request.
pub(super) async fn verify(
    cluster: &Cluster,
    ids: &[String],
    body: &Value,
) -> Result<Vec<String>, Failure> {
    let stored: Value = match ids {
        // Scaling, restarts and partial changes keep the routes.
        [id] if !body.is_array() && body["routes"].is_null() => {
            Api::marathon(&cluster.marathon).get(&super::path(id)).await.unwrap_or_default()
        }
        _ => Value::Null,
    };
    let body = stored.get("app").unwrap_or(body);
    let definitions = body.as_array().map_or(std::slice::from_ref(body), Vec::as_slice);
    let routed = ids.iter().zip(definitions).filter(|it| has_routes(it.1));
    let checks = routed.take(CHECKED_MAX).map(|(id, _)| verify_one(&cluster.master, id));
    join_all(checks).await.into_iter().collect::<Result<Vec<_>, _>>().map(|it| it.concat())
}

/// Marathon stores and shows the field as a label.
fn has_routes(definition: &Value) -> bool {
    match &definition["routes"] {
        Value::Null => definition["labels"]["MEROS_ROUTES"].is_string(),
        rules => items(rules).next().is_some(),
    }
}

async fn verify_one(master: &str, id: &str) -> Result<Vec<String>, Failure> {
    match Routes::settled(&Api::master(master), id, |it| !it.owner.is_empty()).await {
        Ok(routes) if routes.all().next().is_some() => return routes.judge(id),
        Ok(_) => {
            errln!(
                "warning: the masters have no route to {0} yet: see `meros why {0}`",
                escape(id)
            );
        }
        Err(failure) => errln!("warning: can't check the routes of {}: {failure}", escape(id)),
    }
    Ok(Vec::new())
}
